//! `GENERATE_SERIES` in `FROM`. It is planned as an `UNNEST` whose array only describes the values.

use crate::expressions::functions::Function;
use crate::expressions::{Arithmetic, Expression};
use crate::values::interval::Interval;
use crate::values::time::{self, Zone};
use crate::values::{Type, Types, Value, json, midnight};
use chrono::DateTime;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::cmp::Ordering;

/// Maximum number of values in one series.
const MAX_VALUES: u64 = 10_000_000;
/// The same for days in a time zone. Such a series is computed again from its start whenever it is resumed.
const MAX_ZONED_VALUES: u64 = 200_000;

/// Checks the arguments of a series, and returns them as an array for [`Series::of_array`]. A session adds its zone.
pub(crate) static BOUNDS: Function = Function::new("GENERATE_SERIES", &[Types::ANY; 4], Types::ANY, |of| {
    let series = Series::new(&of[0], &of[1], of.get(2), of.get(3))?;
    Ok(Value::array([series.first, series.last, series.step].iter().chain(of.get(3)).map(Value::to_json)))
})
.optional(2);

/// Whether the array of an `UNNEST` is a series.
pub(crate) fn is_series(array: &Expression) -> bool {
    matches!(array, Expression::Call { operation, .. }
        if operation.function().is_some_and(|function| std::ptr::eq(function, &BOUNDS)))
}

/// Integers, decimals or timestamps at a fixed distance.
#[derive(Debug)]
pub(crate) struct Series {
    first: Value<'static>,
    last: Value<'static>,
    step: Value<'static>,
    /// How a value beyond the end compares with `last`.
    beyond: Ordering,
    /// The zone of the months and the days of the step, if it has any.
    zone: Option<Zone>,
}

impl Series {
    fn new(
        first: &Value<'_>,
        last: &Value<'_>,
        step: Option<&Value<'_>>,
        zone: Option<&Value<'_>>,
    ) -> Result<Series, Fault> {
        let (first, last, step) = match (first, last, step.unwrap_or(&Value::Integer(1))) {
            (_, _, Value::Text(text)) => {
                return Series::new(first, last, Some(&Type::Interval.read(text)?), zone);
            }
            (_, _, step @ Value::Interval(_)) => (instant(first)?, instant(last)?, step.clone().into_owned()),
            (Value::Integer(first), Value::Integer(last), Value::Integer(step)) => {
                (Value::Integer(*first), Value::Integer(*last), Value::Integer(*step))
            }
            (Value::Date(_) | Value::Timestamp(_), ..) => {
                return Err("a series of times needs a step such as INTERVAL '1 day'".into());
            }
            (_, _, step) => (decimal(first)?, decimal(last)?, decimal(step)?),
        };
        let beyond = match &step {
            Value::Interval(step) => {
                let rest = Interval { months: 0, ..*step }.length_micros();
                if i128::from(step.months).signum() * rest.signum() < 0 {
                    return Err("the months and the rest of the step have different signs".into());
                }
                step.length_micros().cmp(&0)
            }
            number => number.order(&Value::Integer(0))?,
        };
        let has_days = matches!(step, Value::Interval(step) if (step.months, step.days) != (0, 0));
        let zone = zone.filter(|_| has_days).map(|name| time::zone(&name.to_text())).transpose()?;
        let series = Series { first, last, step, beyond, zone };
        let max = if zone.is_some() { MAX_ZONED_VALUES } else { MAX_VALUES };
        if beyond.is_eq() {
            Err("the step is 0".into())
        } else if !series.has_months() && series.nth(max).is_some_and(|value| series.covers(&value)) {
            Err(format!("a series has at most {max} values: use a larger step").into())
        } else {
            Ok(series)
        }
    }

    /// Reads a result of [`BOUNDS`].
    pub(crate) fn of_array(array: &str) -> Option<Series> {
        let mut values = json::elements(array).filter_map(Value::of_json);
        Series::new(&values.next()?, &values.next()?, Some(&values.next()?), values.next().as_ref()).ok()
    }

    /// The values, without the first `skipped`.
    pub(crate) fn values(&self, skipped: u64) -> impl Iterator<Item = Value<'static>> {
        // As in PostgreSQL, months are added one step at a time: January 31 is followed by February 28 and March 28.
        let (start, passed) =
            if self.has_months() || self.zone.is_some() { (0, skipped) } else { (skipped, 0) };
        let next = |value: &Value<'static>| match (value, &self.step, &self.zone) {
            // A change of the clocks can cancel a step.
            (Value::Timestamp(time), Value::Interval(step), Some(zone)) => time::add_in(*time, *step, *zone)
                .filter(|next| next.cmp(time) == self.beyond)
                .map(Value::Timestamp),
            _ => Arithmetic::Add.apply(value, &self.step).ok(),
        };
        let values = std::iter::successors(self.nth(start), next).take_while(|value| self.covers(value));
        values.skip(passed as usize)
    }

    fn has_months(&self) -> bool {
        matches!(self.step, Value::Interval(step) if step.months != 0)
    }

    fn covers(&self, value: &Value<'_>) -> bool {
        value.order(&self.last).is_ok_and(|order| order != self.beyond)
    }

    /// The value after `steps` steps of a fixed length. `None` if its type cannot hold it.
    fn nth(&self, steps: u64) -> Option<Value<'static>> {
        let after = |first: i64, step: i128| i64::try_from(i128::from(first) + step * i128::from(steps)).ok();
        match (&self.first, &self.step) {
            (first, _) if steps == 0 => Some(first.clone()),
            (Value::Integer(first), Value::Integer(step)) => {
                after(*first, (*step).into()).map(Value::Integer)
            }
            (Value::Timestamp(first), Value::Interval(step)) => {
                DateTime::from_timestamp_micros(after(first.timestamp_micros(), step.length_micros())?)
                    .map(Value::Timestamp)
            }
            (first, step) => {
                let distance = Arithmetic::Multiply.apply(step, &Value::of_unsigned(steps)).ok()?;
                Arithmetic::Add.apply(first, &distance).ok()
            }
        }
    }
}

fn decimal(value: &Value<'_>) -> Result<Value<'static>, Fault> {
    value.to_decimal().map(Value::Decimal).ok_or_else(|| value.type_error("a number"))
}

fn instant(value: &Value<'_>) -> Result<Value<'static>, Fault> {
    match value {
        Value::Timestamp(time) => Ok(Value::Timestamp(*time)),
        Value::Date(date) => Ok(Value::Timestamp(midnight(*date))),
        Value::Text(text) => Type::Timestamp.read(text),
        other => Err(other.input_error(SqlState::InvalidDatetime, "a DATE or a TIMESTAMP")),
    }
}
