//! Converts stored values to the type of a declared column.
//!
//! A conversion accepts each form in which producers store the type. It loses nothing but the digits that the type
//! rounds away.

use super::decimal::{Decimal, MAX_SCALE};
use super::number::finite;
use super::types::{ColumnType, Scalar, Type};
use super::{Value, checked_millis, midnight, plausible_millis, time_text};
use crate::sql_error::{Fault, SqlState};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use chrono::{DateTime, Utc};
use std::borrow::Cow;

/// The positions of the hyphens in a UUID.
const UUID_HYPHENS: [usize; 4] = [8, 13, 18, 23];

/// December 31, 9999, which often stands for "no end". As microseconds, it would be a minute and a half in 1978.
const LAST_DAY_MILLIS: std::ops::Range<f64> = 253_402_214_400_000.0..253_402_300_800_000.0;

impl ColumnType {
    /// Whether a value is certain to need no conversion. NULL is not.
    #[inline(always)]
    pub fn holds(self, value: &Value<'_>) -> bool {
        self.levels == 0
            && match (self.scalar, value) {
                (Scalar::BigInt, Value::Integer(_))
                | (Scalar::Double | Scalar::Real, Value::Float(_))
                | (Scalar::Numeric, Value::Decimal(_))
                | (Scalar::Text, Value::Text(_))
                | (Scalar::Boolean, Value::Boolean(_))
                | (Scalar::Json, Value::Json(_))
                | (Scalar::Bytes, Value::Bytes(_))
                | (Scalar::Date, Value::Date(_))
                | (Scalar::Time, Value::Time(_))
                | (Scalar::Timestamp | Scalar::TimestampTz, Value::Timestamp(_))
                | (Scalar::Interval, Value::Interval(_)) => true,
                (Scalar::Integer, Value::Integer(number)) => i32::try_from(*number).is_ok(),
                (Scalar::SmallInt, Value::Integer(number)) => i16::try_from(*number).is_ok(),
                (Scalar::Decimal { precision, scale }, Value::Decimal(number)) => {
                    number.scale() == u32::from(scale) && number.has_at_most(precision)
                }
                (Scalar::VarChar(length), Value::Text(text)) => text.len() <= length as usize,
                (Scalar::Char(length), Value::Text(text)) => {
                    text.len() <= length as usize && !text.ends_with(' ')
                }
                (Scalar::Uuid, Value::Text(text)) => is_canonical_uuid(text),
                _ => false,
            }
    }

    /// Converts a value to this type. NULL stays NULL.
    ///
    /// # Errors
    /// The value does not fit. The message shows it and names the type.
    pub fn convert<'a>(self, value: Value<'a>) -> Result<Value<'a>, Fault> {
        if self.holds(&value) {
            return Ok(value);
        }
        self.converted(&value).ok_or_else(|| {
            let is_time = self.scalar.kind() == Type::Timestamp && self.levels == 0;
            let text = match value.to_float().filter(|_| is_time).and_then(|millis| of_millis(millis).err()) {
                Some(_) => {
                    format!("{} does not fit {self}, which reads a number as milliseconds", value.shown())
                }
                None if string(&value) == Some("") => {
                    format!("{} (STRING) does not fit {self}", value.to_json())
                }
                None => match self.integer_max().filter(|_| integer(&value).is_some()) {
                    Some(max) => {
                        format!("{} does not fit {self}, whose range is {} to {max}", value.shown(), -max - 1)
                    }
                    None => format!("{} does not fit {self}", value.shown()),
                },
            };
            self.misfit(&value).fault(text)
        })
    }

    /// The greatest value of an integer type with fewer than 64 bits.
    fn integer_max(self) -> Option<i32> {
        match (self.scalar, self.levels) {
            (Scalar::SmallInt, 0) => Some(i16::MAX.into()),
            (Scalar::Integer, 0) => Some(i32::MAX),
            _ => None,
        }
    }

    /// The kind of error for a value that does not fit.
    fn misfit(self, value: &Value<'_>) -> SqlState {
        match (self.scalar, self.scalar.kind()) {
            _ if value.kind() != Type::Text && string(value) != Some("") => SqlState::OutOfRange,
            (Scalar::VarChar(_) | Scalar::Char(_), _) => SqlState::StringTooLong,
            (_, Type::Date | Type::Time | Type::Timestamp | Type::Interval) => SqlState::InvalidDatetime,
            _ => SqlState::InvalidText,
        }
    }

    fn converted<'a>(self, value: &Value<'a>) -> Option<Value<'a>> {
        if value.is_null() || self.holds(value) {
            return Some(value.clone());
        }
        let Some(element) = self.element() else { return self.scalar.converted(value) };
        let elements = value.elements().ok()?.into_iter();
        let elements = elements.map(|json| Some(element.converted(&Value::of_json(json)?)?.to_json()));
        Some(Value::array(elements.collect::<Option<Vec<_>>>()?))
    }
}

