//! The comparison of values for aggregates that rank them, such as `MAX` and `MEDIAN`.
//!
//! If a group has values of types that cannot be compared, the aggregate keeps the type with the highest precedence.
//! The result then does not depend on the order of rows, and a stray string cannot take over a numeric column.

use super::accumulator::{LeftOut, check_size};
use crate::values::Value;
use hstreamdb_proto::sql_error::Fault;
use std::cmp::Ordering;

/// Checks that a value is ordered and small enough to store, and turns a whole FLOAT into an INTEGER.
pub(super) fn ranked<'v>(value: &'v Value<'_>) -> Result<Value<'v>, Fault> {
    check_size(value)?;
    match value {
        Value::Json(_) => Err(value.type_error("a value with an order")),
        _ => Ok(normalised(value)),
    }
}

/// Turns a whole FLOAT into an INTEGER.
pub(super) fn normalised<'v>(value: &'v Value<'_>) -> Value<'v> {
    match value {
        Value::Float(number) => Value::of_number(*number),
        _ => value.borrowed(),
    }
}

pub(super) fn precedence(value: &Value<'_>) -> u8 {
    match value {
        Value::Integer(_) | Value::Float(_) | Value::Decimal(_) => 7,
        Value::Date(_) | Value::Timestamp(_) => 6,
        Value::Time(_) => 5,
        Value::Interval(_) => 4,
        Value::Text(_) => 3,
        Value::Boolean(_) => 2,
        Value::Bytes(_) => 1,
        Value::Json(_) | Value::Null => 0,
    }
}

/// Checks a new value against one that the state holds. Returns the error to report if the new value displaces all held
/// values.
///
/// # Errors
/// The type of the held values has precedence.
pub(super) fn displaces(value: &Value<'_>, held: Option<&Value<'_>>) -> Result<Option<LeftOut>, LeftOut> {
    let Some(held) = held.filter(|held| !matches!(held, Value::Null)) else { return Ok(None) };
    let mismatch = |loser: &Value<'_>, winner: &Value<'_>| loser.incomparable(winner.kind());
    match precedence(value).cmp(&precedence(held)) {
        Ordering::Equal => Ok(None),
        Ordering::Less => Err(LeftOut::Row(mismatch(value, held))),
        Ordering::Greater => {
            Ok(Some(LeftOut::Earlier(format!("the earlier value {}", mismatch(held, value)).into())))
        }
    }
}

/// Compares two values. Equal values of different forms, such as 2 and 2.00, have a fixed order.
pub(super) fn compare(left: &Value<'_>, right: &Value<'_>) -> Ordering {
    let form = |value: &Value<'_>| match value {
        Value::Decimal(number) => 1 + number.scale(),
        Value::Timestamp(_) => 1,
        _ => 0,
    };
    left.total_order(right).then_with(|| form(left).cmp(&form(right)))
}
