//! Language-neutral values and their types, used for the arguments and results of management calls.

mod into_value;

pub(crate) use into_value::{Count, Described, IntoValue, described, doc_line, shown, words};

use crate::{error::Error, field_path::FieldPath, record::RecordId};
use bytes::Bytes;
use serde_json::{Map, Value as Json};
use std::{borrow::Cow, collections::HashSet, fmt};

/// An argument or a result of a call in the [call table](crate::bindings::call_table).
#[non_exhaustive]
#[derive(Clone)]
pub enum Value {
    /// An absent optional value, or the result of a call that returns nothing.
    Null,
    /// True or false.
    Bool(bool),
    /// An integer.
    Integer(i64),
    /// An unsigned id, such as a shard id. It may need all 64 bits.
    Id(u64),
    /// A hash of a key.
    Hash(u128),
    /// A number.
    Number(f64),
    /// Text.
    Text(String),
    /// Bytes. Only options use them; no call returns them.
    Bytes(Bytes),
    /// One of the words that the shape lists.
    Word(&'static str),
    /// The id of a record.
    RecordId(RecordId),
    /// An error that is part of a partially successful result.
    Error(Error),
    /// JSON from a server or a connector.
    Json(Json),
    /// A list of values.
    List(Vec<Value>),
    /// A map whose keys are strings or ids.
    Map(Vec<(Value, Value)>),
    /// The fields of a struct, in the order of its [`StructSpec`].
    Struct(&'static StructSpec, Vec<Value>),
}

/// The type of a [`Value`]. A result always matches its shape.
#[derive(Debug, Clone, Copy)]
pub enum Shape {
    /// Always [`Value::Null`].
    Nothing,
    /// [`Value::Bool`]
    Bool,
    /// [`Value::Integer`]
    Integer,
    /// [`Value::Id`]
    Id,
    /// [`Value::Hash`]
    Hash,
    /// [`Value::Number`]
    Number,
    /// [`Value::Text`]
    Text,
    /// [`Value::Word`]: one of these.
    Word(&'static [&'static str]),
    /// [`Value::RecordId`]
    RecordId,
    /// [`Value::Error`]
    Error,
    /// [`Value::Json`]: an object.
    Row,
    /// The given shape, or [`Value::Null`].
    Optional(&'static Shape),
    /// [`Value::List`]
    List(&'static Shape),
    /// [`Value::Map`]: from text or ids to values.
    Map(&'static Shape, &'static Shape),
    /// [`Value::Struct`]
    Struct(&'static StructSpec),
}

/// The description of a struct that calls accept or return, such as the settings of a stream.
#[derive(Debug)]
pub struct StructSpec {
    /// Name of the Rust type.
    pub name: &'static str,
    /// Documentation, shared by all languages.
    pub doc: &'static str,
    /// The fields, in order.
    pub fields: &'static [FieldSpec],
}

/// The description of one field of a struct.
#[derive(Debug)]
pub struct FieldSpec {
    /// Name in snake case, including the unit if there is one.
    pub name: &'static str,
    /// Documentation, shared by all languages.
    pub doc: &'static str,
    /// The type of the field.
    pub shape: Shape,
}

impl Value {
    /// Describes the kind of value, for error messages.
    pub(crate) fn kind_name(&self) -> &'static str {
        match self {
            Value::Null => "nothing",
            Value::Bool(_) => "a bool",
            Value::Integer(_) | Value::Id(_) | Value::Hash(_) => "an integer",
            Value::Number(_) | Value::Json(Json::Number(_)) => "a number",
            Value::Text(_) | Value::Word(_) => "text",
            Value::Bytes(_) => "bytes",
            Value::RecordId(_) => "a record id",
            Value::Error(_) => "an error",
            Value::List(_) => "a list",
            Value::Json(_) | Value::Map(_) | Value::Struct(..) => "a map",
        }
    }
}

/// Shows the kind only: values may be secrets, such as the configuration of a connector.
impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Value({})", self.kind_name())
    }
}

/// A double represents every integer up to this value exactly.
const MAX_EXACT: u64 = 1 << 53;

/// Converts a value to JSON. Integers above 2^53, record ids, errors and non-finite numbers become strings. Bytes
/// that are not UTF-8 become a list of numbers. [`Value::check_json`] detects values that do not survive a round
/// trip.
impl From<Value> for Json {
    fn from(value: Value) -> Json {
        match value {
            Value::Null => Json::Null,
            Value::Bool(value) => value.into(),
            Value::Integer(number) if number.unsigned_abs() <= MAX_EXACT => number.into(),
            Value::Integer(number) => number.to_string().into(),
            Value::Id(number) if number <= MAX_EXACT => number.into(),
            Value::Id(number) => number.to_string().into(),
            Value::Hash(number) => match u64::try_from(number) {
                Ok(small) => Value::Id(small).into(),
                Err(_) => number.to_string().into(),
            },
            Value::Number(number) if number.is_finite() => number.into(),
            Value::Number(number) => number.to_string().into(),
            Value::Text(text) => text.into(),
            Value::Bytes(bytes) => {
                String::from_utf8(bytes.into()).map_or_else(|error| error.into_bytes().into(), Json::String)
            }
            Value::Word(word) => word.into(),
            Value::RecordId(id) => id.to_string().into(),
            Value::Error(error) => error.to_string().into(),
            Value::Json(json) => json,
            Value::List(values) => Json::Array(values.into_iter().map(Json::from).collect()),
            Value::Map(pairs) => {
                let pairs = pairs.into_iter().map(|(name, value)| (name.into_name(), value.into()));
                Json::Object(pairs.collect())
            }
            Value::Struct(spec, values) => {
                let names = spec.fields.iter().map(|field| field.name.to_owned());
                Json::Object(names.zip(values.into_iter().map(Json::from)).collect::<Map<_, _>>())
            }
        }
    }
}

/// Converts JSON arguments to a value. Objects become maps.
///
/// Integers above 2^53 remain JSON. The writer may have rounded them, so they are not accepted as ids, but a
/// connector configuration keeps them unchanged.
impl From<Json> for Value {
    fn from(json: Json) -> Value {
        match json {
            Json::Null => Value::Null,
            Json::Bool(value) => Value::Bool(value),
            Json::Number(number) => match number.as_i64() {
                Some(whole) if whole.unsigned_abs() <= MAX_EXACT => Value::Integer(whole),
                None if number.is_f64() => Value::Number(number.as_f64().unwrap_or(f64::NAN)),
                _ => Value::Json(Json::Number(number)),
            },
            Json::String(text) => Value::Text(text),
            Json::Array(values) => Value::List(values.into_iter().map(Value::from).collect()),
            Json::Object(entries) => {
                Value::Map(entries.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
            }
        }
    }
}

impl Value {
    /// Checks that the value converts to JSON without loss.
    ///
    /// # Errors
    /// The path of the field and the reason: bytes that are not UTF-8, a non-finite number, a map key that is
    /// neither text nor a number, or two keys with the same text.
    pub fn check_json(&self) -> Result<(), (FieldPath, String)> {
        let refuse = |reason: String| Err((FieldPath::default(), reason));
        match self {
            Value::Bytes(bytes) if std::str::from_utf8(bytes).is_err() => {
                refuse("the bytes are not UTF-8 text; encode them, for example as Base64".to_owned())
            }
            Value::Number(number) if !number.is_finite() => refuse(format!("JSON has no {number}")),
            Value::List(values) => values.iter().enumerate().try_for_each(|(index, value)| {
                value.check_json().map_err(|(path, reason)| (path.in_item(index), reason))
            }),
            Value::Map(pairs) => {
                let mut names = HashSet::with_capacity(pairs.len());
                for (key, value) in pairs {
                    let name = match key {
                        Value::Text(name) => Cow::Borrowed(name.as_str()),
                        Value::Null
                        | Value::Bytes(_)
                        | Value::List(_)
                        | Value::Map(_)
                        | Value::Struct(..) => {
                            return refuse(format!(
                                "a key must be UTF-8 text or a number, not {}",
                                key.kind_name()
                            ));
                        }
                        other => Cow::Owned(other.clone().into_name()),
                    };
                    value.check_json().map_err(|(path, reason)| (path.in_field(&name), reason))?;
                    if let Some(name) = names.replace(name) {
                        return refuse(format!("two keys have the name {name:?}"));
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Converts to JSON and keeps large integers as numbers, for programs that read them exactly.
    pub(crate) fn into_exact_json(self) -> Json {
        match self {
            Value::Integer(number) => number.into(),
            Value::Id(number) => number.into(),
            Value::List(values) => values.into_iter().map(Value::into_exact_json).collect(),
            Value::Map(pairs) => {
                let pairs =
                    pairs.into_iter().map(|(name, value)| (name.into_name(), value.into_exact_json()));
                Json::Object(pairs.collect())
            }
            other => other.into(),
        }
    }

    /// Converts the value to a string, for use as the key of a JSON object.
    fn into_name(self) -> String {
        match Json::from(self) {
            Json::String(text) => text,
            other => other.to_string(),
        }
    }
}

macro_rules! value_from {
    ($($from:ty => |$value:ident| $into:expr;)*) => {
        $(impl From<$from> for Value {
            fn from($value: $from) -> Self { $into }
        })*
    };
}

value_from! {
    bool => |value| Value::Bool(value);
    i64 => |value| Value::Integer(value);
    i32 => |value| Value::Integer(i64::from(value));
    u32 => |value| Value::Integer(i64::from(value));
    u64 => |value| Value::Id(value);
    f64 => |value| Value::Number(value);
    &str => |value| Value::Text(value.to_owned());
    String => |value| Value::Text(value);
    RecordId => |value| Value::RecordId(value);
}

impl<T: Into<Value>> From<Vec<T>> for Value {
    fn from(values: Vec<T>) -> Self {
        Value::List(values.into_iter().map(Into::into).collect())
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Value::Null, Into::into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;
    use serde_json::json;

    static PAIR: StructSpec = StructSpec {
        name: "Pair",
        doc: "",
        fields: &[
            FieldSpec { name: "a", doc: "", shape: Shape::Integer },
            FieldSpec { name: "b", doc: "", shape: Shape::Hash },
        ],
    };

    #[test]
    fn every_value_converts_to_json_without_loss() {
        let id = RecordId { shard_id: 1, batch_id: 2, batch_index: 3 };
        let values = vec![
            Value::Null,
            Value::Id(u64::MAX),
            Value::Id(7),
            Value::Number(f64::NAN),
            Value::Number(0.5),
            id.into(),
            Value::Error(Error::new(ErrorKind::NotFound, "get").with_resource("x")),
            Value::Map(vec![(Value::Id(3), Value::Word("yes"))]),
            Value::Struct(&PAIR, vec![Value::Integer(-1), Value::Hash(u128::MAX)]),
            Value::Hash(0),
        ];
        let expected = json!([
            null, "18446744073709551615", 7, "NaN", 0.5, "1-2-3", "get \"x\": not found", {"3": "yes"},
            {"a": -1, "b": "340282366920938463463374607431768211455"}, 0,
        ]);
        assert_eq!(Json::from(Value::List(values)), expected);
    }

    #[test]
    fn json_converts_to_argument_values() {
        let json = json!([null, true, 7, 0.5, "x", [1], {"a": "b"}, 9_007_199_254_740_993_i64]);
        let Value::List(values) = Value::from(json.clone()) else { panic!("a list") };
        let kinds: Vec<_> = values.iter().map(Value::kind_name).collect();
        assert_eq!(
            kinds,
            ["nothing", "a bool", "an integer", "a number", "text", "a list", "a map", "a number"]
        );
        assert_eq!(Json::from(Value::List(values))[6], json[6]);
    }

    #[test]
    fn values_that_json_would_change_are_named_with_their_path() {
        let nested = |value| Value::Map(vec![("a".into(), Value::List(vec![1.into(), value]))]);
        let binary = Value::Bytes(Bytes::from_static(b"\x9f\xff"));
        assert_eq!(Json::from(binary.clone()), json!([0x9f, 0xff]));
        for (value, expected) in [
            (Value::Map(vec![("id".into(), binary.clone())]), r#"field "a[1].id": the bytes are not UTF-8"#),
            (Value::Number(f64::NAN), r#"field "a[1]": JSON has no NaN"#),
            (Value::Map(vec![(binary, 1.into())]), r#"field "a[1]": a key must be UTF-8 text"#),
            (Value::Map(vec![(7.into(), 1.into()), ("7".into(), 2.into())]), r#"two keys have the name "7""#),
        ] {
            let (path, reason) = nested(value).check_json().unwrap_err();
            assert!(path.describe(&reason).contains(expected), "{}", path.describe(&reason));
        }
        assert!(nested(Value::Bytes("ü".into())).check_json().is_ok());
    }

    #[test]
    fn debug_does_not_show_values() {
        assert_eq!(format!("{:?}", Value::from("secret")), "Value(text)");
    }
}
