//! Recognises a type label in JSON and in an encoded `Struct`.

use super::encoded::{Fields, Node};
use super::name::{BASE64, BINARY, DATE, DECIMAL, FLOAT, INTEGER, INTERVAL, SUBTYPE, TIME, TIMESTAMP};
use serde_json::{Map, Value as Json};

/// The largest integer that writers store without a label. Above it, JavaScript cannot tell an integer from its
/// neighbour. Internal to this repository's crates.
pub const MAX_PLAIN_INTEGER: u64 = (1 << 53) - 1;

/// A double represents every integer up to this value exactly.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// A labelled value. Only numbers are parsed, because plain JSON keeps the text of the other types.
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
    /// The unchecked text of a date.
    Date(&'a str),
    /// The unchecked text of a time of day.
    Time(&'a str),
    /// The unchecked text of a timestamp.
    Timestamp(&'a str),
    /// The unchecked text of an interval.
    Interval(&'a str),
    /// Unchecked Base64.
    Binary(&'a str),
}

impl<'a> Label<'a> {
    pub(super) fn of_json(object: &'a Map<String, Json>) -> Option<Self> {
        let (name, value) = object.iter().next().filter(|_| object.len() == 1)?;
        match name.as_str() {
            BINARY => {
                let fields = value.as_object()?.iter().map(|(name, value)| Some((name, value.as_str()?)));
                Label::binary_content(fields).map(Label::Binary)
            }
            name => Label::of_text(name, value.as_str()?),
        }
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
                Label::binary_content(fields).map(Label::Binary)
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
            DATE => Some(Label::Date(text)),
            TIME => Some(Label::Time(text)),
            TIMESTAMP => Some(Label::Timestamp(text)),
            INTERVAL => Some(Label::Interval(text)),
            _ => None,
        }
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
