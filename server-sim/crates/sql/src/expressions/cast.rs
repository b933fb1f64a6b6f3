//! `CAST(… AS …)`.

use super::function_entry::Outcome;
use crate::values::decimal::{Decimal, MAX_SCALE, Rounding};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::interval::{Interval, SECOND};
use crate::values::number::integer;
use crate::values::time::to_timestamp;
use crate::values::{Type, Value, quoted};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_datetime::has_short_year;
use std::borrow::Cow;

/// The target type of a cast: `to`, possibly nested in arrays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Target {
    pub(crate) to: Type,
    pub(crate) levels: u8,
    pub(crate) modifier: Modifier,
}

/// A refinement of the target type.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) enum Modifier {
    #[default]
    None,
    /// `DECIMAL(precision, scale)`
    Decimal { precision: u8, scale: u8 },
    /// `VARCHAR(length)`, which cuts longer strings.
    Length(u32),
    /// Rounds to the nearest integer instead of down.
    Round,
    /// Refuses the text of a date that begins with a short year.
    FullYear,
    /// PostgreSQL's cast to this type, which has more rules than the others express.
    Declared(Scalar),
}

/// Refuses a text such as `03-04-24`, whose date depends on the order of its fields.
pub(crate) fn check_year(value: &Value<'_>) -> Result<(), Fault> {
    if matches!(value, Value::Text(date) if has_short_year(date)) {
        let expected = "a DATE that begins with a four-digit year: use TO_DATE or TO_TIMESTAMP with a format";
        return Err(value.input_error(SqlState::InvalidDatetime, expected));
    }
    Ok(())
}

impl Target {
    pub(crate) const fn to(to: Type) -> Target {
        Target { to, levels: 0, modifier: Modifier::None }
    }

    /// Casts a non-NULL value to this type.
    pub(crate) fn cast<'a>(self, value: &Value<'a>) -> Outcome<'a> {
        let Some(levels) = self.levels.checked_sub(1) else { return self.scalar(value) };
        let element = Target { levels, ..self };
        let array = to_array(value)?;
        let cast = array.elements()?.into_iter().map(|json| match Value::of_json(json) {
            Some(Value::Null) => Ok("null".to_owned()),
            Some(value) => element.cast(&value).map(|value| value.to_json()),
            None => Err(value.type_error("an array")),
        });
        Ok(Value::array(cast.collect::<Result<Vec<_>, _>>()?))
    }

    fn scalar<'a>(self, value: &Value<'a>) -> Outcome<'a> {
        if let Modifier::Declared(scalar) = self.modifier {
            return declared(scalar, value);
        }
        if self.modifier == Modifier::FullYear {
            check_year(value)?;
        }
        let to = self.to;
        let refused = || value.type_error(&format!("what a cast to {} takes", to.name()));
        let rounds = self.modifier == Modifier::Round;
        Ok(match (to, value) {
            (Type::Decimal | Type::Float | Type::Text, Value::Json(_))
                if value.oversized_decimal().is_some() =>
            {
                self.scalar(&Value::text(value.to_text().into_owned()))?
            }
            (Type::Decimal, _) => self.decimal(value).ok_or_else(refused)??,
            (Type::Text, _) => self.text(value),
            (to, value) if value.kind() == to => value.clone(),
            (Type::Integer, Value::Float(number)) => {
                Value::Integer(integer(if rounds { number.round_ties_even() } else { number.floor() })?)
            }
            (Type::Integer, Value::Decimal(number)) => {
                let rounding = if rounds { Rounding::HalfAway } else { Rounding::Floor };
                let whole = Value::Decimal(number.round(0, rounding)).as_integer();
                Value::Integer(whole.ok_or_else(|| {
                    SqlState::OutOfRange.fault(format!("{number} is too large for an INTEGER"))
                })?)
            }
            (Type::Integer, Value::Boolean(value)) => Value::Integer((*value).into()),
            (Type::Integer, Value::Date(_) | Value::Timestamp(_)) => {
                Value::Integer(to_timestamp(value)?.timestamp_millis())
            }
            (Type::Integer | Type::Float, Value::Text(text)) => {
                self.scalar(&parsed(text).ok_or_else(refused)?)?
            }
            (Type::Float, Value::Boolean(value)) => Value::Float(f64::from(u8::from(*value))),
            (Type::Float, _) => Value::Float(value.to_float().ok_or_else(refused)?),
            (Type::Boolean, Value::Text(text)) => match text.trim().to_ascii_uppercase().as_str() {
                "TRUE" | "T" | "YES" | "Y" | "ON" => Value::Boolean(true),
                "FALSE" | "F" | "NO" | "N" | "OFF" => Value::Boolean(false),
                number => self.scalar(&parsed(number).ok_or_else(refused)?)?,
            },
            (Type::Boolean, _) => Value::Boolean(value.to_float().ok_or_else(refused)? != 0.0),
            (Type::Date | Type::Time | Type::Timestamp | Type::Interval, Value::Text(text)) => {
                to.read(text)?
            }
            (Type::Date, _) => Value::Date(to_timestamp(value).map_err(|_| refused())?.date_naive()),
            (Type::Time, _) => Value::Time(to_timestamp(value).map_err(|_| refused())?.time()),
            (Type::Timestamp, _) => Value::Timestamp(to_timestamp(value).map_err(|_| refused())?),
            (Type::Interval, _) => {
                let micros = integer((value.to_float().ok_or_else(refused)? * SECOND as f64).round())?;
                Value::Interval(Interval { micros, ..Interval::default() })
            }
            (Type::Bytes, Value::Text(text)) => Value::Bytes(text.as_bytes().to_vec().into()),
            (Type::Json, Value::Text(text)) => {
                Value::of_any_json(text).ok_or_else(|| value.type_error("JSON"))?
            }
            (Type::Json, _) => value.clone(),
            _ => return Err(refused()),
        })
    }

    fn text<'a>(self, value: &Value<'a>) -> Value<'a> {
        let mut text = match value {
            Value::Text(text) | Value::Json(text) => text.clone(),
            other => Cow::Owned(other.to_text().into_owned()),
        };
        if let Modifier::Length(length) = self.modifier
            && let Some((end, _)) = text.char_indices().nth(length as usize)
        {
            text = text[..end].to_owned().into();
        }
        Value::Text(text)
    }

    /// Returns `None` if the value is not a number.
    fn decimal<'a>(self, value: &Value<'_>) -> Option<Outcome<'a>> {
        let scale = match self.modifier {
            Modifier::Decimal { scale, .. } => scale.into(),
            _ => MAX_SCALE,
        };
        let number = match value {
            Value::Boolean(value) => Some(i64::from(*value).into()),
            Value::Text(text) => match Decimal::parse_rounded(text.trim(), scale) {
                Some(number) => Some(number),
                None => parsed(text).map(|_| None)?,
            },
            _ => {
                let float = value.to_float()?;
                value.to_decimal().or_else(|| Decimal::parse_rounded(&format!("{float:e}"), scale))
            }
        };
        let (number, name) = match self.modifier {
            Modifier::Decimal { precision, scale } => {
                (number.and_then(|number| number.fitted(precision, scale)), Some((precision, scale)))
            }
            _ => (number, None),
        };
        Some(number.map(Value::Decimal).ok_or_else(|| {
            let digits = name.map(|(precision, scale)| format!("({precision}, {scale})")).unwrap_or_default();
            SqlState::OutOfRange.fault(&*value.type_error(&format!("small enough for a DECIMAL{digits}")))
        }))
    }
}

