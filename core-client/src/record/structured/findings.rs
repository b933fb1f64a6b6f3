//! [`Findings`]: what the deserialiser learns about the application's type.
//!
//! Serde does not describe types, so this goes by their names. A name that is not recognised only costs time.

/// The crates whose types read back whatever they write.
const KNOWN_CRATES: [&str; 7] =
    ["core::", "alloc::", "std::", "bytes::", "chrono::", "rust_decimal::", "uuid::"];
/// Parts of the names of the types that identify a field: derived ones, and serde's own for types such as `Duration`.
const FIELD_NAMES: [&str; 2] = ["::__Field", "::de::impls::"];
/// Types that leave the deserialiser to their content.
const WRAPPERS: [&str; 4] =
    ["core::option::Option<", "alloc::boxed::Box<", "alloc::sync::Arc<", "alloc::rc::Rc<"];

/// The observations of one deserialisation.
#[derive(Debug)]
pub(crate) struct Findings {
    /// Whether all types so far were well known or had a plain derived implementation. Their results depend only on the
    /// shape of a value. If it starts as false, types are not examined.
    pub is_rigid: bool,
    /// Whether a decimal that `rust_decimal` would round went to a type that did not say what it expects.
    pub has_long_decimal: bool,
    /// The type that is about to be read, if it is known.
    expected: &'static str,
    /// The structs and enums so far, with the names of their fields in the order of declaration.
    declared: Vec<(&'static str, &'static [&'static str])>,
}

impl Findings {
    pub(super) fn new(examines_types: bool) -> Self {
        Findings { is_rigid: examines_types, has_long_decimal: false, expected: "", declared: Vec::new() }
    }

    /// Records the type of the next value.
    #[inline]
    pub(super) fn expect(&mut self, rust_type: &'static str) {
        if self.is_rigid {
            self.expected = rust_type;
        }
    }

    /// Records the type of a field name or of a map's key.
    #[inline]
    pub(super) fn note_key(&mut self, rust_type: &str) {
        self.is_rigid =
            self.is_rigid && (is_known(rust_type) || FIELD_NAMES.iter().any(|part| rust_type.contains(part)));
    }

    /// Records the fields of a struct or of a variant.
    #[inline]
    pub(super) fn note_fields(&mut self, owner: &'static str, fields: &'static [&'static str]) {
        if self.is_rigid && !self.declared.contains(&(owner, fields)) {
            self.declared.push((owner, fields));
        }
    }

    /// Returns whether a type reads these two fields, and declares them in this order.
    pub(super) fn declares(&self, owner: &str, first: &str, second: &str) -> bool {
        self.declared.iter().any(|(declaring, fields)| {
            *declaring == owner
                && fields.iter().skip_while(|name| **name != first).any(|name| *name == second)
        })
    }

    /// Records the visitor that reads the next value, and the type that it produces. With `try_from` or
    /// `deserialize_with`, that is not the expected type.
    #[inline]
    pub(super) fn note_visitor(&mut self, visitor: &str, produced: &'static str) {
        self.is_rigid = self.is_rigid && self.is_plain(visitor, produced);
    }

    #[cold]
    fn is_plain(&mut self, visitor: &str, produced: &'static str) -> bool {
        let expected = Some(std::mem::take(&mut self.expected)).filter(|expected| !expected.is_empty());
        let expected = unwrapped(expected.unwrap_or(produced));
        is_known(expected) || (expected == produced && visitor.contains("::__Visitor"))
    }
}

fn unwrapped(rust_type: &str) -> &str {
    let content = WRAPPERS.iter().find_map(|wrapper| rust_type.strip_prefix(wrapper)?.strip_suffix('>'));
    content.map_or(rust_type, unwrapped)
}

/// The items of a tuple, an array or a collection are examined separately.
pub(super) fn is_known(rust_type: &str) -> bool {
    !rust_type.contains("::")
        || rust_type.starts_with(['(', '['])
        || KNOWN_CRATES.iter().any(|name| rust_type.starts_with(name))
}
