//! SQL values. Typing is dynamic: values have types, and columns do not.

use crate::interval::Interval;
use crate::number::{finite, whole};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat, SubsecRound as _, Utc};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// One value of a row, or a constant.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    /// Finite, and not `-0.0`.
    Float(f64),
    Text(Cow<'a, str>),
    /// An object or an array as canonical JSON: sorted keys, no spaces, and whole numbers without a fraction.
    Json(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    Date(NaiveDate),
    /// Times have microsecond precision.
    Time(NaiveTime),
    Timestamp(DateTime<Utc>),
    Interval(Interval),
}

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Type {
    Null,
    Boolean,
    Integer,
    Float,
    Text,
    /// Objects and arrays.
    Json,
    Bytes,
    Date,
    Time,
    Timestamp,
    Interval,
}

impl Type {
    /// Its name in SQL.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Type::Null => "NULL",
            Type::Boolean => "BOOLEAN",
            Type::Integer => "INTEGER",
            Type::Float => "FLOAT",
            Type::Text => "STRING",
            Type::Json => "JSONB",
            Type::Bytes => "BYTEA",
            Type::Date => "DATE",
            Type::Time => "TIME",
            Type::Timestamp => "TIMESTAMP",
            Type::Interval => "INTERVAL",
        }
    }
}

