//! SQL values. Every value has a type, and a column has one only if it is declared.
//!
//! The SQL engine, the sinks and the clients all convert values to declared types with this module.
//! `tests/conformance/vectors/declared.json` has the cases that they are tested with. Internal to this repository's
//! crates.

pub mod change;
pub mod column_type;
mod compare;
pub mod conversion;
pub mod decimal;
pub mod declared;
pub mod interval;
pub mod json;
mod millis;
pub mod number;
pub mod pg_datetime;
pub mod pg_input;
pub mod pg_type;
pub mod struct_codec;
#[cfg(test)]
mod tests;
mod types;

pub use crate::label::time_text::midnight;
pub use json::quoted;
pub use millis::{checked_millis, from_millis, plausible_millis};
pub use types::{Type, Types};

use crate::label::{Label, name, time_text};
use crate::sql_error::{Fault, SqlState};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat, Utc};
use decimal::{Decimal, MAX_DIGITS, MAX_SCALE};
use interval::Interval;
use number::{finite, whole};
use std::borrow::Cow;
use std::fmt::Write as _;

/// An error message shows this much of a value.
const SHOWN_CHARACTERS: usize = 40;

/// One value of a row, or a constant.
#[derive(Debug, Clone, PartialEq)]
pub enum Value<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    /// Finite, and not `-0.0`.
    Float(f64),
    /// An exact number with up to 38 digits. It keeps its scale, so `12.50` stays `12.50`.
    Decimal(Decimal),
    Text(Cow<'a, str>),
    /// An object or an array as canonical JSON: sorted keys, no spaces, and whole numbers without a fraction.
    /// It also carries an [oversized decimal](Value::oversized_decimal).
    Json(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    Date(NaiveDate),
    /// Times have microsecond precision.
    Time(NaiveTime),
    Timestamp(DateTime<Utc>),
    Interval(Interval),
}

impl<'a> Value<'a> {
    /// Converts a JSON number: an integer if it is whole, and NULL if it is not finite.
    #[inline]
    pub fn of_number(number: f64) -> Value<'a> {
        match whole(number) {
            Some(integer) => Value::Integer(integer),
            None if number.is_finite() => Value::Float(number),
            None => Value::Null,
        }
    }

    pub fn text(text: impl Into<Cow<'a, str>>) -> Value<'a> {
        Value::Text(text.into())
    }

    /// Builds an array from JSON-encoded elements.
    pub fn array<T: AsRef<str>>(elements: impl IntoIterator<Item = T>) -> Value<'a> {
        let mut text = String::from("[");
        for element in elements {
            if text.len() > 1 {
                text.push(',');
            }
            text.push_str(element.as_ref());
        }
        text.push(']');
        Value::Json(text.into())
    }

    /// Builds an object from fields with canonical JSON values. The result is canonical if the fields are sorted.
    pub fn object<'n>(fields: impl IntoIterator<Item = (&'n str, String)>) -> Value<'a> {
        let fields = fields.into_iter().map(|(name, value)| format!("{}:{value}", quoted(name)));
        Value::Json(format!("{{{}}}", fields.collect::<Vec<_>>().join(",")).into())
    }

    #[inline]
    pub fn kind(&self) -> Type {
        match self {
            Value::Null => Type::Null,
            Value::Boolean(_) => Type::Boolean,
            Value::Integer(_) => Type::Integer,
            Value::Float(_) => Type::Float,
            Value::Decimal(_) => Type::Decimal,
            Value::Text(_) => Type::Text,
            Value::Json(_) => Type::Json,
            Value::Bytes(_) => Type::Bytes,
            Value::Date(_) => Type::Date,
            Value::Time(_) => Type::Time,
            Value::Timestamp(_) => Type::Timestamp,
            Value::Interval(_) => Type::Interval,
        }
    }

    /// Borrows the value without copying its text.
    #[inline]
    pub fn borrowed(&self) -> Value<'_> {
        match self {
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            Value::Json(text) => Value::Json(Cow::Borrowed(text)),
            Value::Bytes(bytes) => Value::Bytes(Cow::Borrowed(bytes)),
            Value::Null => Value::Null,
            Value::Boolean(value) => Value::Boolean(*value),
            Value::Integer(value) => Value::Integer(*value),
            Value::Float(value) => Value::Float(*value),
            Value::Decimal(value) => Value::Decimal(*value),
            Value::Date(value) => Value::Date(*value),
            Value::Time(value) => Value::Time(*value),
            Value::Timestamp(value) => Value::Timestamp(*value),
            Value::Interval(value) => Value::Interval(*value),
        }
    }

    /// Converts the value into one that owns its text.
    #[inline]
    pub fn into_owned(self) -> Value<'static> {
        match self {
            Value::Text(text) => Value::Text(Cow::Owned(text.into_owned())),
            Value::Json(text) => Value::Json(Cow::Owned(text.into_owned())),
            Value::Bytes(bytes) => Value::Bytes(Cow::Owned(bytes.into_owned())),
            Value::Null => Value::Null,
            Value::Boolean(value) => Value::Boolean(value),
            Value::Integer(value) => Value::Integer(value),
            Value::Float(value) => Value::Float(value),
            Value::Decimal(value) => Value::Decimal(value),
            Value::Date(value) => Value::Date(value),
            Value::Time(value) => Value::Time(value),
            Value::Timestamp(value) => Value::Timestamp(value),
            Value::Interval(value) => Value::Interval(value),
        }
    }

    /// Bytes of its text.
    #[inline]
    pub fn text_bytes(&self) -> usize {
        match self {
            Value::Text(text) | Value::Json(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// The value as an integer, if it is a whole number of any numeric type.
    #[inline]
    pub fn as_integer(&self) -> Option<i64> {
        match self {
            Value::Integer(value) => Some(*value),
            Value::Float(value) => whole(*value),
            Value::Decimal(value) => value.to_whole()?.try_into().ok(),
            _ => None,
        }
    }

    /// The value as a float, if it is a number.
    #[inline]
    pub fn to_float(&self) -> Option<f64> {
        match self {
            Value::Integer(value) => Some(*value as f64),
            Value::Float(value) => Some(*value),
            Value::Decimal(value) => Some(number::to_float(*value)),
            _ => None,
        }
    }

    /// The value as a decimal, if it is a number that a DECIMAL can hold.
    #[inline]
    pub fn to_decimal(&self) -> Option<Decimal> {
        match self {
            Value::Integer(value) => Some(Decimal::from(*value)),
            Value::Float(value) => number::to_decimal(*value),
            Value::Decimal(value) => Some(*value),
            _ => None,
        }
    }

    /// Like [`Value::to_decimal`], but a FLOAT with more than 28 digits before or after the point stays a FLOAT in
    /// arithmetic.
    pub fn to_exact_operand(&self) -> Option<Decimal> {
        self.to_decimal().filter(|number| number.is_narrow() || !matches!(self, Value::Float(_)))
    }

    /// The digits of a labelled decimal that a DECIMAL cannot hold. SQL passes it on and compares it, but does not
    /// compute with it.
    pub fn oversized_decimal(&self) -> Option<&str> {
        let Value::Json(json) = self else { return None };
        let digits = json.strip_prefix("{\"")?.strip_prefix(name::DECIMAL)?.strip_prefix("\":\"")?;
        let digits = digits.strip_suffix("\"}")?;
        (Label::of_text(name::DECIMAL, digits).is_some() && Decimal::parse(digits).is_none())
            .then_some(digits)
    }

    /// Fails for an [oversized decimal](Value::oversized_decimal).
    pub fn check_digits(&self) -> Result<(), Fault> {
        let Some(digits) = self.oversized_decimal() else { return Ok(()) };
        let dots = if digits.len() > SHOWN_CHARACTERS { "…" } else { "" };
        Err(SqlState::OutOfRange.fault(format!(
            "{digits:.SHOWN_CHARACTERS$}{dots} has too many digits for a DECIMAL, which has {MAX_DIGITS} and ends at most \
             {MAX_SCALE} places after the point: cast it to FLOAT, or to DECIMAL to round its fraction"
        )))
    }

    /// Creates an INTEGER, or a DECIMAL if the number is too large for one.
    pub fn of_unsigned(number: u64) -> Value<'a> {
        i64::try_from(number).map_or_else(|_| Value::Decimal(number.into()), Value::Integer)
    }

    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    #[inline]
    pub fn is_number(&self) -> bool {
        matches!(self, Value::Integer(_) | Value::Float(_) | Value::Decimal(_))
    }

    /// Formats the value as `CAST(… AS STRING)` does. [`Value::of_label`] parses this format.
    pub fn to_text(&self) -> Cow<'_, str> {
        match self {
            Value::Null => "NULL".into(),
            Value::Boolean(true) => "TRUE".into(),
            Value::Boolean(false) => "FALSE".into(),
            Value::Integer(_) | Value::Float(_) => match (self.as_integer(), self) {
                (None, Value::Float(value)) => format!("{value:?}").into(),
                (integer, _) => integer.unwrap_or_default().to_string().into(),
            },
            Value::Decimal(value) => value.to_string().into(),
            Value::Text(text) => text.as_ref().into(),
            Value::Json(text) => self.oversized_decimal().unwrap_or(text).into(),
            Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
            Value::Date(date) => date.to_string().into(),
            Value::Time(time) => time.format("%H:%M:%S%.f").to_string().into(),
            Value::Timestamp(time) => time.to_rfc3339_opts(SecondsFormat::AutoSi, true).into(),
            Value::Interval(interval) => interval.to_string().into(),
        }
    }

    /// The JSON type label, for types that plain JSON lacks.
    pub fn label(&self) -> Option<&'static str> {
        Some(match self {
            Value::Integer(_) => name::INTEGER,
            Value::Float(_) => name::FLOAT,
            Value::Decimal(_) => name::DECIMAL,
            Value::Date(_) => name::DATE,
            Value::Time(_) => name::TIME,
            Value::Timestamp(_) => name::TIMESTAMP,
            Value::Interval(_) => name::INTERVAL,
            Value::Bytes(_) => name::BINARY,
            Value::Null | Value::Boolean(_) | Value::Text(_) | Value::Json(_) => return None,
        })
    }

    /// Decodes a labelled value of the form `{"label": "text"}`.
    ///
    /// Unlike [`Label::of_text`], it accepts the values that SQL can compute with, in any notation that SQL reads.
    /// Stored queries depend on this set.
    pub fn of_label(label: &str, text: &str) -> Option<Value<'static>> {
        match label {
            name::INTEGER => {
                text.parse().map(Value::Integer).or_else(|_| text.parse().map(Value::of_unsigned)).ok()
            }
            name::DECIMAL => Decimal::parse(text).map(Value::Decimal),
            name::FLOAT => text.parse().ok().and_then(finite).map(Value::Float),
            name::DATE => text.parse().ok().map(Value::Date),
            name::TIME => time_text::time(text).map(Value::Time),
            name::TIMESTAMP => time_text::timestamp(text).map(Value::Timestamp),
            name::INTERVAL => text.parse().ok().map(Value::Interval),
            _ => None,
        }
    }

    /// Writes canonical JSON. Integers and floats are plain, and other types that JSON lacks have a label.
    pub fn write_json(&self, out: &mut String) {
        // Writing to a `String` cannot fail.
        let _ = match self {
            Value::Null => out.write_str("null"),
            Value::Boolean(value) => write!(out, "{value}"),
            Value::Integer(_) | Value::Float(_) => out.write_str(&self.to_text()),
            Value::Json(text) => out.write_str(text),
            Value::Text(text) => return json::write_quoted(out, text),
            // An unsigned 64-bit id is read back as a DECIMAL without a label.
            Value::Decimal(value) if value.scale() == 0 && (1 << 63..1 << 64).contains(&value.mantissa()) => {
                write!(out, "{value}")
            }
            Value::Bytes(_) => {
                write!(out, r#"{{"$binary":{{"base64":"{}","subType":"00"}}}}"#, self.to_text())
            }
            Value::Decimal(_)
            | Value::Date(_)
            | Value::Time(_)
            | Value::Timestamp(_)
            | Value::Interval(_) => {
                write!(out, r#"{{"{}":"{}"}}"#, self.label().unwrap_or_default(), self.to_text())
            }
        };
    }

    pub fn to_json(&self) -> String {
        let mut text = String::new();
        self.write_json(&mut text);
        text
    }

    /// Parses canonical JSON.
    pub fn of_json(text: &'a str) -> Option<Value<'a>> {
        Some(match text.as_bytes().first()? {
            b'n' => Value::Null,
            b't' => Value::Boolean(true),
            b'f' => Value::Boolean(false),
            b'"' if text.contains('\\') => Value::Text(serde_json::from_str::<String>(text).ok()?.into()),
            b'"' => Value::text(text.get(1..text.len() - 1)?),
            b'{' if text.starts_with("{\"$") => of_labelled(text).unwrap_or(Value::Json(text.into())),
            b'{' | b'[' => Value::Json(text.into()),
            _ => match text.parse().map(Value::Integer).or_else(|_| text.parse().map(Value::of_unsigned)) {
                Ok(integer) => integer,
                Err(_) => Value::of_number(text.parse().ok()?),
            },
        })
    }

    /// Parses JSON that need not be canonical, and may have type labels.
    pub fn of_any_json(text: &str) -> Option<Value<'static>> {
        if let Some(scalar) = of_common_scalar(text) {
            return Some(scalar);
        }
        let mut canonical = String::with_capacity(text.len());
        write_canonical(&mut canonical, &serde_json::from_str(text).ok()?, 0)?;
        Value::of_json(&canonical).map(Value::into_owned)
    }

    /// The elements of an array, each as canonical JSON.
    pub fn elements(&self) -> Result<Vec<&str>, Fault> {
        match self {
            Value::Json(text) if text.starts_with('[') => Ok(json::elements(text).collect()),
            other => Err(other.type_error("an array")),
        }
    }

    /// The fields of an object in the order of their names, each with its value as canonical JSON.
    pub fn fields(&self) -> Result<impl Iterator<Item = (Cow<'_, str>, &str)>, Fault> {
        match self {
            Value::Json(text) if text.starts_with('{') => Ok(json::fields(text)),
            other => Err(other.type_error("an object")),
        }
    }

    /// The error message for a value that does not have the expected type.
    pub fn type_error(&self, expected: &str) -> Fault {
        self.input_error(SqlState::InvalidText, expected)
    }

    /// Like [`Value::type_error`], with the kind that the error has for a string.
    pub fn input_error(&self, of_text: SqlState, expected: &str) -> Fault {
        let state = (self.kind() == Type::Text).then_some(of_text);
        self.check_digits()
            .err()
            .unwrap_or_else(|| Fault::new(state, format!("{} is not {expected}", self.shown())))
    }

    /// The error for a comparison with a value of another type.
    pub fn incomparable(&self, other: Type) -> Fault {
        SqlState::UndefinedFunction
            .fault(format!("{}, and cannot be compared", self.type_error(other.name())))
    }

    /// The beginning of the value and its type, for a message.
    pub fn shown(&self) -> String {
        let text = self.to_text();
        let shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
        let dots = if shown.len() < text.len() { "…" } else { "" };
        format!("{shown}{dots} ({})", self.kind().name())
    }
}

impl Type {
    /// Parses a date, a time, a timestamp or an interval. A date or a time can also be part of a timestamp.
    pub fn read(self, text: &str) -> Result<Value<'static>, Fault> {
        let timestamp = || time_text::timestamp(text);
        match self {
            Type::Date => timestamp().map(|time| Value::Date(time.date_naive())),
            Type::Time => time_text::time(text)
                .or_else(|| timestamp().filter(|_| text.contains(':')).map(|time| time.time()))
                .map(Value::Time),
            Type::Timestamp => timestamp().map(Value::Timestamp),
            Type::Interval => Interval::parse(text).map(Value::Interval),
            _ => None,
        }
        .ok_or_else(|| match self {
            Type::Interval => Value::text(text)
                .input_error(SqlState::InvalidDatetime, "an INTERVAL such as '90 minutes' or 'PT1H30M'"),
            _ => Value::text(text)
                .input_error(SqlState::InvalidDatetime, &format!("a {} in ISO 8601", self.name())),
        })
    }
}