impl Scalar {
    fn converted<'a>(self, value: &Value<'a>) -> Option<Value<'a>> {
        Some(match self {
            Scalar::SmallInt | Scalar::Integer | Scalar::BigInt => {
                Some(Value::Integer(integer(value)?)).filter(|number| ColumnType::from(self).holds(number))?
            }
            Scalar::Real | Scalar::Double => Value::Float(match digits(value) {
                Some(digits) => finite(digits.parse().ok()?)?,
                None => value.to_float()?,
            }),
            Scalar::Numeric => Value::Decimal(match digits(value) {
                Some(digits) => Decimal::parse(digits)?,
                None => value.to_decimal()?,
            }),
            Scalar::Decimal { precision, scale } => {
                Value::Decimal(decimal(value, scale.into())?.fitted(precision, scale)?)
            }
            Scalar::Text => Value::Text(text(value)?),
            Scalar::VarChar(length) => Value::Text(within(text(value)?, length)?),
            Scalar::Char(length) => Value::Text(within(without_padding(text(value)?), length)?),
            Scalar::Uuid => Value::text(uuid(value)?),
            Scalar::Json => value.clone(),
            Scalar::System(base) => base.held_as().converted(value)?,
            Scalar::Boolean => Value::Boolean(boolean(value)?),
            Scalar::Timestamp | Scalar::TimestampTz => Value::Timestamp(instant(value)?),
            Scalar::Date => {
                Value::Date(instant(value).filter(|time| *time == midnight(time.date_naive()))?.date_naive())
            }
            Scalar::Time => Value::Time(time_text::time(string(value)?)?),
            Scalar::Interval => Type::Interval.read(string(value)?).ok()?,
            Scalar::Bytes => Value::Bytes(match string(value)?.strip_prefix("\\x") {
                Some(digits) => from_hex(digits)?.into(),
                None => BASE64_STANDARD.decode(string(value)?).ok()?.into(),
            }),
        })
    }
}

/// The content of a string, without the spaces around it.
fn string<'v>(value: &'v Value<'_>) -> Option<&'v str> {
    match value {
        Value::Text(text) => Some(text.trim_ascii()),
        _ => None,
    }
}

/// The text of a number that is stored as a string, or that is too long for a DECIMAL.
fn digits<'v>(value: &'v Value<'_>) -> Option<&'v str> {
    string(value).or_else(|| value.oversized_decimal())
}

fn integer(value: &Value<'_>) -> Option<i64> {
    match string(value) {
        Some(digits) => digits.parse().ok().or_else(|| Value::Decimal(Decimal::parse(digits)?).as_integer()),
        None => value.as_integer(),
    }
}

/// Reads a number that will be rounded to `scale`.
fn decimal(value: &Value<'_>, scale: u32) -> Option<Decimal> {
    match (digits(value), value) {
        (Some(digits), _) => Decimal::parse_rounded(digits, scale),
        (None, Value::Float(number)) => short_decimal(*number, scale)
            .or_else(|| value.to_decimal())
            .or_else(|| Decimal::parse_rounded(&format!("{number:e}"), MAX_SCALE)),
        (None, _) => value.to_decimal(),
    }
}

/// Fast path for a float with at most 15 digits, of which at most `scale` follow the point. No other such number has
/// this float.
fn short_decimal(number: f64, scale: u32) -> Option<Decimal> {
    let unit = 10_u64.checked_pow(scale)? as f64;
    let mantissa = (number * unit + 0.5_f64.copysign(number)) as i64;
    let is_exact = mantissa.unsigned_abs() < 10_u64.pow(15) && mantissa as f64 / unit == number;
    Decimal::new(mantissa.into(), scale).filter(|_| is_exact)
}

/// The text of any value but an object, an array and bytes.
fn text<'a>(value: &Value<'a>) -> Option<Cow<'a, str>> {
    match value {
        Value::Text(text) => Some(text.clone()),
        Value::Boolean(value) => Some(if *value { "true" } else { "false" }.into()),
        Value::Json(_) => value.oversized_decimal().map(|digits| digits.to_owned().into()),
        Value::Bytes(_) => None,
        other => Some(other.to_text().into_owned().into()),
    }
}

