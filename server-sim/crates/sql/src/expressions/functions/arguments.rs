//! The parameter types of functions, and the conversions of their arguments and results.

use crate::expressions::function_entry::{Kernel, MAX_BYTES, Outcome, TOO_LONG};
use crate::values::{Type, Types, Value};
use hstreamdb_proto::sql_error::Fault;
use std::borrow::Cow;
use std::sync::Arc;

pub(super) const ANY: Types = Types::ANY;
pub(super) const BOOLEAN: Types = Types::of(Type::Boolean);
pub(super) const NUMBER: Types = Types::NUMBER;
/// Only for results. A parameter that takes whole numbers is a [`NUMBER`], because `7.0` is one.
pub(super) const INTEGER: Types = Types::of(Type::Integer);
pub(super) const FLOAT: Types = Types::of(Type::Float);
pub(super) const TEXT: Types = Types::of(Type::Text);
pub(super) const JSON: Types = Types::of(Type::Json);
pub(super) const BYTES: Types = Types::of(Type::Bytes);
pub(super) const DATE: Types = Types::of(Type::Date);
pub(super) const TIME: Types = Types::of(Type::Time);
pub(super) const TIMESTAMP: Types = Types::of(Type::Timestamp);
pub(super) const INTERVAL: Types = Types::of(Type::Interval);
/// The types that convert to a TIMESTAMP.
pub(super) const INSTANT: Types = TIMESTAMP.or(DATE).or(TEXT).or(NUMBER);
/// JSON, or a string that contains JSON.
pub(super) const DOCUMENT: Types = JSON.or(TEXT);
/// Bytes, or a string as UTF-8.
pub(super) const BINARY: Types = BYTES.or(TEXT);

pub(super) fn text<'v>(value: &'v Value<'_>) -> Result<&'v str, Fault> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(other.type_error("a STRING")),
    }
}

pub(super) fn bytes<'v>(value: &'v Value<'_>) -> Result<&'v [u8], Fault> {
    match value {
        Value::Bytes(bytes) => Ok(bytes),
        other => text(other).map(str::as_bytes),
    }
}

pub(crate) fn number(value: &Value<'_>) -> Result<f64, Fault> {
    value.to_float().ok_or_else(|| value.type_error("a number"))
}

pub(super) fn whole_number(value: &Value<'_>) -> Result<i64, Fault> {
    value.as_integer().ok_or_else(|| value.type_error("an INTEGER"))
}

/// A whole number, of which negative ones count as 0.
pub(super) fn count(value: &Value<'_>) -> Result<usize, Fault> {
    Ok(usize::try_from(whole_number(value)?).unwrap_or(0))
}

/// Takes a substring, without copying if the value is borrowed. The result is NULL if there is none.
pub(super) fn substring<'a>(value: &Value<'a>, part: impl FnOnce(&str) -> Option<&str>) -> Outcome<'a> {
    let part = match value {
        Value::Text(Cow::Borrowed(text)) => part(text).map(Value::text),
        other => part(text(other)?).map(|part| Value::text(part.to_owned())),
    };
    Ok(part.unwrap_or(Value::Null))
}

/// Fails if a result would have more bytes than the limit.
pub(super) fn check_size(bytes: usize) -> Result<(), Fault> {
    if bytes > MAX_BYTES { Err(TOO_LONG.into()) } else { Ok(()) }
}

/// Joins strings, and stops at the size limit.
pub(super) fn join<T: AsRef<str>>(
    parts: impl IntoIterator<Item = T>,
    separator: &str,
) -> Result<String, Fault> {
    let mut joined = String::new();
    for (index, part) in parts.into_iter().enumerate() {
        joined.extend([if index == 0 { "" } else { separator }, part.as_ref()]);
        check_size(joined.len())?;
    }
    Ok(joined)
}

/// Builds an array from JSON-encoded elements, and stops at the size limit.
pub(crate) fn array<'a, T: AsRef<str>>(elements: impl IntoIterator<Item = T>) -> Outcome<'a> {
    Ok(Value::Json(format!("[{}]", join(elements, ",")?).into()))
}

/// The elements of an array.
pub(super) fn values<'v>(array: &'v Value<'_>) -> Result<Vec<Value<'v>>, Fault> {
    let elements = array.elements()?.into_iter();
    elements.map(|element| Value::of_json(element).ok_or_else(|| array.type_error("an array"))).collect()
}

pub(super) fn integer<'a>(count: usize) -> Outcome<'a> {
    Ok(Value::Integer(count as i64))
}

pub(super) fn kernel(
    run: impl for<'a> Fn(&[Value<'a>]) -> Outcome<'a> + Send + Sync + 'static,
) -> Result<Kernel, Fault> {
    Ok(Arc::new(run))
}
