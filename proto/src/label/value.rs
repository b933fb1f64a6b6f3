//! [`SqlValue`]: a value of a result row or a parameter, with its SQL type.

use super::encoded::{Fields, Malformed, Node};
use super::interval::Interval;
use super::name;
use super::parsed::{Label, non_finite, whole};
use super::plain::Scalar;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use chrono::{DateTime, NaiveDate, NaiveTime, SecondsFormat, Utc};
use serde_json::{Map, Value as Json, json};

/// The names and values of a row's fields, in column order.
pub type TypedRow = Vec<(String, SqlValue)>;

/// A value with its SQL type.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum SqlValue {
    /// `NULL`.
    Null,
    /// A `BOOLEAN`.
    Boolean(bool),
    /// An `INTEGER`. Unlabelled whole numbers up to 2^53 are integers, too.
    Integer(i64),
    /// A `FLOAT`.
    Float(f64),
    /// An exact `DECIMAL`, as digits without an exponent, such as `-12.50`.
    Decimal(String),
    /// A `STRING`. Also the text of a timestamp in a notation that only SQL reads.
    Text(String),
    /// A `DATE`.
    Date(NaiveDate),
    /// A `TIME` of day.
    Time(NaiveTime),
    /// A `TIMESTAMP`.
    Timestamp(DateTime<Utc>),
    /// An `INTERVAL`.
    Interval(Interval),
    /// A `BYTEA`.
    Bytes(Vec<u8>),
    /// An array.
    Array(Vec<SqlValue>),
    /// An object.
    Object(TypedRow),
}

/// Decodes an encoded `Struct` into typed values, in stored order.
///
/// # Errors
/// The bytes are not a `Struct`.
pub fn typed_row(encoded: &[u8]) -> Result<TypedRow, Malformed> {
    typed_fields(Fields::of(encoded))
}

fn typed_fields(fields: Fields<'_>) -> Result<TypedRow, Malformed> {
    let typed = |(name, value): (&str, _)| Ok((name.to_owned(), SqlValue::of_node(value)?));
    fields.map(|field| field.and_then(typed)).collect()
}

impl SqlValue {
    /// Returns the value of a type label, or `None` for any other object.
    pub fn from_label(object: &Map<String, Json>) -> Option<SqlValue> {
        Label::of_json(object).map(SqlValue::of_label)
    }

    /// Converts JSON that may contain type labels. An integer beyond the range of `i64` becomes a decimal.
    pub fn from_json(json: &Json) -> SqlValue {
        match json {
            Json::Null => SqlValue::Null,
            Json::Bool(truth) => SqlValue::Boolean(*truth),
            Json::Number(number) => match (number.as_i64(), number.as_f64()) {
                (Some(integer), _) => SqlValue::Integer(integer),
                (None, Some(float)) if number.is_f64() => SqlValue::Float(float),
                _ => SqlValue::Decimal(number.to_string()),
            },
            Json::String(text) => SqlValue::Text(text.clone()),
            Json::Array(values) => SqlValue::Array(values.iter().map(SqlValue::from_json).collect()),
            Json::Object(object) => SqlValue::from_label(object).unwrap_or_else(|| {
                let fields = object.iter().map(|(name, value)| (name.clone(), SqlValue::from_json(value)));
                SqlValue::Object(fields.collect())
            }),
        }
    }

    fn of_node(node: Node<'_>) -> Result<SqlValue, Malformed> {
        Ok(match node {
            Node::Null => SqlValue::Null,
            Node::Boolean(truth) => SqlValue::Boolean(truth),
            Node::Number(number) => whole(number).map_or(SqlValue::Float(number), SqlValue::Integer),
            Node::Text(text) => SqlValue::Text(text.to_owned()),
            Node::Array(elements) => SqlValue::Array(
                elements.map(|element| SqlValue::of_node(element?)).collect::<Result<_, _>>()?,
            ),
            Node::Object(fields) => match Label::of_encoded(fields) {
                Some(label) => SqlValue::of_label(label),
                None => SqlValue::Object(typed_fields(fields)?),
            },
        })
    }

    fn of_label(label: Label<'_>) -> SqlValue {
        let (value, text) = match label {
            Label::Integer(number) => return SqlValue::Integer(number),
            Label::Float(number, _) => return SqlValue::Float(number),
            Label::Decimal(text) => return SqlValue::Decimal(text.to_owned()),
            Label::Date(text) => (text.parse().ok().map(SqlValue::Date), text),
            Label::Time(text) => (text.parse().ok().map(SqlValue::Time), text),
            Label::Timestamp(text) => (text.parse().ok().map(SqlValue::Timestamp), text),
            Label::Interval(text) => (text.parse().ok().map(SqlValue::Interval), text),
            Label::Binary(text) => (BASE64_STANDARD.decode(text).ok().map(SqlValue::Bytes), text),
        };
        value.unwrap_or_else(|| SqlValue::Text(text.to_owned()))
    }

