//! Equality and order of values.

use super::decimal::digits_order;
use super::{Type, Value, midnight, plausible_millis};
use crate::sql_error::Fault;
use std::cmp::Ordering;

impl Value<'_> {
    /// Whether two non-NULL values are equal.
    #[inline]
    pub fn is(&self, other: &Value<'_>) -> Result<bool, Fault> {
        match (self, other) {
            (Value::Json(left), Value::Json(right)) if left == right => Ok(true),
            (Value::Json(_), Value::Json(_)) => Ok(self.oversized_order(other).is_some_and(Ordering::is_eq)),
            _ => Ok(self.order(other)?.is_eq()),
        }
    }

    /// Compares two non-NULL values. A string or a number that is compared with a time is converted to one.
    #[inline]
    pub fn order(&self, other: &Value<'_>) -> Result<Ordering, Fault> {
        match self.plain_order(other) {
            Some(order) => Ok(order),
            None => self.check_digits().and(other.check_digits()).and_then(|()| self.converted_order(other)),
        }
    }

    /// Orders all values: booleans, numbers, times, intervals, strings, bytes, JSON, and NULL last.
    pub fn total_order(&self, other: &Value<'_>) -> Ordering {
        let rank = |value: &Value<'_>| match value.kind() {
            Type::Boolean => 0,
            Type::Integer | Type::Float | Type::Decimal => 1,
            Type::Date | Type::Timestamp => 2,
            Type::Time => 3,
            Type::Interval => 4,
            Type::Text => 5,
            Type::Bytes => 6,
            Type::Json if value.oversized_decimal().is_some() => 1,
            Type::Json => 7,
            Type::Null => 8,
        };
        let by_rank =
            |tie| rank(self).cmp(&rank(other)).then_with(|| self.oversized_order(other).unwrap_or(tie));
        match (self, other) {
            (Value::Interval(left), Value::Interval(right)) => left.cmp(right),
            (Value::Json(left), Value::Json(right)) => match (self.elements(), other.elements()) {
                (Ok(left), Ok(right)) => array_order(&left, &right),
                _ => by_rank(left.cmp(right)),
            },
            _ => self.plain_order(other).unwrap_or_else(|| by_rank(Ordering::Equal)),
        }
    }

    /// Compares two numbers by their digits. That also works for an [oversized decimal](Value::oversized_decimal).
    #[cold]
    fn oversized_order(&self, other: &Value<'_>) -> Option<Ordering> {
        let digits = |value: &Value<'_>| match value {
            Value::Float(number) if number.fract() == 0.0 => Some(format!("{number:.0}")),
            Value::Float(number) => Some(number.to_string()),
            Value::Integer(_) | Value::Decimal(_) => Some(value.to_text().into_owned()),
            _ => value.oversized_decimal().map(str::to_owned),
        };
        Some(digits_order(&digits(self)?, &digits(other)?))
    }

    /// Compares values that need no conversion.
    #[inline]
    fn plain_order(&self, other: &Value<'_>) -> Option<Ordering> {
        Some(match (self, other) {
            (Value::Boolean(left), Value::Boolean(right)) => left.cmp(right),
            (Value::Integer(left), Value::Integer(right)) => left.cmp(right),
            (Value::Integer(left), Value::Float(right)) => mixed_order(*left, *right),
            (Value::Float(left), Value::Integer(right)) => mixed_order(*right, *left).reverse(),
            (Value::Float(left), Value::Float(right)) => left.total_cmp(right),
            (Value::Text(left), Value::Text(right)) => left.cmp(right),
            (Value::Bytes(left), Value::Bytes(right)) => left.cmp(right),
            (Value::Date(left), Value::Date(right)) => left.cmp(right),
            (Value::Time(left), Value::Time(right)) => left.cmp(right),
            (Value::Timestamp(left), Value::Timestamp(right)) => left.cmp(right),
            (Value::Interval(left), Value::Interval(right)) => {
                left.length_micros().cmp(&right.length_micros())
            }
            (Value::Date(left), Value::Timestamp(right)) => midnight(*left).cmp(right),
            (Value::Timestamp(left), Value::Date(right)) => left.cmp(&midnight(*right)),
            (Value::Decimal(_), _) | (_, Value::Decimal(_)) => return self.decimal_order(other),
            _ => return None,
        })
    }

    fn decimal_order(&self, other: &Value<'_>) -> Option<Ordering> {
        match (self.to_decimal(), other.to_decimal()) {
            (Some(left), Some(right)) => Some(left.cmp(&right)),
            _ => self.to_float()?.partial_cmp(&other.to_float()?),
        }
    }

    fn converted_order(&self, other: &Value<'_>) -> Result<Ordering, Fault> {
        let order = match (self.converted(other.kind()), other.converted(self.kind())) {
            (Some(left), _) => left?.plain_order(other),
            (_, Some(right)) => self.plain_order(&right?),
            _ => None,
        };
        order.ok_or_else(|| self.incomparable(other.kind()))
    }

    /// Converts the value for a comparison with a value of another type.
    fn converted(&self, other: Type) -> Option<Result<Value<'static>, Fault>> {
        Some(match (self, other) {
            (Value::Text(text), Type::Time | Type::Timestamp | Type::Interval) => other.read(text),
            (Value::Text(text), Type::Date) => Type::Timestamp.read(text).or_else(|_| other.read(text)),
            (_, Type::Date | Type::Timestamp) => plausible_millis(self.to_float()?).map(Value::Timestamp),
            _ => return None,
        })
    }
}

#[inline]
fn mixed_order(left: i64, right: f64) -> Ordering {
    // Break a tie by comparing as integers, because large integers lose precision as floats.
    (left as f64).total_cmp(&right).then_with(|| i128::from(left).cmp(&(right as i128)))
}

/// Compares arrays element by element.
fn array_order(left: &[&str], right: &[&str]) -> Ordering {
    let value = |json| Value::of_json(json).unwrap_or(Value::Null);
    let mut orders = left.iter().zip(right).map(|(left, right)| value(*left).total_order(&value(*right)));
    orders.find(|order| order.is_ne()).unwrap_or_else(|| left.len().cmp(&right.len()))
}
