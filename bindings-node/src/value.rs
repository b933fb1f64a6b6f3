//! Converts values between the core and `ts/values.ts`.
//!
//! Options and arguments are plain JSON. In results, every array starts with a type tag, as in `["bigint", "7"]`.

use hstreamdb::{OptionValue, bindings::Value};
use napi::bindgen_prelude::{BigInt, Result};
use serde_json::Value as Json;

use crate::errors::{invalid_argument, to_json, to_napi};

/// Parses named options or arguments.
pub fn named(text: &str) -> Result<Vec<(String, Value)>> {
    let given = serde_json::from_str::<Json>(text).map(Value::from);
    let Ok(Value::Map(pairs)) = given else {
        return Err(invalid_argument("options and arguments are an object"));
    };
    let pair = |(name, value)| match name {
        Value::Text(name) => Some((name, value)),
        _ => None,
    };
    Ok(pairs.into_iter().filter_map(pair).collect())
}

/// Passes every option to the core's `set`. Null selects the default.
pub fn set_all<B>(
    builder: B,
    text: &str,
    set: impl Fn(B, &str, OptionValue) -> hstreamdb::Result<B>,
) -> Result<B> {
    let given = named(text)?.into_iter().filter(|(_, value)| !matches!(value, Value::Null));
    given.into_iter().try_fold(builder, |builder, (name, value)| {
        let value = OptionValue::try_from(value)
            .map_err(|_| invalid_argument(format!("option {name:?}: options take no value of this kind")))?;
        set(builder, &name, value).map_err(|error| to_napi(&error))
    })
}

/// A bigint that has to fit into 64 unsigned bits.
pub fn unsigned(value: &BigInt, what: &str) -> Result<u64> {
    match value.get_u64() {
        (false, value, true) => Ok(value),
        _ => Err(invalid_argument(format!("{what} is not an unsigned integer of 64 bits"))),
    }
}

/// Serialises a result.
pub fn text_of(value: impl Into<Value>) -> String {
    written(value.into()).to_string()
}

/// Encodes named fields as an object.
pub fn fields<const N: usize>(fields: [(&str, Value); N]) -> Json {
    object(fields)
}

/// Serialises an event's name and fields.
pub fn event<const N: usize>(name: &str, about: [(&str, Value); N]) -> String {
    tagged("list", [name.into(), object(about)]).to_string()
}

fn tagged(kind: &str, parts: impl IntoIterator<Item = Json>) -> Json {
    std::iter::once(Json::from(kind)).chain(parts).collect()
}

fn object<'a>(fields: impl IntoIterator<Item = (&'a str, Value)>) -> Json {
    let present = fields.into_iter().filter(|(_, value)| !matches!(value, Value::Null));
    tagged("object", present.flat_map(|(name, value)| [name.into(), written(value)]))
}

fn written(value: Value) -> Json {
    match value {
        Value::Id(number) => tagged("bigint", [number.to_string().into()]),
        Value::Hash(number) => tagged("bigint", [number.to_string().into()]),
        Value::RecordId(id) => tagged("id", [id.to_string().into()]),
        Value::Error(error) => tagged("error", [to_json(&error).into()]),
        Value::Json(json) => tagged("json", [json]),
        Value::List(values) => tagged("list", values.into_iter().map(written)),
        Value::Map(pairs) => {
            tagged("map", pairs.into_iter().flat_map(|(name, value)| [written(name), written(value)]))
        }
        Value::Struct(spec, values) => object(spec.fields.iter().map(|field| field.name).zip(values)),
        // JSON has no NaN or infinity.
        Value::Number(number) if !number.is_finite() => {
            tagged("number", [number.to_string().replace("inf", "Infinity").into()])
        }
        plain => plain.into(),
    }
}