fn of_labelled(text: &str) -> Option<Value<'static>> {
    let mut fields = json::fields(text);
    let (label, value) = fields.next().filter(|_| fields.next().is_none())?;
    if label == name::BINARY {
        let fields = json::fields(value).map(|(name, text)| Some((name, json::unquoted(text)?)));
        let base64 = Label::binary_content(fields)?;
        return Some(Value::Bytes(BASE64_STANDARD.decode(base64.as_bytes()).ok()?.into()));
    }
    Value::of_label(&label, &json::unquoted(value)?)
}

/// Fast path of [`Value::of_any_json`] for the values that most parameters have.
fn of_common_scalar(json: &str) -> Option<Value<'static>> {
    fn unescaped(json: &str) -> Option<&str> {
        let text = json.strip_prefix('"')?.strip_suffix('"')?;
        text.bytes().all(|byte| byte >= b' ' && byte != b'"' && byte != b'\\').then_some(text)
    }
    match json.as_bytes() {
        [b'1'..=b'9', ..] => json.parse().ok().map(Value::Integer),
        [b'{', b'"', b'$', .., b'}'] => {
            let (label, text) = json[1..json.len() - 1].split_once(':')?;
            Value::of_label(unescaped(label)?, unescaped(text)?)
                .filter(|value| matches!(value, Value::Decimal(_) | Value::Date(_) | Value::Timestamp(_)))
        }
        _ => unescaped(json).map(|text| Value::text(text).into_owned()),
    }
}

