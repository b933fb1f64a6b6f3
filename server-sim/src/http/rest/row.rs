//! Serialises SQL rows as plain JSON.
//!
//! Records store numbers, times and bytes as tagged objects with one field, such as `{"$numberLong": "7"}`.
//! This module unwraps them.

use prost_types::value::Kind;
use prost_types::{Struct, Value};
use serde::ser::{Serialize, Serializer};

/// A `Struct` that keeps its fields in column order.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Row {
    #[prost(message, repeated, tag = "1")]
    members: Vec<Field>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Field {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, required, tag = "2")]
    value: Value,
}

impl Serialize for Row {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.members.iter().map(|member| (&member.name, Plain(&member.value))))
    }
}

/// An object with unordered fields.
pub(super) struct Object(pub(super) Struct);

impl Object {
    /// Returns a string field.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        text(self.0.fields.get(name)?)
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        members(&self.0, serializer)
    }
}

fn members<S: Serializer>(object: &Struct, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(object.fields.iter().map(|(name, value)| (name, Plain(value))))
}

struct Plain<'a>(&'a Value);

impl Serialize for Plain<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0.kind {
            None | Some(Kind::NullValue(_)) => serializer.serialize_unit(),
            Some(Kind::BoolValue(value)) => serializer.serialize_bool(*value),
            // Write integers without a fraction. NaN and infinities become null.
            Some(Kind::NumberValue(number)) => match *number as i64 {
                whole if whole as f64 == *number && whole < i64::MAX => serializer.serialize_i64(whole),
                _ => serializer.serialize_f64(*number),
            },
            Some(Kind::StringValue(text)) => serializer.serialize_str(text),
            Some(Kind::ListValue(list)) => serializer.collect_seq(list.values.iter().map(Plain)),
            Some(Kind::StructValue(object)) => match Labelled::of(object) {
                Some(Labelled::Integer(value)) => serializer.serialize_i64(value),
                Some(Labelled::Float(value)) => serializer.serialize_f64(value),
                Some(Labelled::Text(text)) => serializer.serialize_str(text),
                None => members(object, serializer),
            },
        }
    }
}

fn text(value: &Value) -> Option<&str> {
    match &value.kind {
        Some(Kind::StringValue(text)) => Some(text),
        _ => None,
    }
}

/// The value of a tagged object.
enum Labelled<'a> {
    Integer(i64),
    Float(f64),
    Text(&'a str),
}

impl Labelled<'_> {
    fn of(object: &Struct) -> Option<Labelled<'_>> {
        let (label, value) = object.fields.iter().next().filter(|_| object.fields.len() == 1)?;
        match (label.as_str(), &value.kind) {
            ("$numberLong", _) => text(value)?.parse().ok().map(Labelled::Integer),
            ("$numberDouble", _) => {
                let text = text(value)?;
                let number: f64 = text.parse().ok()?;
                Some(if number.is_finite() { Labelled::Float(number) } else { Labelled::Text(text) })
            }
            ("$date" | "$time" | "$timestamp" | "$interval", _) => text(value).map(Labelled::Text),
            ("$binary", Some(Kind::StructValue(bytes))) => {
                text(bytes.fields.get("base64")?).map(Labelled::Text)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::structure;
    use prost::Message as _;

    #[test]
    fn values_with_a_label_become_plain_and_all_else_stays() {
        for (stored, plain) in [
            (r#"{"$numberLong":"-9223372036854775808"}"#, "-9223372036854775808"),
            (r#"{"$numberDouble":"2.0"}"#, "2.0"),
            (r#"{"$numberDouble":"NaN"}"#, r#""NaN""#),
            (r#"{"$binary":{"base64":"AAE=","subType":"00"}}"#, r#""AAE=""#),
            (r#"{"$timestamp":"2026-01-01T00:00:00Z"}"#, r#""2026-01-01T00:00:00Z""#),
            (r#"[{"deep":{"$numberLong":"1"}},null,true]"#, r#"[{"deep":1},null,true]"#),
            (r#"{"$numberLong":5}"#, r#"{"$numberLong":5}"#),
            (r#"{"$numberLong":"1","x":-2.5}"#, r#"{"$numberLong":"1","x":-2.5}"#),
            ("{}", "{}"),
        ] {
            let object = structure::parse(&format!(r#"{{"a":{stored}}}"#)).unwrap();
            assert_eq!(serde_json::to_string(&Object(object)).unwrap(), format!(r#"{{"a":{plain}}}"#));
        }
    }

    #[test]
    fn columns_keep_their_order() {
        let member = |name: &str| structure::parse(&format!(r#"{{"{name}":1}}"#)).unwrap().encode_to_vec();
        let row = Row::decode(&*["line", "delay", "at"].map(member).concat()).unwrap();
        assert_eq!(serde_json::to_string(&row).unwrap(), r#"{"line":1,"delay":1,"at":1}"#);
    }
}