    /// Returns the value as plain JSON.
    pub fn to_plain(&self) -> Json {
        match self {
            SqlValue::Null => Json::Null,
            SqlValue::Boolean(truth) => Json::Bool(*truth),
            SqlValue::Integer(number) => (*number).into(),
            SqlValue::Float(number) => Scalar::of_float(*number).to_json(),
            SqlValue::Decimal(text) => Scalar::of_decimal(text).to_json(),
            SqlValue::Text(text) => text.as_str().into(),
            SqlValue::Date(date) => date.to_string().into(),
            SqlValue::Time(time) => time.to_string().into(),
            SqlValue::Timestamp(time) => time.to_rfc3339_opts(SecondsFormat::AutoSi, true).into(),
            SqlValue::Interval(interval) => interval.to_string().into(),
            SqlValue::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
            SqlValue::Array(values) => values.iter().map(SqlValue::to_plain).collect(),
            SqlValue::Object(fields) => fields.iter().map(|(name, value)| (name, value.to_plain())).collect(),
        }
    }

    /// Returns the value as JSON with type labels.
    pub fn to_labelled(&self) -> Json {
        match self {
            SqlValue::Null | SqlValue::Boolean(_) | SqlValue::Text(_) => self.to_plain(),
            SqlValue::Integer(number) => json!({name::INTEGER: number.to_string()}),
            SqlValue::Float(number) => {
                json!({name::FLOAT: non_finite(*number).map_or_else(|| format!("{number:?}"), str::to_owned)})
            }
            SqlValue::Decimal(text) => json!({name::DECIMAL: text}),
            SqlValue::Date(_) => json!({name::DATE: self.to_plain()}),
            SqlValue::Time(_) => json!({name::TIME: self.to_plain()}),
            SqlValue::Timestamp(_) => json!({name::TIMESTAMP: self.to_plain()}),
            SqlValue::Interval(_) => json!({name::INTERVAL: self.to_plain()}),
            SqlValue::Bytes(_) => json!({name::BINARY: {name::BASE64: self.to_plain(), name::SUBTYPE: "00"}}),
            SqlValue::Array(values) => values.iter().map(SqlValue::to_labelled).collect(),
            SqlValue::Object(fields) => {
                fields.iter().map(|(name, value)| (name, value.to_labelled())).collect()
            }
        }
    }

    /// Returns the name of the SQL type, such as `INTEGER`.
    pub fn type_name(&self) -> &'static str {
        match self {
            SqlValue::Null => "NULL",
            SqlValue::Boolean(_) => "BOOLEAN",
            SqlValue::Integer(_) => "INTEGER",
            SqlValue::Float(_) => "FLOAT",
            SqlValue::Decimal(_) => "DECIMAL",
            SqlValue::Text(_) => "STRING",
            SqlValue::Date(_) => "DATE",
            SqlValue::Time(_) => "TIME",
            SqlValue::Timestamp(_) => "TIMESTAMP",
            SqlValue::Interval(_) => "INTERVAL",
            SqlValue::Bytes(_) => "BYTEA",
            SqlValue::Array(_) => "ARRAY",
            SqlValue::Object(_) => "OBJECT",
        }
    }
}

macro_rules! conversions {
    ($($source:ty => $variant:ident),* $(,)?) => {$(
        impl From<$source> for SqlValue {
            fn from(value: $source) -> Self {
                SqlValue::$variant(value.into())
            }
        }
    )*};
}

conversions! {
    bool => Boolean,
    i32 => Integer,
    u32 => Integer,
    i64 => Integer,
    f64 => Float,
    &str => Text,
    String => Text,
    Vec<u8> => Bytes,
    NaiveDate => Date,
    NaiveTime => Time,
    DateTime<Utc> => Timestamp,
    Interval => Interval,
}

impl<T: Into<SqlValue>> From<Option<T>> for SqlValue {
    fn from(value: Option<T>) -> Self {
        value.map_or(SqlValue::Null, Into::into)
    }
}

impl From<Json> for SqlValue {
    fn from(json: Json) -> Self {
        SqlValue::from_json(&json)
    }
}