/// See [`Modifier::Declared`].
fn declared<'a>(to: Scalar, value: &Value<'a>) -> Outcome<'a> {
    let cast = |modifier, value: &Value<'a>| Target { modifier, ..Target::to(to.kind()) }.scalar(value);
    let value = match (to, value) {
        (Scalar::SmallInt | Scalar::Integer, _) => cast(Modifier::Round, value)?,
        (Scalar::Char(length), _) => cast(Modifier::Length(length), value)?,
        // A float has 15 reliable digits.
        (Scalar::Numeric, Value::Float(number)) => {
            cast(Modifier::None, &Value::Float(format!("{number:.14e}").parse().unwrap_or(*number)))?
        }
        (Scalar::Bytes, Value::Text(text)) if text.starts_with("\\x") => value.clone(),
        (Scalar::Uuid, _) => value.clone(),
        _ => cast(Modifier::None, value)?,
    };
    ColumnType::from(to).convert(value)
}

/// Parses a number from a string.
fn parsed(text: &str) -> Option<Value<'static>> {
    match text.trim().parse() {
        Ok(integer) => Some(Value::Integer(integer)),
        Err(_) => text.trim().parse().ok().map(Value::of_number).filter(|value| !value.is_null()),
    }
}

/// Reads a string as a JSON array, or as a flat array literal such as `{a,b}`. Other values stay as they are.
pub(crate) fn to_array<'v>(value: &'v Value<'_>) -> Outcome<'v> {
    let Value::Text(text) = value else { return Ok(value.borrowed()) };
    let literal = text.trim().strip_prefix('{').and_then(|text| text.strip_suffix('}'));
    let array = match literal {
        Some(list) if list.contains(['{', '"']) => Value::of_any_json(&format!("[{list}]")),
        Some(list) => Some(Value::array(list.split_terminator(',').map(str::trim).map(|element| {
            if element.eq_ignore_ascii_case("NULL") { "null".to_owned() } else { quoted(element) }
        }))),
        None => Value::of_any_json(text),
    };
    array.ok_or_else(|| value.type_error("an array"))
}