impl<'a> Value<'a> {
    /// Converts a JSON number: an integer if it is whole, and NULL if it is not finite.
    pub(crate) fn of_number(number: f64) -> Value<'a> {
        match whole(number) {
            Some(integer) => Value::Integer(integer),
            None if number.is_finite() => Value::Float(number),
            None => Value::Null,
        }
    }

    pub(crate) fn text(text: impl Into<Cow<'a, str>>) -> Value<'a> {
        Value::Text(text.into())
    }

    /// Builds an array from JSON-encoded elements.
    pub(crate) fn array<T: AsRef<str>>(elements: impl IntoIterator<Item = T>) -> Value<'a> {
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
    pub(crate) fn object<'n>(members: impl IntoIterator<Item = (&'n str, String)>) -> Value<'a> {
        let members = members.into_iter().map(|(name, value)| format!("{}:{value}", quoted(name)));
        Value::Json(format!("{{{}}}", members.collect::<Vec<_>>().join(",")).into())
    }

    pub(crate) fn kind(&self) -> Type {
        match self {
            Value::Null => Type::Null,
            Value::Boolean(_) => Type::Boolean,
            Value::Integer(_) => Type::Integer,
            Value::Float(_) => Type::Float,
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
    pub(crate) fn borrowed(&self) -> Value<'_> {
        match self {
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            Value::Json(text) => Value::Json(Cow::Borrowed(text)),
            Value::Bytes(bytes) => Value::Bytes(Cow::Borrowed(bytes)),
            Value::Null => Value::Null,
            Value::Boolean(value) => Value::Boolean(*value),
            Value::Integer(value) => Value::Integer(*value),
            Value::Float(value) => Value::Float(*value),
            Value::Date(value) => Value::Date(*value),
            Value::Time(value) => Value::Time(*value),
            Value::Timestamp(value) => Value::Timestamp(*value),
            Value::Interval(value) => Value::Interval(*value),
        }
    }

    /// Converts the value into one that owns its text.
    pub(crate) fn into_owned(self) -> Value<'static> {
        match self {
            Value::Text(text) => Value::Text(Cow::Owned(text.into_owned())),
            Value::Json(text) => Value::Json(Cow::Owned(text.into_owned())),
            Value::Bytes(bytes) => Value::Bytes(Cow::Owned(bytes.into_owned())),
            Value::Null => Value::Null,
            Value::Boolean(value) => Value::Boolean(value),
            Value::Integer(value) => Value::Integer(value),
            Value::Float(value) => Value::Float(value),
            Value::Date(value) => Value::Date(value),
            Value::Time(value) => Value::Time(value),
            Value::Timestamp(value) => Value::Timestamp(value),
            Value::Interval(value) => Value::Interval(value),
        }
    }

    /// Bytes of its text.
    pub(crate) fn text_bytes(&self) -> usize {
        match self {
            Value::Text(text) | Value::Json(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// The value as an integer, if it is a whole number of either numeric type.
    pub(crate) fn as_integer(&self) -> Option<i64> {
        match self {
            Value::Integer(value) => Some(*value),
            Value::Float(value) => whole(*value),
            _ => None,
        }
    }

    /// Formats the value as `CAST(… AS STRING)` does. [`Value::of_label`] parses this format.
    pub(crate) fn to_text(&self) -> Cow<'_, str> {
        match self {
            Value::Null => "NULL".into(),
            Value::Boolean(true) => "TRUE".into(),
            Value::Boolean(false) => "FALSE".into(),
            Value::Integer(_) | Value::Float(_) => match (self.as_integer(), self) {
                (None, Value::Float(value)) => format!("{value:?}").into(),
                (integer, _) => integer.unwrap_or_default().to_string().into(),
            },
            Value::Text(text) | Value::Json(text) => text.as_ref().into(),
            Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
            Value::Date(date) => date.to_string().into(),
            Value::Time(time) => time.format("%H:%M:%S%.f").to_string().into(),
            Value::Timestamp(time) => time.to_rfc3339_opts(SecondsFormat::AutoSi, true).into(),
            Value::Interval(interval) => interval.to_string().into(),
        }
    }

    /// The JSON type label, for types that plain JSON lacks.
    pub(crate) fn label(&self) -> Option<&'static str> {
        Some(match self {
            Value::Integer(_) => "$numberLong",
            Value::Float(_) => "$numberDouble",
            Value::Date(_) => "$date",
            Value::Time(_) => "$time",
            Value::Timestamp(_) => "$timestamp",
            Value::Interval(_) => "$interval",
            Value::Bytes(_) => "$binary",
            Value::Null | Value::Boolean(_) | Value::Text(_) | Value::Json(_) => return None,
        })
    }

    /// Decodes a labelled value of the form `{"label": "text"}`.
    pub(crate) fn of_label(label: &str, text: &str) -> Option<Value<'static>> {
        match label {
            "$numberLong" => text.parse().ok().map(Value::Integer),
            "$numberDouble" => text.parse().ok().and_then(finite).map(Value::Float),
            "$date" => date(text).map(Value::Date),
            "$time" => time(text).map(Value::Time),
            "$timestamp" => timestamp(text).map(Value::Timestamp),
            "$interval" => text.parse().ok().map(Value::Interval),
            _ => None,
        }
    }

    /// Writes canonical JSON. Numbers are plain, and non-JSON types have a label.
    pub(crate) fn write_json(&self, out: &mut String) {
        // Writing to a `String` cannot fail.
        let _ = match self {
            Value::Null => out.write_str("null"),
            Value::Boolean(value) => write!(out, "{value}"),
            Value::Integer(_) | Value::Float(_) => out.write_str(&self.to_text()),
            Value::Json(text) => out.write_str(text),
            Value::Text(text) => out.write_str(&quoted(text)),
            Value::Bytes(_) => {
                write!(out, r#"{{"$binary":{{"base64":"{}","subType":"00"}}}}"#, self.to_text())
            }
            Value::Date(_) | Value::Time(_) | Value::Timestamp(_) | Value::Interval(_) => {
                write!(out, r#"{{"{}":"{}"}}"#, self.label().unwrap_or_default(), self.to_text())
            }
        };
    }

    pub(crate) fn to_json(&self) -> String {
        let mut text = String::new();
        self.write_json(&mut text);
        text
    }

    /// Parses canonical JSON.
    pub(crate) fn of_json(text: &'a str) -> Option<Value<'a>> {
        Some(match text.as_bytes().first()? {
            b'n' => Value::Null,
            b't' => Value::Boolean(true),
            b'f' => Value::Boolean(false),
            b'"' if text.contains('\\') => Value::Text(serde_json::from_str::<String>(text).ok()?.into()),
            b'"' => Value::text(text.get(1..text.len() - 1)?),
            b'{' if text.starts_with("{\"$") => of_labelled(text).unwrap_or(Value::Json(text.into())),
            b'{' | b'[' => Value::Json(text.into()),
            _ => match text.parse() {
                Ok(integer) => Value::Integer(integer),
                Err(_) => Value::of_number(text.parse().ok()?),
            },
        })
    }

    /// The elements of an array, each as canonical JSON.
    pub(crate) fn elements(&'a self) -> Result<Vec<&'a str>, String> {
        #[derive(Deserialize)]
        struct Elements<'a>(#[serde(borrow)] Vec<&'a RawValue>);
        match self {
            Value::Json(text) if text.starts_with('[') => {
                let Elements(elements) = serde_json::from_str(text).map_err(|error| error.to_string())?;
                Ok(elements.into_iter().map(RawValue::get).collect())
            }
            other => Err(other.type_error("an array")),
        }
    }

    /// The fields of an object, each as canonical JSON.
    pub(crate) fn members(&'a self) -> Result<BTreeMap<Cow<'a, str>, &'a RawValue>, String> {
        match self {
            Value::Json(text) if text.starts_with('{') => {
                members(text).ok_or_else(|| self.type_error("an object"))
            }
            other => Err(other.type_error("an object")),
        }
    }

    /// The error message for a value that does not have the expected type.
    pub(crate) fn type_error(&self, expected: &str) -> String {
        let text = self.to_text();
        let shown: String = text.chars().take(40).collect();
        let dots = if shown.len() < text.len() { "…" } else { "" };
        format!("{shown}{dots} ({}) is not {expected}", self.kind().name())
    }

    /// Whether two non-NULL values are equal.
    pub(crate) fn is(&self, other: &Value<'_>) -> Result<bool, String> {
        match (self, other) {
            (Value::Json(left), Value::Json(right)) => Ok(left == right),
            _ => Ok(self.order(other)?.is_eq()),
        }
    }

    /// Compares two non-NULL values. A string that is compared with a date or time is parsed as one.
    pub(crate) fn order(&self, other: &Value<'_>) -> Result<Ordering, String> {
        let midnight = |date: &NaiveDate| date.and_time(NaiveTime::MIN).and_utc();
        Ok(match (self, other) {
            (Value::Boolean(left), Value::Boolean(right)) => left.cmp(right),
            (Value::Integer(left), Value::Integer(right)) => left.cmp(right),
            // Break a tie by comparing as integers, because large integers lose precision as floats.
            (Value::Integer(left), Value::Float(right)) => {
                (*left as f64).total_cmp(right).then_with(|| i128::from(*left).cmp(&(*right as i128)))
            }
            (Value::Float(_), Value::Integer(_)) => other.order(self)?.reverse(),
            (Value::Float(left), Value::Float(right)) => left.total_cmp(right),
            (Value::Text(left), Value::Text(right)) => left.cmp(right),
            (Value::Bytes(left), Value::Bytes(right)) => left.cmp(right),
            (Value::Date(left), Value::Date(right)) => left.cmp(right),
            (Value::Time(left), Value::Time(right)) => left.cmp(right),
            (Value::Timestamp(left), Value::Timestamp(right)) => left.cmp(right),
            (Value::Interval(left), Value::Interval(right)) => left.cmp(right),
            (Value::Date(left), Value::Timestamp(right)) => midnight(left).cmp(right),
            (Value::Timestamp(left), Value::Date(right)) => left.cmp(&midnight(right)),
            (Value::Text(text), temporal) if temporal.is_temporal() => {
                temporal.kind().read(text)?.order(temporal)?
            }
            (temporal, Value::Text(text)) if temporal.is_temporal() => {
                temporal.order(&temporal.kind().read(text)?)?
            }
            (left, right) => {
                return Err(format!("{}, and cannot be compared", left.type_error(right.kind().name())));
            }
        })
    }

    fn is_temporal(&self) -> bool {
        matches!(self, Value::Date(_) | Value::Time(_) | Value::Timestamp(_) | Value::Interval(_))
    }
}

impl Type {
    /// Parses a date, a time, a timestamp or an interval.
    pub(crate) fn read(self, text: &str) -> Result<Value<'static>, String> {
        match self {
            Type::Date => date(text).map(Value::Date),
            Type::Time => time(text).map(Value::Time),
            Type::Timestamp => timestamp(text).map(Value::Timestamp),
            Type::Interval => text.parse().ok().map(Value::Interval),
            _ => None,
        }
        .ok_or_else(|| Value::text(text).type_error(&format!("a {} in ISO 8601", self.name())))
    }
}

/// Encodes a string as JSON.
pub(crate) fn quoted(text: &str) -> String {
    // Serialising a string cannot fail.
    serde_json::to_string(text).unwrap_or_default()
}

fn members(text: &str) -> Option<BTreeMap<Cow<'_, str>, &RawValue>> {
    #[derive(Deserialize)]
    struct Members<'a>(#[serde(borrow)] BTreeMap<Name<'a>, &'a RawValue>);
    #[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
    struct Name<'a>(#[serde(borrow)] Cow<'a, str>);
    let Members(members) = serde_json::from_str(text).ok()?;
    Some(members.into_iter().map(|(Name(name), value)| (name, value)).collect())
}

