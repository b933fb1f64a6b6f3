//! A macro for enums whose variants have string names, used in options, logs and bindings.

/// Defines an enum with a `name` method and lists of its variants and names.
macro_rules! named_enum {
    (
        $(#[$attribute:meta])*
        pub enum $type:ident {
            $($(#[$variant_attribute:meta])* $variant:ident = $name:literal,)+
        }
    ) => {
        $(#[$attribute])*
        pub enum $type {
            $($(#[$variant_attribute])* $variant,)+
        }

        #[allow(dead_code, reason = "not every enum is listed")]
        impl $type {
            pub(crate) const VARIANTS: &'static [$type] = &[$($type::$variant),+];
            pub(crate) const NAMES: &'static [&'static str] = &[$($name),+];

            /// Returns the name in snake case.
            pub fn name(self) -> &'static str {
                match self {
                    $($type::$variant => $name,)+
                }
            }
        }
    };
}

pub(crate) use named_enum;
