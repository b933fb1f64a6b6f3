//! Arithmetic on numbers, times and intervals.

use super::function_entry::Outcome;
use crate::values::decimal::{Decimal, DecimalArithmetic as _};
use crate::values::interval::{DAY, Interval};
use crate::values::number::finite;
use crate::values::time::{self, OUT_OF_RANGE, to_plausible_timestamp};
use crate::values::{Type, Value, json, quoted};
use chrono::TimeDelta;
use hstreamdb_proto::sql_error::{Fault, SqlState};

pub(crate) fn decimal_overflow() -> Fault {
    SqlState::OutOfRange.fault("the result has more than the 38 digits of a DECIMAL before the point")
}
const INTERVAL_TOO_LONG: &str = "the interval is too long";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

/// The declared type of an integer result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Width {
    /// 32 bits
    Integer,
    /// 64 bits
    BigInt,
    /// 64 bits if both values turn out to be integers, as those of undeclared fields can.
    Undeclared,
}

impl Arithmetic {
    pub(crate) fn symbol(self) -> &'static str {
        match self {
            Arithmetic::Add => "+",
            Arithmetic::Subtract => "-",
            Arithmetic::Multiply => "*",
            Arithmetic::Divide => "/",
            Arithmetic::Remainder => "%",
        }
    }

    /// Applies the operator to non-NULL values.
    ///
    /// Whole numbers are exact within 64 bits regardless of their type, because one source may send both `7` and `7.5`.
    /// So `7 / 2` is 3.5, and a sum that overflows an INTEGER is a FLOAT.
    #[inline]
    pub(crate) fn apply<'a>(self, left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
        if matches!(left, Value::Decimal(_)) || matches!(right, Value::Decimal(_)) {
            if let Some(result) = self.of_decimals(left, right) {
                return result;
            }
        } else if let (Some(left), Some(right)) = (left.as_integer(), right.as_integer())
            && let Some(result) = self.of_integers(left, right)
        {
            return Ok(Value::Integer(result));
        }
        match (left.to_float(), right.to_float()) {
            (Some(left), Some(right)) => Ok(Value::Float(self.of_floats(left, right)?)),
            _ => self.of_times(left, right),
        }
    }

    /// Applies the operator to declared integers. As in PostgreSQL, a quotient is truncated, and an overflow is an
    /// error.
    #[inline]
    pub(crate) fn apply_to_integers<'a>(
        self,
        width: Width,
        left: &Value<'_>,
        right: &Value<'_>,
    ) -> Outcome<'a> {
        if width == Width::Undeclared && !matches!((left, right), (Value::Integer(_), Value::Integer(_))) {
            return match self.apply(left, right)? {
                Value::Integer(whole) if left.is_number() => Ok(Value::Float(whole as f64)),
                other => Ok(other),
            };
        }
        let integer = |value: &Value<'_>| value.as_integer().ok_or_else(|| value.type_error("a BIGINT"));
        let (left, right) = (integer(left)?, integer(right)?);
        let result = match self {
            Arithmetic::Divide | Arithmetic::Remainder if right == 0 => {
                return Err(SqlState::DivisionByZero.fault("division by zero"));
            }
            Arithmetic::Divide => left.checked_div(right),
            Arithmetic::Remainder => Some(left.wrapping_rem(right)),
            _ => self.of_integers(left, right),
        };
        let (name, wider) = match (result, width) {
            (Some(result), Width::BigInt | Width::Undeclared) => return Ok(Value::Integer(result)),
            (Some(result), Width::Integer) if i32::try_from(result).is_ok() => {
                return Ok(Value::Integer(result));
            }
            (_, Width::Integer) => ("INTEGER", "BIGINT"),
            (_, Width::BigInt | Width::Undeclared) => ("BIGINT", "DECIMAL"),
        };
        Err(SqlState::OutOfRange.fault(format!(
            "{left} {} {right} is out of range for {name}: cast an operand to {wider}",
            self.symbol()
        )))
    }

    /// Applies the operator to declared decimals. As in PostgreSQL, the scale of an operand also counts if it is zero.
    #[inline]
    pub(crate) fn apply_to_decimals<'a>(self, left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
        let scale_of =
            |value: &Value<'_>| if let Value::Decimal(number) = value { number.scale() } else { 0 };
        let scale = match self {
            Arithmetic::Divide => 0,
            Arithmetic::Multiply => scale_of(left) + scale_of(right),
            _ => scale_of(left).max(scale_of(right)),
        };
        Ok(match self.apply(left, right)? {
            Value::Decimal(result) if result.scale() < scale => Value::Decimal(result.padded(scale)),
            result => result,
        })
    }

    /// Like [`apply`](Self::apply), but a FLOAT operand also makes a whole result a FLOAT.
    #[inline]
    pub(crate) fn apply_to_floats<'a>(self, left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
        let has_float = matches!(left, Value::Float(_)) || matches!(right, Value::Float(_));
        Ok(match self.apply(left, right)? {
            Value::Integer(whole) if has_float => Value::Float(whole as f64),
            result => result,
        })
    }

    /// Returns `None` if an operand is not exact.
    #[inline(never)]
    fn of_decimals<'a>(self, left: &Value<'_>, right: &Value<'_>) -> Option<Outcome<'a>> {
        let (left, right) = (left.to_exact_operand()?, right.to_exact_operand()?);
        let operation = match self {
            Arithmetic::Add => Decimal::checked_add,
            Arithmetic::Subtract => Decimal::checked_sub,
            Arithmetic::Multiply => Decimal::checked_mul,
            Arithmetic::Divide => Decimal::checked_div,
            Arithmetic::Remainder => Decimal::checked_rem,
        };
        let why = || {
            if right.is_zero() {
                SqlState::DivisionByZero.fault("division by zero")
            } else {
                decimal_overflow()
            }
        };
        Some(operation(left, right).map(Value::Decimal).ok_or_else(why))
    }

    /// Returns `None` if the result is not an INTEGER.
    fn of_integers(self, left: i64, right: i64) -> Option<i64> {
        match self {
            Arithmetic::Add => left.checked_add(right),
            Arithmetic::Subtract => left.checked_sub(right),
            Arithmetic::Multiply => left.checked_mul(right),
            Arithmetic::Divide => None,
            Arithmetic::Remainder => left.checked_rem(right),
        }
    }

    fn of_floats(self, left: f64, right: f64) -> Result<f64, Fault> {
        let result = match self {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            Arithmetic::Divide | Arithmetic::Remainder if right == 0.0 => {
                return Err(SqlState::DivisionByZero.fault("division by zero"));
            }
            Arithmetic::Divide => left / right,
            Arithmetic::Remainder => left % right,
        };
        finite(result).ok_or_else(|| SqlState::OutOfRange.fault("the result is too large"))
    }

    fn of_times<'a>(self, left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
        use Arithmetic::{Add, Divide, Multiply, Subtract};
        left.check_digits().and(right.check_digits())?;
        let interval = |result: Option<Interval>| Ok(Value::Interval(result.ok_or(INTERVAL_TOO_LONG)?));
        let is_instant =
            |value: &Value<'_>| matches!(value, Value::Date(_) | Value::Timestamp(_)) || value.is_number();
        match (self, left, right, right.to_float()) {
            (Subtract, Value::Json(json), Value::Text(key), _) => Ok(without(json, key)),
            (Add | Subtract, Value::Text(_), _, _) | (Add | Subtract, _, Value::Text(_), _) => {
                self.of_texts(left, right)
            }
            (Subtract, _, Value::Interval(right), _) => Add.of_times(left, &interval(right.negative())?),
            (Add, Value::Interval(left), Value::Interval(right), _) => interval(left.plus(*right)),
            (Add, Value::Time(time), Value::Interval(right), _) => {
                Ok(Value::Time(*time + TimeDelta::microseconds(right.micros % DAY)))
            }
            (Add, _, Value::Interval(right), _) if is_instant(left) => {
                Ok(Value::Timestamp(time::add(to_plausible_timestamp(left)?, *right).ok_or(OUT_OF_RANGE)?))
            }
            (Add | Subtract, Value::Date(date), _, Some(_)) => {
                let days = right.as_integer().ok_or_else(|| right.type_error("a whole number of days"))?;
                let days = TimeDelta::try_days(days).map(|days| if self == Add { days } else { -days });
                Ok(Value::Date(days.and_then(|days| date.checked_add_signed(days)).ok_or(OUT_OF_RANGE)?))
            }
            (Add, Value::Date(date), Value::Time(time), _) => {
                Ok(Value::Timestamp(date.and_time(*time).and_utc()))
            }
            (Add, Value::Interval(_), Value::Time(_), _) | (Add, Value::Time(_), Value::Date(_), _) => {
                self.of_times(right, left)
            }
            (Add, Value::Interval(_), _, _) if is_instant(right) => self.of_times(right, left),
            (Add, _, Value::Date(_), _) | (Multiply, _, Value::Interval(_), _) if left.is_number() => {
                self.of_times(right, left)
            }
            (Subtract, Value::Date(left), Value::Date(right), _) => {
                Ok(Value::Integer((*left - *right).num_days()))
            }
            (Subtract, Value::Time(left), Value::Time(right), _) => interval(
                (*left - *right).num_microseconds().and_then(|micros| Interval::of_difference(micros.into())),
            ),
            (Subtract, _, _, _) if is_instant(left) && is_instant(right) => {
                let (end, start) = (to_plausible_timestamp(left)?, to_plausible_timestamp(right)?);
                interval(Interval::of_difference(time::micros_between(start, end)))
            }
            (Multiply, Value::Interval(left), _, Some(factor)) => interval(left.times(factor)),
            (Divide, Value::Interval(_), _, Some(0.0)) => {
                Err(SqlState::DivisionByZero.fault("division by zero"))
            }
            (Divide, Value::Interval(left), _, Some(divisor)) => interval(left.scaled(|part| part / divisor)),
            (Divide, Value::Interval(left), Value::Interval(right), _) => {
                Ok(Value::Float(self.of_floats(left.length_micros() as f64, right.length_micros() as f64)?))
            }
            _ => Err(not_a_number(left, right)),
        }
    }

    /// Reads a string as the kind of time that suits the other operand.
    fn of_texts<'a>(self, left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
        let read = |value: &Value<'_>, other: &Value<'_>| {
            let Value::Text(text) = value else { return Ok(value.clone().into_owned()) };
            let timestamp = || Type::Timestamp.read(text);
            let or_else = |error, kind: Type| kind.read(text).map_err(|_| error);
            match other {
                Value::Date(_) if !text.contains(':') => {
                    Type::Date.read(text).or_else(|error| or_else(error, Type::Interval))
                }
                Value::Date(_) | Value::Timestamp(_) => {
                    timestamp().or_else(|error| or_else(error, Type::Interval))
                }
                Value::Interval(_) => timestamp()
                    .or_else(|error| or_else(error, Type::Time))
                    .or_else(|error| or_else(error, Type::Interval)),
                Value::Time(_) if self == Arithmetic::Add => Type::Interval.read(text),
                Value::Time(_) => Type::Time.read(text).or_else(|error| or_else(error, Type::Interval)),
                Value::Text(_) if self == Arithmetic::Subtract && text.parse::<f64>().is_err() => {
                    timestamp().map_err(|_| value.type_error("a number"))
                }
                _ => Err(not_a_number(left, right)),
            }
        };
        self.of_times(&read(left, right)?, &read(right, left)?)
    }
}

/// Removes a field from an object, or a string from an array.
fn without<'a>(json: &str, key: &str) -> Value<'a> {
    if json.starts_with('[') {
        let key = quoted(key);
        return Value::array(json::elements(json).filter(|element| *element != key));
    }
    let fields: Vec<_> = json::fields(json).filter(|(name, _)| name != key).collect();
    Value::object(fields.iter().map(|(name, value)| (name.as_ref(), (*value).to_owned())))
}

fn not_a_number(left: &Value<'_>, right: &Value<'_>) -> Fault {
    if left.is_number() { right.type_error("a number") } else { left.type_error("a number") }
}
