//! Converts JSON values to protobuf `Struct` messages.

use prost_types::value::Kind;
use serde_json::Value;

/// Converts a JSON object to a `Struct`. Returns `None` for other values.
pub(crate) fn structure(value: Value) -> Option<prost_types::Struct> {
    match value {
        Value::Object(members) => {
            let fields = members.into_iter().map(|(name, value)| (name, wire_value(value)));
            Some(prost_types::Struct { fields: fields.collect() })
        }
        _ => None,
    }
}

fn wire_value(value: Value) -> prost_types::Value {
    let kind = match value {
        Value::Null => Kind::NullValue(0),
        Value::Bool(truth) => Kind::BoolValue(truth),
        Value::Number(number) => Kind::NumberValue(number.as_f64().unwrap_or_default()),
        Value::String(text) => Kind::StringValue(text),
        Value::Array(values) => {
            let values = values.into_iter().map(wire_value).collect();
            Kind::ListValue(prost_types::ListValue { values })
        }
        object @ Value::Object(_) => Kind::StructValue(structure(object).unwrap_or_default()),
    };
    prost_types::Value { kind: Some(kind) }
}