fn prefix(text: Cow<'_, str>, end: usize) -> Cow<'_, str> {
    match text {
        Cow::Borrowed(text) => Cow::Borrowed(&text[..end]),
        Cow::Owned(mut text) => {
            text.truncate(end);
            Cow::Owned(text)
        }
    }
}

fn without_padding(text: Cow<'_, str>) -> Cow<'_, str> {
    let end = text.trim_end_matches(' ').len();
    prefix(text, end)
}

/// As in PostgreSQL, only spaces may follow the last character that fits.
fn within(text: Cow<'_, str>, length: u32) -> Option<Cow<'_, str>> {
    let end = text.char_indices().nth(length as usize).map_or(text.len(), |(end, _)| end);
    text[end..].bytes().all(|byte| byte == b' ').then(|| prefix(text, end))
}

fn boolean(value: &Value<'_>) -> Option<bool> {
    let Some(text) = string(value) else {
        return value.as_integer().filter(|number| matches!(number, 0 | 1)).map(|number| number == 1);
    };
    let is_any = |words: [&str; 6]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    let is_true = is_any(["true", "t", "yes", "y", "on", "1"]);
    (is_true || is_any(["false", "f", "no", "n", "off", "0"])).then_some(is_true)
}

fn instant(value: &Value<'_>) -> Option<DateTime<Utc>> {
    match value {
        Value::Timestamp(time) => Some(*time),
        Value::Date(date) => Some(midnight(*date)),
        Value::Text(text) => time_text::timestamp(text),
        _ => of_millis(value.to_float()?).ok(),
    }
}

fn of_millis(millis: f64) -> Result<DateTime<Utc>, Fault> {
    if !LAST_DAY_MILLIS.contains(&millis) {
        checked_millis(millis as i64)?;
    }
    plausible_millis(millis)
}

fn is_canonical_uuid(text: &str) -> bool {
    text.len() == 36
        && text.bytes().enumerate().all(|(index, byte)| match UUID_HYPHENS.contains(&index) {
            true => byte == b'-',
            false => matches!(byte, b'0'..=b'9' | b'a'..=b'f'),
        })
}

/// Writes a UUID in lower case with hyphens.
fn uuid(value: &Value<'_>) -> Option<String> {
    let mut text = match value {
        Value::Bytes(bytes) => format!("{:032x}", u128::from_be_bytes(bytes[..].try_into().ok()?)),
        _ => {
            let text = string(value)?;
            let text = text.strip_prefix('{').and_then(|text| text.strip_suffix('}')).unwrap_or(text);
            text.replace('-', "").to_ascii_lowercase()
        }
    };
    if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    UUID_HYPHENS.into_iter().for_each(|index| text.insert(index, '-'));
    Some(text)
}

/// Decodes pairs of hexadecimal digits.
pub fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let digit = |digit: &u8| char::from(*digit).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
    digits.as_bytes().chunks(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(name: &str, json: &str) -> Result<String, String> {
        let column = ColumnType::parse(name).unwrap();
        let value = column.convert(Value::of_any_json(json).unwrap())?;
        assert_eq!(column.convert(value.clone()).as_ref(), Ok(&value));
        assert!(column.types().may_be(value.kind()), "{name} {json}");
        Ok(value.to_text().into_owned())
    }

    #[test]
    fn the_shared_vectors_hold() {
        let vectors = std::fs::read_to_string("../tests/conformance/vectors/declared.json").unwrap();
        let vectors: serde_json::Value = serde_json::from_str(&vectors).unwrap();
        for case in vectors["cases"].as_array().unwrap() {
            let converted = convert(case["type"].as_str().unwrap(), case["stored"].as_str().unwrap());
            assert_eq!(converted.ok().as_deref(), case["text"].as_str(), "{case}");
        }
    }

    #[test]
    fn the_error_shows_the_value_and_the_type() {
        assert_eq!(convert("BIGINT", "2.5").unwrap_err(), "2.5 (FLOAT) does not fit BIGINT");
        assert_eq!(convert("INT", "\"\"").unwrap_err(), "\"\" (STRING) does not fit INTEGER");
        assert_eq!(
            convert("INT", "30000000000").unwrap_err(),
            "30000000000 (INTEGER) does not fit INTEGER, whose range is -2147483648 to 2147483647"
        );
    }

    #[test]
    fn the_fast_path_for_floats_equals_their_text() {
        for cents in (-100_000..100_000_i64).step_by(7).chain([999_999_999_999_999]) {
            let number = cents as f64 / 100.0;
            assert_eq!(short_decimal(number, 2), Value::Float(number).to_decimal(), "{number}");
        }
        assert_eq!([short_decimal(0.125, 2), short_decimal(1e300, 2)], [None, None]);
    }
}
