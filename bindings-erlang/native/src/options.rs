//! Converts option maps for the core.

use crate::value::value_from;
use hstreamdb::{Error, ErrorKind, OptionValue, Result, bindings::Value};
use rustler::Term;

/// Options by name, or the error for an invalid value.
pub type ParsedOptions = Result<Vec<(String, OptionValue)>>;

/// The pairs of a map.
pub fn options_from(term: Term<'_>) -> ParsedOptions {
    let Value::Map(pairs) = whole(value_from(term)?) else {
        return Err(refuse("options", "a map is expected"));
    };
    let pair = |(name, value)| match (name, value) {
        (Value::Text(name), value) => match OptionValue::try_from(value) {
            Ok(value) => Ok((name, value)),
            Err(_) => Err(refuse(&name, "a value of this kind is not accepted")),
        },
        _ => Err(refuse("options", "names are texts")),
    };
    pairs.into_iter().map(pair).collect()
}

/// Joins each string that was passed as a list of parts.
pub fn whole(options: Value) -> Value {
    let Value::Map(pairs) = options else { return options };
    let pair = |(name, value): (Value, Value)| match value {
        Value::List(parts) => (name, joined(parts)),
        value => (name, value),
    };
    Value::Map(pairs.into_iter().map(pair).collect())
}

fn joined(parts: Vec<Value>) -> Value {
    let texts: Option<Vec<&str>> = parts
        .iter()
        .map(|part| if let Value::Text(text) = part { Some(text.as_str()) } else { None })
        .collect();
    match texts {
        Some(texts) => Value::Text(texts.concat()),
        None => Value::List(parts),
    }
}

/// Passes every pair to a builder's `set`.
pub fn set_all<B>(
    builder: B,
    given: ParsedOptions,
    set: impl Fn(B, &str, OptionValue) -> Result<B>,
) -> Result<B> {
    given?.into_iter().try_fold(builder, |builder, (name, value)| set(builder, &name, value))
}

fn refuse(option: &str, reason: &str) -> Error {
    Error::new(ErrorKind::InvalidArgument, "set option").with_resource(option).with_message(reason)
}
