//! Recognises a type label in JSON and in an encoded `Struct`.

use super::encoded::{Fields, Node};
use super::name::{BASE64, BINARY, DATE, DECIMAL, FLOAT, INTEGER, INTERVAL, SUBTYPE, TIME, TIMESTAMP};
use super::{Interval, time_text};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use chrono::NaiveDate;
use serde_json::{Map, Value as Json};

/// The largest integer that writers store without a label. Above it, JavaScript cannot tell an integer from its
/// neighbour. Internal to this repository's crates.
pub const MAX_PLAIN_INTEGER: u64 = (1 << 53) - 1;

/// A double represents every integer up to this value exactly.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// A labelled value. The types other than numbers keep their text, as plain JSON does.
///
/// Internal to this repository's crates: it can change in any release.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Label<'a> {
    /// A signed 64-bit integer.
    Integer(i64),
    /// A double, with its text. It can be NaN or infinite.
    Float(f64, &'a str),
    /// Digits with an optional minus sign and fraction.
    Decimal(&'a str),
    /// The text of a date.
    Date(&'a str),
    /// The text of a time of day.
    Time(&'a str),
    /// The text of a timestamp.
    Timestamp(&'a str),
    /// The text of an interval.
    Interval(&'a str),
    /// Base64.
    Binary(&'a str),
}

impl<'a> Label<'a> {
    pub(super) fn of_json(object: &'a Map<String, Json>) -> Option<Self> {
        let (name, value) = object.iter().next().filter(|_| object.len() == 1)?;
        match name.as_str() {
            BINARY => {
                let fields = value.as_object()?.iter().map(|(name, value)| Some((name, value.as_str()?)));
                Label::of_base64(Label::binary_content(fields)?)
            }
            name => Label::of_text(name, value.as_str()?),
        }
    }

    /// Recognises an encoded `Struct`.
    pub(crate) fn of_struct(encoded: &'a [u8]) -> Option<Self> {
        Label::of_encoded(Fields::of(encoded))
    }

    pub(super) fn of_encoded(mut fields: Fields<'a>) -> Option<Self> {
        let field =
            fields.next()?.ok().filter(|(name, _)| name.starts_with('$') && fields.next().is_none())?;
        match field {
            (BINARY, Node::Object(inner)) => {
                let fields = inner.map(|field| match field {
                    Ok((name, Node::Text(text))) => Some((name, text)),
                    _ => None,
                });
                Label::of_base64(Label::binary_content(fields)?)
            }
            (name, Node::Text(text)) => Label::of_text(name, text),
            _ => None,
        }
    }

    /// Recognises an object whose only field has this name and a string as its value.
    #[inline]
    pub fn of_text(name: &str, text: &'a str) -> Option<Self> {
        match name {
            INTEGER => text.parse().ok().map(Label::Integer),
            FLOAT => text.parse().ok().map(|number| Label::Float(number, text)),
            DECIMAL => is_decimal(text).then_some(Label::Decimal(text)),
            DATE => text.parse::<NaiveDate>().is_ok().then_some(Label::Date(text)),
            TIME => time_text::time(text).map(|_| Label::Time(text)),
            TIMESTAMP => time_text::timestamp(text).map(|_| Label::Timestamp(text)),
            INTERVAL => text.parse::<Interval>().is_ok().then_some(Label::Interval(text)),
            _ => None,
        }
    }

    /// Recognises the [content](Label::binary_content) of a `$binary` label.
    pub fn of_base64(text: &'a str) -> Option<Self> {
        BASE64_STANDARD.decode(text).is_ok().then_some(Label::Binary(text))
    }

    /// Returns the Base64 text in the value of a `$binary` label. `fields` yields the name and the text of each field,
    /// or `None` for a field that is not a string.
    ///
    /// An object with any other field is not a label, because the conversion would drop that field.
    pub fn binary_content<N: AsRef<str>, T>(fields: impl Iterator<Item = Option<(N, T)>>) -> Option<T> {
        let mut content = None;
        for field in fields {
            let (name, text) = field?;
            match name.as_ref() {
                BASE64 => content = Some(text),
                SUBTYPE => {}
                _ => return None,
            }
        }
        content
    }

    /// Returns the stored text. An integer has none, because it is always converted.
    #[inline]
    pub fn text(self) -> Option<&'a str> {
        match self {
            Label::Integer(_) => None,
            Label::Float(_, text)
            | Label::Decimal(text)
            | Label::Date(text)
            | Label::Time(text)
            | Label::Timestamp(text)
            | Label::Interval(text)
            | Label::Binary(text) => Some(text),
        }
    }
}

/// Returns whether the text is digits with an optional sign and fraction.
#[inline]
fn is_decimal(text: &str) -> bool {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let whole = unsigned.bytes().take_while(u8::is_ascii_digit).count();
    match unsigned.as_bytes().split_at(whole) {
        ([], _) => false,
        (_, []) => true,
        (_, [b'.', fraction @ ..]) => !fraction.is_empty() && fraction.iter().all(u8::is_ascii_digit),
        _ => false,
    }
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