fn of_labelled(text: &str) -> Option<Value<'static>> {
    let members = members(text)?;
    let (label, value) = members.first_key_value().filter(|_| members.len() == 1)?;
    if label == "$binary" {
        let inner = self::members(value.get())?;
        let base64: String = serde_json::from_str(inner.get("base64")?.get()).ok()?;
        return Some(Value::Bytes(BASE64_STANDARD.decode(base64).ok()?.into()));
    }
    Value::of_label(label, &serde_json::from_str::<String>(value.get()).ok()?)
}

fn date(text: &str) -> Option<NaiveDate> {
    text.parse().ok()
}

fn time(text: &str) -> Option<NaiveTime> {
    text.parse().ok().map(|time: NaiveTime| time.trunc_subsecs(6))
}

/// Parses a timestamp. The zone defaults to UTC and the time to midnight.
fn timestamp(text: &str) -> Option<DateTime<Utc>> {
    let zoned = || DateTime::parse_from_rfc3339(text).ok().map(|time| time.to_utc());
    let plain = |format| NaiveDateTime::parse_from_str(text, format).ok().map(|time| time.and_utc());
    let time = zoned()
        .or_else(|| plain("%Y-%m-%dT%H:%M:%S%.f"))
        .or_else(|| plain("%Y-%m-%d %H:%M:%S%.f"))
        .or_else(|| date(text).map(|date| date.and_time(NaiveTime::MIN).and_utc()))?;
    Some(time.trunc_subsecs(6))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_a_json_form_that_keeps_their_type() {
        for (json, kind) in [
            ("null", Type::Null),
            ("true", Type::Boolean),
            ("-9223372036854775808", Type::Integer),
            ("2.5", Type::Float),
            ("1e300", Type::Float),
            (r#""a\"b""#, Type::Text),
            (r#"{"a":[1,{"$date":"x"}]}"#, Type::Json),
            (r#"{"$date":"2023-01-02"}"#, Type::Date),
            (r#"{"$time":"12:13:14.500"}"#, Type::Time),
            (r#"{"$timestamp":"2023-01-02T12:13:14.000001Z"}"#, Type::Timestamp),
            (r#"{"$interval":"P1Y2DT3.5S"}"#, Type::Interval),
            (r#"{"$binary":{"base64":"/wA=","subType":"00"}}"#, Type::Bytes),
            (r#"{"$date":"tomorrow"}"#, Type::Json),
        ] {
            let value = Value::of_json(json).unwrap();
            assert_eq!(value.kind(), kind, "{json}");
            assert_eq!(value.to_json(), json);
        }
        assert_eq!(Value::of_json("7.0"), Some(Value::Integer(7)));
        assert_eq!(Value::Float(7.0).to_json(), "7");
    }

    #[test]
    fn timestamps_are_read_as_people_write_them() {
        let read = |text| timestamp(text).map(|time| Value::Timestamp(time).to_text().into_owned());
        assert_eq!(read("2023-01-02T12:13:14+08:00").as_deref(), Some("2023-01-02T04:13:14Z"));
        for text in ["2023-01-02T00:00:00Z", "2023-01-02T00:00:00", "2023-01-02 00:00:00", "2023-01-02"] {
            assert_eq!(read(text).as_deref(), Some("2023-01-02T00:00:00Z"), "{text}");
        }
        assert_eq!(read("yesterday"), None);
    }

    #[test]
    fn values_of_different_types_are_not_compared() {
        let seven = Value::Integer(7);
        assert_eq!(seven.order(&Value::Float(7.5)), Ok(Ordering::Less));
        assert_eq!(
            seven.is(&Value::text("7")).unwrap_err(),
            "7 (INTEGER) is not STRING, and cannot be compared"
        );
        let day = Value::of_json(r#"{"$date":"2023-01-02"}"#).unwrap();
        assert_eq!(day.order(&Value::text("2023-01-03")), Ok(Ordering::Less));
        assert_eq!(day.is(&Value::text("2023-01-02")), Ok(true));
    }
}
