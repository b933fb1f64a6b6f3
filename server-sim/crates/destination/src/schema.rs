//! Derives the type of a column from the JSON Schema of its field.

use serde_json::Value;

/// The type of a column, independent of the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnKind {
    /// Strings, and fields of mixed types.
    Text,
    Boolean,
    /// 64-bit integers. The column is widened if a larger one arrives.
    Integer,
    /// Numbers of arbitrary precision.
    Number,
    /// Decimals with this precision and scale.
    Decimal(u8, u8),
    /// Double-precision numbers.
    Float,
    /// A timestamp with a time zone.
    Timestamp,
    /// A timestamp without a time zone.
    LocalTimestamp,
    Date,
    /// A time of day without a time zone.
    Time,
    /// An ISO 8601 duration.
    Interval,
    /// Bytes, which arrive as Base64.
    Bytes,
    /// Objects and arrays, or any JSON value.
    Json,
}

impl ColumnKind {
    /// Returns the type for a field with this schema.
    pub fn of(schema: &Value) -> ColumnKind {
        kind(schema).unwrap_or(ColumnKind::Text)
    }

    /// Returns a type that holds the values of both.
    fn with(self, other: ColumnKind) -> ColumnKind {
        use ColumnKind::{Decimal, Float, Integer, Number, Text};
        match (self, other) {
            _ if self == other => self,
            (Integer | Number | Decimal(..) | Float, Integer | Number | Decimal(..) | Float) => Number,
            _ => Text,
        }
    }
}

/// Whether the field is a JSON document, so that a string or null is a document too.
pub fn is_document(schema: &Value) -> bool {
    schema["hstream_type"] == "json"
}

/// Whether the field is a column of a captured table, whose type the source knows.
pub fn is_captured(schema: &Value) -> bool {
    schema.get("hstream_position").is_some()
}

/// Returns `None` for a schema that allows only null or specifies no type.
fn kind(schema: &Value) -> Option<ColumnKind> {
    if is_document(schema) {
        return Some(ColumnKind::Json);
    }
    let kinds = match schema.get("type") {
        Some(Value::String(name)) => named(name, schema).into_iter().collect(),
        Some(Value::Array(names)) => names.iter().filter_map(|name| named(name.as_str()?, schema)).collect(),
        _ => {
            let options =
                ["anyOf", "oneOf"].into_iter().filter_map(|key| schema.get(key)?.as_array()).flatten();
            let mut kinds = Vec::new();
            for option in options {
                match kind(option) {
                    Some(kind) => kinds.push(kind),
                    None if option.get("type").is_some_and(|name| name == "null") => {}
                    // An alternative without a type allows any value.
                    None => return Some(ColumnKind::Text),
                }
            }
            kinds
        }
    };
    kinds.into_iter().reduce(ColumnKind::with)
}

fn named(name: &str, schema: &Value) -> Option<ColumnKind> {
    let text = |key: &str| schema.get(key).and_then(Value::as_str).unwrap_or_default();
    Some(match name {
        "null" => return None,
        "boolean" => ColumnKind::Boolean,
        "object" | "array" => ColumnKind::Json,
        "number" if text("hstream_type") == "float" => ColumnKind::Float,
        "string" if text("hstream_type") == "interval" => ColumnKind::Interval,
        "string" if text("hstream_type") == "bytea" => ColumnKind::Bytes,
        "integer" | "number" => match text("airbyte_type") {
            "integer" => ColumnKind::Integer,
            "big_integer" | "big_number" => ColumnKind::Number,
            _ if name == "integer" => ColumnKind::Integer,
            _ => decimal(text("hstream_type")).unwrap_or(ColumnKind::Number),
        },
        "string" => match (text("format"), text("airbyte_type")) {
            ("date-time", "timestamp_without_timezone") => ColumnKind::LocalTimestamp,
            ("date-time", _) => ColumnKind::Timestamp,
            ("date", _) => ColumnKind::Date,
            ("time", "time_without_timezone") => ColumnKind::Time,
            _ => ColumnKind::Text,
        },
        _ => ColumnKind::Text,
    })
}

/// Parses `decimal(12,2)`.
fn decimal(name: &str) -> Option<ColumnKind> {
    let (precision, scale) = name.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(',')?;
    let precision = precision.parse().ok()?;
    let scale = scale.parse().ok()?;
    (precision > 0 && scale <= precision).then_some(ColumnKind::Decimal(precision, scale))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn json_schema_types_map_to_column_kinds() {
        for (schema, kind) in [
            (json!({"type": "string"}), ColumnKind::Text),
            (json!({"type": ["null", "integer"]}), ColumnKind::Integer),
            (json!({"type": "number", "airbyte_type": "integer"}), ColumnKind::Integer),
            (json!({"type": "integer", "airbyte_type": "big_integer"}), ColumnKind::Number),
            (json!({"type": ["integer", "number"]}), ColumnKind::Number),
            (json!({"type": "number", "hstream_type": "decimal(12,2)"}), ColumnKind::Decimal(12, 2)),
            (json!({"type": "number", "hstream_type": "decimal(2,3)"}), ColumnKind::Number),
            (json!({"type": ["integer", "string"]}), ColumnKind::Text),
            (json!({"type": ["object", "null", "array"]}), ColumnKind::Json),
            (json!({"hstream_type": "json"}), ColumnKind::Json),
            (json!({"type": ["boolean"]}), ColumnKind::Boolean),
            (json!({"type": ["null", "string"], "format": "date-time"}), ColumnKind::Timestamp),
            (json!({"type": "string", "format": "date"}), ColumnKind::Date),
            (
                json!({"type": "string", "format": "date-time", "airbyte_type": "timestamp_without_timezone"}),
                ColumnKind::LocalTimestamp,
            ),
            (json!({"anyOf": [{"type": "null"}, {"type": "integer"}]}), ColumnKind::Integer),
            (json!({"oneOf": [{"type": "integer"}, {"type": "object"}]}), ColumnKind::Text),
            (json!({"anyOf": [{"type": "integer"}, {}]}), ColumnKind::Text),
            (json!({"type": "null"}), ColumnKind::Text),
            (json!({}), ColumnKind::Text),
            (json!(true), ColumnKind::Text),
        ] {
            assert_eq!(ColumnKind::of(&schema), kind, "{schema}");
        }
    }
}
