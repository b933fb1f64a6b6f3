//! Finds the parts of objects and arrays by key, by index and by path.

use super::arguments::{text, values, whole_number};
use crate::expressions::cast::to_array;
use crate::expressions::function_entry::Outcome;
use crate::values::{Type, Value, json};
use hstreamdb_proto::sql_error::Fault;
use std::borrow::Cow;

/// Parses a string as JSON. Other values stay as they are.
pub(super) fn document<'a>(value: &Value<'a>) -> Outcome<'a> {
    match value {
        Value::Text(text) => Value::of_any_json(text).ok_or_else(|| value.type_error("JSON")),
        other => Ok(other.clone()),
    }
}

/// Returns a field of an object or an element of an array, or NULL if it is missing.
pub(super) fn step<'a>(value: &Value<'a>, key: &Value<'_>) -> Outcome<'a> {
    let expected = || value.type_error(if key.is_number() { "an array" } else { "an object" });
    let found = match value {
        Value::Json(Cow::Borrowed(json)) => child(json, key)?.and_then(Value::of_json),
        Value::Json(json) => child(json, key)?.and_then(Value::of_json).map(Value::into_owned),
        Value::Text(text) => {
            let parsed = Value::of_any_json(text).filter(|parsed| parsed.kind() == Type::Json);
            return step(&parsed.ok_or_else(expected)?, key);
        }
        _ => return Err(expected()),
    };
    Ok(found.unwrap_or(Value::Null))
}

fn child<'j>(json: &'j str, key: &Value<'_>) -> Result<Option<&'j str>, Fault> {
    if json.starts_with('{') {
        return Ok(json::field(json, text(key)?));
    }
    let index = match key {
        Value::Text(digits) => digits.parse().or_else(|_| whole_number(key))?,
        _ => whole_number(key)?,
    };
    Ok(usize::try_from(index).ok().and_then(|index| json::elements(json).nth(index)))
}

/// Follows an array of keys and indexes.
pub(super) fn path<'a>(value: &Value<'a>, path: &Value<'_>) -> Outcome<'a> {
    let mut found = value.clone();
    let path = to_array(path)?;
    for key in values(&path)? {
        if found.is_null() {
            break;
        }
        found = step(&found, &key)?;
    }
    Ok(found)
}

/// Like [`path`], but a step that fails gives NULL.
pub(super) fn part<'a>(value: &Value<'a>, keys: &[Value<'_>]) -> Value<'a> {
    let Some((first, rest)) = keys.split_first() else { return value.clone() };
    let found =
        step(value, first).and_then(|found| rest.iter().try_fold(found, |found, key| step(&found, key)));
    found.unwrap_or(Value::Null)
}

/// Follows keys and indexes. The result is NULL if the value has another shape.
pub(super) fn find<'a>(value: &Value<'a>, keys: &[Value<'_>]) -> Outcome<'a> {
    let next = |found: Value<'a>, key| (found.kind() == Type::Json).then(|| step(&found, key).ok()).flatten();
    Ok(keys.iter().try_fold(document(value)?, next).unwrap_or(Value::Null))
}

/// Parses a path such as `$.a."b c"[0]`, a JSON pointer such as `/a/0`, or a single key or index.
pub(super) fn parse_path(path: &Value<'_>) -> Result<Vec<Value<'static>>, Fault> {
    let Value::Text(text) = path else { return Ok(vec![Value::Integer(whole_number(path)?)]) };
    if let Some(pointer) = text.strip_prefix('/') {
        return Ok(pointer
            .split('/')
            .map(|key| Value::text(key.replace("~1", "/").replace("~0", "~")))
            .collect());
    }
    match text.strip_prefix("lax ").unwrap_or(text).strip_prefix('$') {
        Some(steps) => {
            parse_steps(steps).ok_or_else(|| path.type_error("a path such as '$.a.b[0]', without wildcards"))
        }
        None => Ok(vec![Value::text(text.to_string())]),
    }
}

/// Whether a string is a valid path with at least one step, such as `$.a`.
pub(crate) fn is_path(text: &str) -> bool {
    text.strip_prefix('$').and_then(parse_steps).is_some_and(|steps| !steps.is_empty())
}

fn parse_steps(mut rest: &str) -> Option<Vec<Value<'static>>> {
    let mut keys = Vec::new();
    while !rest.is_empty() {
        let delimiters = [(".\"", "\""), ("[\"", "\"]"), ("['", "']")];
        let quoted = delimiters.iter().find_map(|(open, close)| rest.strip_prefix(open)?.split_once(close));
        let (key, after) = if let Some((name, after)) = quoted {
            (Value::text(name.to_owned()), after)
        } else if let Some(inside) = rest.strip_prefix('[') {
            let (index, after) = inside.split_once(']')?;
            (Value::Integer(index.trim().parse::<u32>().ok()?.into()), after)
        } else {
            let name = rest.strip_prefix('.')?;
            let (name, after) = name.split_at(name.find(['.', '[']).unwrap_or(name.len()));
            (Value::text(Some(name).filter(|name| !["", "*"].contains(name))?.to_owned()), after)
        };
        keys.push(key);
        rest = after;
    }
    Some(keys)
}

pub(super) fn as_text(value: Value<'_>) -> Outcome<'_> {
    Ok(match value {
        Value::Null => Value::Null,
        Value::Json(_) if value.oversized_decimal().is_some() => Value::text(value.to_text().into_owned()),
        Value::Text(text) | Value::Json(text) => Value::Text(text),
        other => Value::text(other.to_text().into_owned()),
    })
}
