//! Reads the parameters of a query as `ts/parameters.ts` writes them. Every array starts with a type tag.

use hstreamdb::{
    Parameters, SqlValue,
    bindings::{
        Converted, FieldPath, chrono::DateTime, integer_parameter, named_parameters, positional_parameters,
    },
};
use napi::bindgen_prelude::Result;
use serde_json::{Value as Json, json};

use crate::errors::{invalid_argument, to_napi};

/// Parses a JSON array of positional values, or an object of named values.
pub fn parameters_of(text: &str) -> Result<Parameters> {
    let parameters = match serde_json::from_str(text) {
        Ok(Json::Array(values)) => positional_parameters(values.iter().map(convert)),
        Ok(Json::Object(values)) => {
            named_parameters(values.iter().map(|(name, value)| (name.clone(), convert(value))))
        }
        _ => return Err(invalid_argument("the name of a parameter is not Unicode")),
    };
    parameters.map_err(|error| to_napi(&error))
}

fn convert(value: &Json) -> Converted {
    let refuse = |reason: &str| (FieldPath::default(), reason.to_owned());
    let Some([Json::String(tag), content]) = value.as_array().map(Vec::as_slice) else {
        return Ok(SqlValue::from_json(value));
    };
    match (tag.as_str(), content) {
        ("integer", Json::String(digits)) => integer_parameter(digits),
        ("float", Json::String(text)) => Ok(SqlValue::Float(text.parse().unwrap_or(f64::NAN))),
        ("bytes", base64) => Ok(json!({"$binary": {"base64": base64}}).into()),
        ("date", millis) => {
            let time = millis.as_i64().and_then(DateTime::from_timestamp_millis);
            time.map(SqlValue::Timestamp).ok_or_else(|| refuse("the Date is invalid or out of range"))
        }
        ("array", Json::Array(items)) => {
            let item = |(index, item)| convert(item).map_err(|(path, reason)| (path.in_item(index), reason));
            items.iter().enumerate().map(item).collect::<std::result::Result<_, _>>().map(SqlValue::Array)
        }
        ("object", Json::Object(fields)) => {
            let fields = fields.iter().map(|(name, field)| match convert(field) {
                Ok(field) => Ok((name.clone(), field)),
                Err((path, reason)) => Err((path.in_field(name), reason)),
            });
            fields.collect::<std::result::Result<_, _>>().map(SqlValue::Object)
        }
        // The tag `refused`.
        (_, reason) => Err(refuse(reason.as_str().unwrap_or_default())),
    }
}
