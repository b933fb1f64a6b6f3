//! Conversion of call results to the language-neutral [`Value`].

use super::{Shape, StructSpec, Value};
use crate::{error::Error, record::RecordId};
use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;

/// A type that a management call can return.
pub(crate) trait IntoValue {
    /// The shape of the converted value.
    const SHAPE: Shape;

    /// Converts `self`.
    fn into_value(self) -> Value;
}

/// A 64-bit count, which converts to an integer rather than an id.
pub(crate) struct Count(u64);

impl From<u64> for Count {
    fn from(number: u64) -> Self {
        Count(number)
    }
}

impl From<Count> for u64 {
    fn from(count: Count) -> Self {
        count.0
    }
}

macro_rules! answers {
    ($($type:ty => $shape:expr, |$value:ident| $into:expr;)*) => {
        $(impl IntoValue for $type {
            const SHAPE: Shape = $shape;

            fn into_value(self) -> Value {
                let $value = self;
                $into
            }
        })*
    };
}

answers! {
    () => Shape::Nothing, |_nothing| Value::Null;
    bool => Shape::Bool, |value| Value::Bool(value);
    i32 => Shape::Integer, |value| Value::Integer(i64::from(value));
    i64 => Shape::Integer, |value| Value::Integer(value);
    u32 => Shape::Integer, |value| Value::Integer(i64::from(value));
    u64 => Shape::Id, |value| Value::Id(value);
    u128 => Shape::Hash, |value| Value::Hash(value);
    f64 => Shape::Number, |value| Value::Number(value);
    Count => Shape::Integer, |value| Value::Integer(i64::try_from(value.0).unwrap_or(i64::MAX));
    String => Shape::Text, |value| Value::Text(value);
    RecordId => Shape::RecordId, |value| Value::RecordId(value);
    Error => Shape::Error, |value| Value::Error(value);
    Map<String, Json> => Shape::Row, |value| Value::Json(Json::Object(value));
}

impl<T: IntoValue> IntoValue for Option<T> {
    const SHAPE: Shape = Shape::Optional(&T::SHAPE);

    fn into_value(self) -> Value {
        self.map_or(Value::Null, T::into_value)
    }
}

impl<T: IntoValue> IntoValue for Vec<T> {
    const SHAPE: Shape = Shape::List(&T::SHAPE);

    fn into_value(self) -> Value {
        Value::List(self.into_iter().map(T::into_value).collect())
    }
}

impl<K: IntoValue, T: IntoValue> IntoValue for BTreeMap<K, T> {
    const SHAPE: Shape = Shape::Map(&K::SHAPE, &T::SHAPE);

    fn into_value(self) -> Value {
        Value::Map(self.into_iter().map(|(name, value)| (name.into_value(), value.into_value())).collect())
    }
}

/// A struct defined with [`described!`].
pub(crate) trait Described {
    /// The description of the struct and its fields.
    const SPEC: &'static StructSpec;
}

/// Defines a struct that bindings expose with the same documentation. `as T` converts a field to `T` for the
/// bindings.
macro_rules! described {
    (
        $(#[$($attribute:tt)+])*
        pub struct $name:ident {
            $($(#[$($field_attribute:tt)+])* pub $field:ident: $type:ty $(as $shown:ty)?,)+
        }
    ) => {
        $(#[$($attribute)+])*
        pub struct $name {
            $($(#[$($field_attribute)+])* pub $field: $type,)+
        }

        impl $crate::value::Described for $name {
            const SPEC: &'static $crate::value::StructSpec = &$crate::value::StructSpec {
                name: stringify!($name),
                doc: concat!($($crate::value::doc_line!($($attribute)+)),*),
                fields: &[$($crate::value::FieldSpec {
                    name: stringify!($field),
                    doc: concat!($($crate::value::doc_line!($($field_attribute)+)),*),
                    shape: <$crate::value::shown!($type $(, $shown)?) as $crate::value::IntoValue>::SHAPE,
                }),+],
            };
        }

        impl $crate::value::IntoValue for $name {
            const SHAPE: $crate::value::Shape =
                $crate::value::Shape::Struct(<$name as $crate::value::Described>::SPEC);

            fn into_value(self) -> $crate::value::Value {
                $crate::value::Value::Struct(
                    <$name as $crate::value::Described>::SPEC,
                    vec![$($crate::value::IntoValue::into_value(
                        <$crate::value::shown!($type $(, $shown)?)>::from(self.$field)
                    )),+],
                )
            }
        }

        impl From<$name> for $crate::value::Value {
            fn from(described: $name) -> Self {
                $crate::value::IntoValue::into_value(described)
            }
        }
    };
}

/// Expands to the type that bindings see for a field.
macro_rules! shown {
    ($type:ty) => {
        $type
    };
    ($type:ty, $shown:ty) => {
        $shown
    };
}

/// Expands to the text of a `doc` attribute, or to an empty string for any other attribute.
macro_rules! doc_line {
    (doc = $line:literal) => {
        concat!($line, "\n")
    };
    ($($other:tt)+) => {
        ""
    };
}

pub(crate) use {described, doc_line, shown};

/// Implements [`IntoValue`] for enums that convert to their name.
macro_rules! words {
    ($($type:ty: $words:expr;)*) => {
        $(impl $crate::value::IntoValue for $type {
            const SHAPE: $crate::value::Shape = $crate::value::Shape::Word($words);

            fn into_value(self) -> $crate::value::Value {
                $crate::value::Value::Word(self.name())
            }
        })*
    };
}

pub(crate) use words;
