//! The calls that give JSON the meaning of `jsonb` in strict mode and in a PostgreSQL session. Statements cannot name
//! them.

use super::arguments::{ANY, BOOLEAN, DOCUMENT, NUMBER, TEXT, array, values};
use super::json::type_name;
use super::navigation::document;
use super::postgres_text::POSTGRES_TEXT;
use crate::expressions::cast::to_array;
use crate::expressions::evaluate::decide;
use crate::expressions::function_entry::{Function, Outcome};
use crate::values::{Type, Types, Value, json, quoted};
use hstreamdb_proto::label::name::ALL as LABELS;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_input::{self, JSON_NULL, label_error};
use std::borrow::Cow;

/// JSON's `null`. It only passes from an operand to a call that expects it, because no row can hold it.
pub(crate) const NULL: Value<'static> = Value::Json(Cow::Borrowed("null"));

const FIELD: &[Types] = &[DOCUMENT, TEXT.or(NUMBER)];
const PATH: &[Types] = &[ANY, DOCUMENT];

/// `->`, `#>`, `->>` and `#>>`. A `null` becomes NULL.
pub(crate) static PARTS: [Function; 4] = [
    Function::new("->", FIELD, ANY, |of| Ok(without_null(field(of)))),
    Function::new("#>", PATH, ANY, |of| path(of).map(without_null)),
    Function::new("->>", FIELD, TEXT, |of| unquoted(field(of))),
    Function::new("#>>", PATH, TEXT, |of| unquoted(path(of)?)),
];
/// The first two [`PARTS`] and the first of [`AT_KEYS`], which give [`NULL`] instead.
pub(crate) static KEEPING_NULL: [Function; 3] = [
    Function::new("->", FIELD, ANY, |of| Ok(field(of))),
    Function::new("#>", PATH, ANY, path),
    Function::new("JSON_EXTRACT_PATH", FIELD, ANY, |of| Ok(descendant(&of[0], &of[1..]))).variadic(),
];
/// The first two [`PARTS`], which fail instead.
pub(crate) static REFUSING_NULL: [Function; 2] = [
    Function::new("->", FIELD, ANY, |of| not_null(field(of))),
    Function::new("#>", PATH, ANY, |of| not_null(path(of)?)),
];

/// The functions that take the path of `#>` and `#>>` as their arguments.
pub(crate) static AT_KEYS: [Function; 2] = [
    Function::new("JSON_EXTRACT_PATH", FIELD, ANY, |of| Ok(without_null(descendant(&of[0], &of[1..]))))
        .variadic(),
    Function::new("JSON_EXTRACT_PATH_TEXT", FIELD, TEXT, |of| unquoted(descendant(&of[0], &of[1..])))
        .variadic(),
];

/// `x IN (a, …)` for JSON values. [`NULL`] is one, and values of different types are unequal.
pub(crate) static AMONG: Function = Function::new("JSONB IN", &[ANY; 2], BOOLEAN, |of| {
    let equals =
        |other: &Value<'_>| (!of[0].is_null() && !other.is_null()).then(|| of[0].is(other) == Ok(true));
    decide(true, of[1..].iter().map(equals).map(Ok))
})
.variadic()
.accepting_null();

/// `?`, which also accepts scalars.
pub(crate) static HAS_KEY: Function = Function::new("?", &[ANY, TEXT], BOOLEAN, |of| {
    let parsed = document(&of[0]).ok().filter(|parsed| parsed.kind() == Type::Json);
    Ok(Value::Boolean(has_key(parsed.as_ref().unwrap_or(&of[0]), &of[1])))
});

pub(crate) static HAS_ANY_KEY: Function = Function::new("?|", PATH, BOOLEAN, |of| {
    Ok(Value::Boolean(values(&of[1])?.iter().any(|key| !key.is_null() && has_key(&of[0], key))))
});

pub(crate) static HAS_ALL_KEYS: Function = Function::new("?&", PATH, BOOLEAN, |of| {
    Ok(Value::Boolean(values(&of[1])?.iter().all(|key| key.is_null() || has_key(&of[0], key))))
});

