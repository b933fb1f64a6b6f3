//! The type that a source declares for a field.

use serde_json::{Map, Value};

/// A type in a stream's JSON Schema. Every type is nullable.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum FieldType<'a> {
    String,
    Boolean,
    Integer,
    Number,
    Date,
    /// A time of day without a time zone.
    Time,
    Timestamp,
    /// A timestamp without a time zone.
    LocalTimestamp,
    /// An object with its `properties`.
    Object(Option<&'a Map<String, Value>>),
    /// An array with the schema of its `items`.
    Array(Option<&'a Value>),
}

impl<'a> FieldType<'a> {
    /// Returns `None` if the schema declares no type, or several.
    pub fn of(schema: &'a Value) -> Option<FieldType<'a>> {
        let names: Vec<&str> = match schema.get("type") {
            Some(Value::Array(names)) => names.iter().filter_map(Value::as_str).collect(),
            Some(name) => vec![name.as_str()?],
            None if schema.get("format").is_some() => vec!["string"],
            None => {
                let options = schema.get("anyOf").or_else(|| schema.get("oneOf"))?.as_array()?.iter();
                let options = options.filter(|option| option.get("type").is_none_or(|name| name != "null"));
                return common(options.map(FieldType::of));
            }
        };
        common(names.into_iter().filter(|name| *name != "null").map(|name| FieldType::named(name, schema)))
    }

    fn named(name: &str, schema: &'a Value) -> Option<FieldType<'a>> {
        let keyword = |name: &str| schema.get(name).and_then(Value::as_str).unwrap_or_default();
        Some(match (name, keyword("format"), keyword("airbyte_type")) {
            ("boolean", ..) => FieldType::Boolean,
            ("integer", _, "big_integer") => FieldType::Number,
            ("integer", ..) | ("number", _, "integer") => FieldType::Integer,
            ("number", ..) => FieldType::Number,
            ("string", "date", _) => FieldType::Date,
            ("string", "date-time", "timestamp_without_timezone") => FieldType::LocalTimestamp,
            ("string", "date-time", _) => FieldType::Timestamp,
            ("string", "time", "time_without_timezone") => FieldType::Time,
            ("string", ..) => FieldType::String,
            ("object", ..) => FieldType::Object(schema.get("properties").and_then(Value::as_object)),
            ("array", ..) => FieldType::Array(schema.get("items")),
            _ => return None,
        })
    }

    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            FieldType::String => "string",
            FieldType::Boolean => "boolean",
            FieldType::Integer => "integer",
            FieldType::Number => "number",
            FieldType::Date => "date",
            FieldType::Time => "time",
            FieldType::Timestamp => "timestamp",
            FieldType::LocalTimestamp => "local_timestamp",
            FieldType::Object(_) => "object",
            FieldType::Array(_) => "array",
        }
    }
}

/// Returns the type that holds the values of all alternatives.
fn common<'a>(alternatives: impl Iterator<Item = Option<FieldType<'a>>>) -> Option<FieldType<'a>> {
    use FieldType::{Integer, Number};
    let merge = |one: Option<FieldType<'a>>, other: Option<FieldType<'a>>| match (one?, other?) {
        (one, other) if one == other => Some(one),
        (Integer | Number, Integer | Number) => Some(Number),
        _ => None,
    };
    alternatives.reduce(merge)?
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn field_type_is_known_only_if_schema_alternatives_agree() {
        let at = json!({"type": "string", "format": "date-time"});
        for (schema, name) in [
            (json!({"type": ["null", "integer"]}), Some("integer")),
            (json!({"type": "number", "airbyte_type": "integer"}), Some("integer")),
            (json!({"type": ["integer", "number"]}), Some("number")),
            (json!({"anyOf": [at, {"type": "null"}]}), Some("timestamp")),
            (json!({"type": "integer", "format": "date-time"}), Some("integer")),
            (json!({"type": "string", "format": "time"}), Some("string")),
            (json!({"oneOf": [at, {"type": "integer"}]}), None),
            (json!({"anyOf": [at, {}]}), None),
            (json!({"type": "null"}), None),
            (json!(true), None),
        ] {
            assert_eq!(FieldType::of(&schema).map(FieldType::name), name, "{schema}");
        }
    }
}
