//! `CAST(… AS …)`.

use super::function::Outcome;
use crate::interval::{Interval, SECOND};
use crate::number::integer;
use crate::value::{Type, Value};
use chrono::NaiveTime;

/// The target type of a cast: `to`, possibly nested in arrays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Target {
    pub(crate) to: Type,
    pub(crate) levels: u8,
}

/// The types that a cast can name.
pub(crate) const TYPES: [(&str, Type); 11] = [
    ("INTEGER", Type::Integer),
    ("FLOAT", Type::Float),
    ("NUMERIC", Type::Float),
    ("BOOLEAN", Type::Boolean),
    ("BYTEA", Type::Bytes),
    ("STRING", Type::Text),
    ("DATE", Type::Date),
    ("TIME", Type::Time),
    ("TIMESTAMP", Type::Timestamp),
    ("INTERVAL", Type::Interval),
    ("JSONB", Type::Json),
];

impl Target {
    /// Casts a non-NULL value to this type.
    pub(crate) fn cast<'a>(self, value: &Value<'a>) -> Outcome<'a> {
        let Some(levels) = self.levels.checked_sub(1) else { return cast(value, self.to) };
        let element = Target { levels, ..self };
        let cast = value.elements()?.into_iter().map(|json| match Value::of_json(json) {
            Some(Value::Null) => Ok("null".to_owned()),
            Some(value) => element.cast(&value).map(|value| value.to_json()),
            None => Err(value.type_error("an array")),
        });
        Ok(Value::array(cast.collect::<Result<Vec<_>, _>>()?))
    }
}

fn cast<'a>(value: &Value<'a>, to: Type) -> Outcome<'a> {
    let refused = || value.type_error(&format!("what a cast to {} takes", to.name()));
    Ok(match (to, value) {
        (to, value) if value.kind() == to => value.clone(),
        (Type::Text, value) => Value::text(value.to_text().into_owned()),
        (Type::Integer, Value::Float(number)) => Value::Integer(integer(number.floor())?),
        (Type::Integer, Value::Boolean(value)) => Value::Integer((*value).into()),
        (Type::Integer, Value::Text(text)) => match parsed(text) {
            Some(Value::Float(number)) => Value::Integer(integer(number.floor())?),
            number => number.ok_or_else(refused)?,
        },
        (Type::Float, Value::Integer(number)) => Value::Float(*number as f64),
        (Type::Float, Value::Boolean(value)) => Value::Float(f64::from(u8::from(*value))),
        (Type::Float, Value::Text(text)) => return cast(&parsed(text).ok_or_else(refused)?, to),
        (Type::Boolean, Value::Integer(number)) => Value::Boolean(*number != 0),
        (Type::Boolean, Value::Float(number)) => Value::Boolean(*number != 0.0),
        (Type::Boolean, Value::Text(text)) => match text.to_ascii_uppercase().as_str() {
            "TRUE" | "T" => Value::Boolean(true),
            "FALSE" | "F" => Value::Boolean(false),
            number => return cast(&parsed(number).ok_or_else(refused)?, to),
        },
        (Type::Date, Value::Timestamp(time)) => Value::Date(time.date_naive()),
        (Type::Time, Value::Timestamp(time)) => Value::Time(time.time()),
        (Type::Timestamp, Value::Date(date)) => Value::Timestamp(date.and_time(NaiveTime::MIN).and_utc()),
        (Type::Interval, Value::Integer(_) | Value::Float(_)) => {
            let micros = integer((super::number(value)? * SECOND as f64).round())?;
            Value::Interval(Interval { micros, ..Interval::default() })
        }
        (Type::Date | Type::Time | Type::Timestamp | Type::Interval, Value::Text(text)) => to.read(text)?,
        (Type::Bytes, Value::Text(text)) => Value::Bytes(text.as_bytes().to_vec().into()),
        (Type::Json, Value::Text(text)) => json(text).ok_or_else(|| value.type_error("JSON"))?,
        _ => return Err(refused()),
    })
}

/// Parses a number from a string.
fn parsed(text: &str) -> Option<Value<'static>> {
    match text.parse() {
        Ok(integer) => Some(Value::Integer(integer)),
        Err(_) => text.parse().ok().map(Value::of_number).filter(|value| *value != Value::Null),
    }
}

/// Parses JSON text, which need not be canonical.
fn json(text: &str) -> Option<Value<'static>> {
    let mut member = Vec::new();
    let object = format!(r#"{{"":{text}}}"#);
    crate::struct_codec::write_object_of_text(&mut member, object.as_bytes()).ok()?;
    let mut members = crate::struct_codec::members(&member);
    // Reject input such as `1, "b": 2`, which would parse as two fields.
    let (_, value) = members.next()??;
    if members.next().is_some() { None } else { crate::struct_codec::read(value).map(Value::into_owned) }
}