/// Parses a `TEXT` operand of [`PARTS`] or [`AT_KEYS`], so that malformed text fails.
pub(crate) static OF_TEXT: Function = Function::new("JSON OF TEXT", &[TEXT], ANY, |of| document(&of[0]));

pub(crate) static TYPE_NAME: Function = Function::new("JSON_TYPEOF", &[ANY], TEXT, |of| {
    Ok(Value::text(if of[0] == NULL { "null" } else { type_name(&of[0]) }))
});

pub(crate) static AS_TEXT: Function =
    Function::new("JSONB AS TEXT", &[ANY], TEXT, |of| text(&of[0], true).map(Value::text));

/// Parses a string, or the strings in as many levels of arrays as the second argument says.
pub(crate) static PARSED: Function =
    Function::new("AS JSONB", &[ANY, NUMBER], ANY, |of| parsed(&of[0], of[1].as_integer().unwrap_or(0)));

/// Prepares a string for a function that parses it.
pub(crate) static INPUT: Function = Function::new("JSONB INPUT", &[TEXT], TEXT, |of| {
    Ok(Value::text(pg_input::json_part(&of[0].to_text())?.into_owned()))
});

/// Prepares a JSON value for a function that parses strings. A string that holds no object or array stays a string.
pub(crate) static QUOTED: Function = Function::new("JSONB STRING", &[ANY], ANY, |of| match &of[0] {
    Value::Text(text) if !document(&of[0]).is_ok_and(|parsed| parsed.kind() == Type::Json) => {
        Ok(Value::text(quoted(text)))
    }
    other => Ok(other.clone()),
});

/// Converts a SQL value. The second argument is whether a timestamp shows its zone.
pub(crate) static CONVERTED: Function = Function::new("TO JSONB", &[ANY, BOOLEAN], ANY, |of| {
    parsed(&Value::text(text(&of[0], of[1] == Value::Boolean(true))?), 0)
});

/// Passes on the name of a new field, unless it is a type label.
pub(crate) static NEW_KEY: Function =
    Function::new("JSONB KEY", &[ANY], ANY, |of| check_key(&of[0].to_text()).map(|()| of[0].clone()));

/// Like [`NEW_KEY`], for a path.
pub(crate) static NEW_PATH: Function = Function::new("JSONB PATH", &[ANY], ANY, |of| {
    values(&to_array(&of[0])?)?.iter().try_for_each(|key| check_key(&key.to_text()))?;
    Ok(of[0].clone())
});

/// Passes on a document, unless the removal of fields could leave a type label.
pub(crate) static SHRINKING: Function = Function::new("JSONB FIELDS", &[ANY], ANY, |of| {
    if let Value::Json(json) = &of[0] {
        check_shrinking(json)?;
    }
    Ok(of[0].clone())
});

/// Whether a string is the name of a field, an element, or the value itself.
fn has_key(whole: &Value<'_>, key: &Value<'_>) -> bool {
    let key = key.to_text();
    match whole {
        Value::Json(json) if json.starts_with('{') => json::field(json, &key).is_some(),
        Value::Json(json) if json.starts_with('[') => {
            json::elements(json).filter_map(json::unquoted).any(|element| element == key)
        }
        Value::Text(text) => *text == key,
        _ => false,
    }
}

fn check_key(key: &str) -> Result<(), Fault> {
    if LABELS.contains(&key) { Err(label_error(key)) } else { Ok(()) }
}

fn check_shrinking(json: &str) -> Result<(), Fault> {
    if !json.starts_with(['{', '[']) || !json.contains("\"$") {
        return Ok(());
    }
    if json::fields(json).nth(1).is_some() {
        json::fields(json).try_for_each(|(key, _)| check_key(&key))?;
    }
    json::elements(json).chain(json::fields(json).map(|(_, value)| value)).try_for_each(check_shrinking)
}

