//! Type labels in typed records: the objects, such as `{"$numberDecimal": "12.50"}`, for values that JSON lacks.

use super::decoder::Token;
use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat, Utc};
use std::{any::type_name, borrow::Cow};

pub(super) const INTEGER: &str = "$numberLong";
pub(super) const DECIMAL: &str = "$numberDecimal";
const FLOAT: &str = "$numberDouble";
const TIMESTAMP: &str = "$timestamp";
const DATE: &str = "$date";
const TIME: &str = "$time";
const INTERVAL: &str = "$interval";
pub(super) const BINARY: &str = "$binary";
pub(super) const BASE64: &str = "base64";
pub(super) const SUBTYPE: &str = "subType";

/// The largest integer that needs no label. Above it, JavaScript cannot tell an integer from its neighbour.
pub(super) const MAX_PLAIN_INTEGER: u64 = (1 << 53) - 1;

/// Returns the label and the stored text of a value that serialises as the string `text`.
///
/// Serde has no times and decimals, so only the name of the Rust type distinguishes them from strings.
#[inline]
pub(super) fn of_string<'t>(rust_type: &str, text: &'t str) -> Option<(&'static str, Cow<'t, str>)> {
    let rust_type = without_pointers(rust_type);
    if rust_type.starts_with("rust_decimal::") && rust_type.ends_with("::Decimal") {
        return Some((DECIMAL, text.into()));
    }
    if !rust_type.starts_with("chrono::") {
        return None;
    }
    if without_arguments(rust_type) == without_arguments(type_name::<DateTime<Utc>>()) {
        Some((TIMESTAMP, in_utc(text)))
    } else if rust_type == type_name::<NaiveDate>() {
        Some((DATE, text.into()))
    } else {
        (rust_type == type_name::<NaiveTime>()).then(|| (TIME, text.into()))
    }
}

/// Removes references and smart pointers, which serialise as their target.
fn without_pointers(mut rust_type: &str) -> &str {
    loop {
        rust_type = rust_type.trim_start_matches('&');
        let pointer = rust_type.strip_suffix('>').filter(|_| rust_type.starts_with("alloc::"));
        match pointer.and_then(|pointer| pointer.split_once('<')) {
            Some((_, target)) => rust_type = target,
            None => return rust_type,
        }
    }
}

fn without_arguments(rust_type: &str) -> &str {
    rust_type.split_once('<').map_or(rust_type, |(name, _)| name)
}

fn in_utc(text: &str) -> Cow<'_, str> {
    let converted = (!text.ends_with('Z')).then(|| text.parse::<DateTime<Utc>>().ok()).flatten();
    converted.map_or(text.into(), |time| time.to_rfc3339_opts(SecondsFormat::AutoSi, true).into())
}

/// The content of a label.
#[derive(Clone, Copy)]
pub(super) enum Label<'a> {
    Integer(i64),
    Float(f64),
    Decimal(&'a str),
    /// A date, time, timestamp or interval in ISO 8601.
    Time(&'a str),
    /// Bytes in Base64.
    Binary(&'a str),
}

/// Returns the label at the start of `tokens`, and the tokens that follow it.
#[inline]
pub(super) fn split_label<'a>(tokens: &'a [Token<'a>]) -> Option<(Label<'a>, &'a [Token<'a>])> {
    use Token::{Name, Object, Text};
    let [Object(1), Name(name), content @ ..] = tokens else { return None };
    Some(match (*name, content) {
        (INTEGER, [Text(text), rest @ ..]) => (Label::Integer(text.parse().ok()?), rest),
        (FLOAT, [Text(text), rest @ ..]) => (Label::Float(text.parse().ok()?), rest),
        (DECIMAL, [Text(text), rest @ ..]) => (Label::Decimal(text), rest),
        (TIMESTAMP | DATE | TIME | INTERVAL, [Text(text), rest @ ..]) => (Label::Time(text), rest),
        (
            BINARY,
            [Object(1), Name(BASE64), Text(text), rest @ ..]
            | [Object(2), Name(BASE64), Text(text), Name(SUBTYPE), Text(_), rest @ ..],
        ) => (Label::Binary(text), rest),
        _ => return None,
    })
}
