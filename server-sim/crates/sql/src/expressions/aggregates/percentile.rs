//! Exact percentiles: `MEDIAN`, `PERCENTILE_CONT` and `PERCENTILE_DISC`.

use super::accumulator::{Accumulator, LeftOut, argument};
use super::ranking::{compare, displaces, ranked};
use super::sorted_list::SortedList;
use crate::expressions::functions::number;
use crate::values::Value;
use crate::values::interval::{Interval, SECOND};
use chrono::{DateTime, NaiveTime};

/// The fractions, from 0 to 1, at which an aggregate reports percentiles.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Fractions {
    One(f64),
    /// The result is an array.
    Several(Vec<f64>),
}

impl Fractions {
    pub(super) fn map<'v>(&self, percentile: impl Fn(f64) -> Value<'v>) -> Value<'v> {
        match self {
            Fractions::One(fraction) => percentile(*fraction),
            Fractions::Several(all) => {
                Value::array(all.iter().map(|fraction| percentile(*fraction).to_json()))
            }
        }
    }
}

/// The rank, from 0, of the first value at or above a fraction of `count` values.
pub(super) fn discrete_rank(fraction: f64, count: u64) -> u64 {
    // The product can exceed a whole number by a rounding error: 0.07 * 100 is 7.000000000000001.
    let position = fraction * count as f64 * (1.0 - 2.0 * f64::EPSILON);
    (position.ceil() as u64).saturating_sub(1)
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Percentile {
    pub(super) fractions: Fractions,
    /// Whether the result is interpolated between two values.
    pub(super) is_continuous: bool,
    pub(super) is_descending: bool,
}

#[derive(Debug, Default)]
pub(super) struct SortedValues {
    values: SortedList<Value<'static>>,
    text_bytes: usize,
}

impl Accumulator for Percentile {
    type State = SortedValues;

    fn add(&self, state: &mut SortedValues, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let value = ranked(argument(row))?;
        if self.is_continuous && micros(&value).is_none() {
            number(&value)?;
        }
        let displaced = displaces(&value, state.values.get(0))?;
        if displaced.is_some() {
            *state = SortedValues::default();
        }
        state.text_bytes += value.text_bytes();
        state.values.insert(value.into_owned(), |left, right| compare(left, right).is_lt());
        displaced.map_or(Ok(()), Err)
    }

    fn value<'s>(&self, SortedValues { values, .. }: &'s SortedValues) -> Value<'s> {
        let Some(last) = values.len().checked_sub(1) else { return Value::Null };
        let at = |rank: usize| values.get(if self.is_descending { last.saturating_sub(rank) } else { rank });
        self.fractions.map(|fraction| {
            let value = if self.is_continuous {
                let position = fraction * last as f64;
                let bounds = at(position as usize).zip(at(position.ceil() as usize));
                bounds.and_then(|(from, to)| interpolate(from, to, position.fract()))
            } else {
                at(discrete_rank(fraction, values.len() as u64) as usize).map(Value::borrowed)
            };
            value.unwrap_or(Value::Null)
        })
    }

    fn held_bytes(state: &SortedValues) -> usize {
        state.values.held_bytes() + state.text_bytes
    }
}

/// The length of an interval, or the time of a date or a timestamp.
fn micros(value: &Value<'_>) -> Option<i128> {
    match value {
        Value::Interval(interval) => Some(interval.length_micros()),
        Value::Timestamp(time) => Some(time.timestamp_micros().into()),
        Value::Date(date) => Some(date.and_time(NaiveTime::MIN).and_utc().timestamp_micros().into()),
        _ => None,
    }
}

fn interpolate(from: &Value<'_>, to: &Value<'_>, weight: f64) -> Option<Value<'static>> {
    let Some((start, end)) = micros(from).zip(micros(to)) else {
        let (from, to) = (number(from).ok()?, number(to).ok()?);
        // The difference of two large numbers with opposite signs can overflow.
        let offset = if (to - from).is_finite() { (to - from) * weight } else { to * weight - from * weight };
        return Some(Value::Float(from + offset));
    };
    let offset = ((end - start) as f64 * weight).round() as i128;
    let Value::Interval(from) = from else {
        return DateTime::from_timestamp_micros((start + offset).try_into().ok()?).map(Value::Timestamp);
    };
    Some(Value::Interval(match i64::try_from(offset + i128::from(from.micros)) {
        Ok(micros) => Interval { micros, ..*from },
        Err(_) => {
            let length = start + offset;
            let day = i128::from(86_400 * SECOND);
            Interval { months: 0, days: (length / day).try_into().ok()?, micros: (length % day) as i64 }
        }
    }))
}