fn parsed<'a>(value: &Value<'a>, levels: i64) -> Outcome<'a> {
    match value {
        Value::Null => Ok(Value::Null),
        _ if levels > 0 => {
            let whole = to_array(value)?;
            let element = |element| parsed(&element, levels - 1).map(|parsed| parsed.to_json());
            let elements = values(&whole)?.into_iter().map(element).collect::<Result<Vec<_>, _>>()?;
            array(elements)
        }
        Value::Text(text) => {
            Value::of_any_json(&pg_input::json(text)?).ok_or_else(|| value.type_error("JSON"))
        }
        other => Ok(other.clone()),
    }
}

fn field(of: &[Value<'_>]) -> Value<'static> {
    let is_object = matches!(&of[0], Value::Json(json) if json.starts_with('{'));
    if is_object && of[1].is_number() { Value::Null } else { descendant(&of[0], &of[1..]) }
}

fn path<'a>(of: &[Value<'a>]) -> Outcome<'a> {
    Ok(descendant(&of[0], &values(&to_array(&of[1])?)?))
}

/// Follows keys and indexes. Only `whole` can be a string that contains JSON.
fn descendant(whole: &Value<'_>, keys: &[Value<'_>]) -> Value<'static> {
    let Some((first, rest)) = keys.split_first() else { return whole.clone().into_owned() };
    let whole = document(&whole.borrowed()).unwrap_or(Value::Null);
    rest.iter().fold(child(&whole, first), |found, key| child(&found, key))
}

/// A negative index counts from the end.
fn child(value: &Value<'_>, key: &Value<'_>) -> Value<'static> {
    let json = match value {
        Value::Json(json) if json.starts_with(['[', '{']) && !key.is_null() => json,
        _ => return Value::Null,
    };
    let element = |index: isize| match usize::try_from(index) {
        Ok(index) => json::elements(json).nth(index),
        Err(_) => json::elements(json).nth(json::elements(json).count().checked_add_signed(index)?),
    };
    let found = match json.starts_with('[') {
        true => key.to_text().parse().ok().and_then(element),
        false => json::field(json, &key.to_text()),
    };
    match found.and_then(Value::of_json) {
        Some(Value::Null) => NULL,
        found => found.map_or(Value::Null, Value::into_owned),
    }
}

fn without_null(value: Value<'_>) -> Value<'_> {
    if value == NULL { Value::Null } else { value }
}

fn not_null(value: Value<'_>) -> Outcome<'_> {
    if value == NULL { Err(SqlState::Unsupported.fault(JSON_NULL)) } else { Ok(value) }
}

fn unquoted(value: Value<'_>) -> Outcome<'_> {
    let json = match without_null(value) {
        plain @ (Value::Null | Value::Text(_)) => return Ok(plain),
        other => text(&other, true)?,
    };
    Ok(Value::text(json::unquoted(&json).map(Cow::into_owned).unwrap_or(json)))
}

fn text(value: &Value<'_>, shows_zone: bool) -> Result<String, Fault> {
    let part = |json| text(&Value::of_json(json).unwrap_or(Value::Null), shows_zone);
    Ok(match value {
        Value::Float(number) => number.to_string(),
        _ if value.is_number() || value.oversized_decimal().is_some() => value.to_text().into_owned(),
        Value::Json(json) if json.starts_with('[') => {
            format!("[{}]", json::elements(json).map(part).collect::<Result<Vec<_>, _>>()?.join(", "))
        }
        Value::Json(json) if json.starts_with('{') => {
            let mut fields = Vec::from_iter(json::fields(json));
            fields.sort_by_key(|(name, _)| name.len());
            let fields =
                fields.into_iter().map(|(name, value)| Ok(format!("{}: {}", quoted(&name), part(value)?)));
            format!("{{{}}}", fields.collect::<Result<Vec<_>, Fault>>()?.join(", "))
        }
        Value::Null | Value::Boolean(_) | Value::Text(_) | Value::Json(_) => value.to_json(),
        _ => {
            let text = POSTGRES_TEXT.run(&[value.borrowed(), Value::Boolean(false)])?.to_text().into_owned();
            let zone = if shows_zone { "+00:00" } else { "" };
            quoted(&if value.kind() == Type::Timestamp { text.replace(' ', "T") + zone } else { text })
        }
    })
}