/// Returns `None` if the JSON is nested deeper than a record can be.
fn write_canonical(out: &mut String, json: &serde_json::Value, depth: usize) -> Option<()> {
    use serde_json::Value as Json;
    let inner = || Some(depth + 1).filter(|depth| *depth < crate::structure::MAX_DEPTH);
    let start = out.len();
    match json {
        Json::Null => out.push_str("null"),
        Json::Bool(value) => Value::Boolean(*value).write_json(out),
        Json::Number(number) => Value::of_json(&number.to_string())?.write_json(out),
        Json::String(text) => json::write_quoted(out, text),
        Json::Array(elements) => {
            let depth = inner()?;
            out.push('[');
            for (index, element) in elements.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                write_canonical(out, element, depth)?;
            }
            out.push(']');
        }
        Json::Object(fields) => {
            let depth = inner()?;
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_by_key(|(name, _)| *name);
            out.push('{');
            for (index, (name, value)) in fields.into_iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                json::write_quoted(out, name);
                out.push(':');
                write_canonical(out, value, depth)?;
            }
            out.push('}');
            if let Some(value) =
                out[start..].starts_with("{\"$").then(|| of_labelled(&out[start..])).flatten()
            {
                out.truncate(start);
                value.write_json(out);
            }
        }
    }
    Some(())
}
