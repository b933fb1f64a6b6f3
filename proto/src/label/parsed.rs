//! Recognises a type label in JSON and in an encoded `Struct`.

use super::encoded::{Fields, Node};
use serde_json::{Map, Value as Json};

pub(super) const INTEGER: &str = "$numberLong";
pub(super) const FLOAT: &str = "$numberDouble";
pub(super) const DECIMAL: &str = "$numberDecimal";
pub(super) const DATE: &str = "$date";
pub(super) const TIME: &str = "$time";
pub(super) const TIMESTAMP: &str = "$timestamp";
pub(super) const INTERVAL: &str = "$interval";
pub(super) const BINARY: &str = "$binary";
/// The field of a `$binary` label that has the content.
pub(super) const BASE64: &str = "base64";

/// A double represents every integer up to this value exactly.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// A labelled value. Only numbers are parsed, because plain JSON keeps the text of the other types.
#[derive(Clone, Copy)]
pub(super) enum Label<'a> {
    Integer(i64),
    Float(f64, &'a str),
    Decimal(&'a str),
    Date(&'a str),
    Time(&'a str),
    Timestamp(&'a str),
    Interval(&'a str),
    Binary(&'a str),
}

impl<'a> Label<'a> {
    pub(super) fn of_json(object: &'a Map<String, Json>) -> Option<Self> {
        let (name, value) = object.iter().next().filter(|_| object.len() == 1)?;
        match name.as_str() {
            BINARY => value.get(BASE64)?.as_str().map(Label::Binary),
            name => Label::of_text(name, value.as_str()?),
        }
    }

    pub(super) fn of_encoded(mut fields: Fields<'a>) -> Option<Self> {
        let field =
            fields.next()?.ok().filter(|(name, _)| name.starts_with('$') && fields.next().is_none())?;
        match field {
            (BINARY, Node::Object(mut inner)) => inner.find_map(|field| match field {
                Ok((BASE64, Node::Text(text))) => Some(Label::Binary(text)),
                _ => None,
            }),
            (name, Node::Text(text)) => Label::of_text(name, text),
            _ => None,
        }
    }

    fn of_text(name: &str, text: &'a str) -> Option<Self> {
        match name {
            INTEGER => text.parse().ok().map(Label::Integer),
            FLOAT => text.parse().ok().map(|number| Label::Float(number, text)),
            DECIMAL => is_decimal(text).then_some(Label::Decimal(text)),
            DATE => Some(Label::Date(text)),
            TIME => Some(Label::Time(text)),
            TIMESTAMP => Some(Label::Timestamp(text)),
            INTERVAL => Some(Label::Interval(text)),
            _ => None,
        }
    }
}

/// Returns whether the text is digits with an optional sign and fraction.
fn is_decimal(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    [whole, fraction].iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns the integer that an unlabelled double stands for, if it is whole and small enough to be exact.
pub(super) fn whole(number: f64) -> Option<i64> {
    let is_negative_zero = number == 0.0 && number.is_sign_negative();
    (number.fract() == 0.0 && number.abs() <= MAX_EXACT && !is_negative_zero).then_some(number as i64)
}

/// Returns the text of NaN or an infinity.
pub(super) fn non_finite(number: f64) -> Option<&'static str> {
    match number {
        f64::INFINITY => Some("Infinity"),
        f64::NEG_INFINITY => Some("-Infinity"),
        _ => number.is_nan().then_some("NaN"),
    }
}
