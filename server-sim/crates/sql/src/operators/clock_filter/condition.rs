//! A condition on `NOW()`, and the search for the next time at which its value can change for a row.
//!
//! A condition changes only when one of its comparisons does, or when a calendar field of `NOW()` does. Times are in
//! microseconds.

use super::trend::{Setbacks, Trend, period_of};
use crate::expressions::{Expression, Operation};
use crate::values::Value;
use crate::values::interval::DAY;
use crate::values::time::to_timestamp;
use chrono::DateTime;
use hstreamdb_proto::sql_error::Fault;
use std::cmp::Ordering;

/// A comparison that does not change for this long counts as final.
const HORIZON: i64 = 200 * 365 * DAY;

/// Whether an expression can have different values for the same row.
pub(crate) fn is_volatile(expression: &Expression) -> bool {
    expression.uses_now() || is_random(expression)
}

pub(crate) fn is_random(expression: &Expression) -> bool {
    matches!(expression, Expression::Call { operation, arguments, .. }
        if operation.function().is_some_and(|function| function.is_volatile) || arguments.iter().any(is_random))
}

/// Whether a condition depends on `NOW()` in a way that lets rows enter and leave on time.
pub(crate) fn can_follow_clock(condition: &Expression) -> bool {
    condition.uses_now() && ClockCondition::new(condition, 0).is_some()
}

/// Its expressions read `NOW()` from the column after those of the row.
#[derive(Debug)]
pub(super) struct ClockCondition {
    condition: Expression,
    crossings: Vec<Crossing>,
    /// The shortest period of the calendar fields that no crossing covers.
    period: Option<i64>,
    now_column: usize,
}

/// Two compared values whose difference moves one way.
#[derive(Debug)]
struct Crossing {
    operands: [Expression; 2],
    setbacks: Option<Setbacks>,
}

impl ClockCondition {
    /// Returns `None` if the times of the changes cannot be found.
    pub(super) fn new(condition: &Expression, columns: usize) -> Option<ClockCondition> {
        let crossings = Vec::new();
        let period = None;
        let mut found = ClockCondition {
            condition: with_column(condition, columns),
            crossings,
            period,
            now_column: columns,
        };
        (!is_random(condition) && found.collect(condition)).then_some(found)
    }

    /// Notes the causes of an expression's changes. Returns `false` if it can change at any time.
    fn collect(&mut self, expression: &Expression) -> bool {
        let (Expression::Call { operation, arguments, .. }, true) = (expression, expression.uses_now())
        else {
            return true;
        };
        let name = operation.function().map(|function| function.name);
        let is_comparison = matches!(operation, Operation::Compare(_))
            || matches!(name, Some("BETWEEN" | "BETWEEN SYMMETRIC" | "IN" | "IS DISTINCT FROM"));
        if let (true, [value, others @ ..]) = (is_comparison, &arguments[..]) {
            let mut moving = others.iter().filter(|other| value.uses_now() || other.uses_now());
            return moving.all(|other| match Trend::between(value, other) {
                Some(Trend { setbacks, .. }) => {
                    let operands = [value, other].map(|operand| with_column(operand, self.now_column));
                    self.crossings.push(Crossing { operands, setbacks });
                    true
                }
                None => self.collect(value) && self.collect(other),
            });
        }
        if let Some(period) = period_of(expression) {
            self.period = Some(self.period.map_or(period, |known| known.min(period)));
            return true;
        }
        *operation != Operation::Now && arguments.iter().all(|argument| self.collect(argument))
    }

    /// Tests a row, which has a last value for `NOW()`.
    ///
    /// # Errors
    /// The condition fails.
    pub(super) fn holds(&self, row: &mut [Value<'_>], now: i64) -> Result<bool, Fault> {
        set_time(row, now);
        self.condition.holds(row)
    }

    /// Returns a later time before which the condition keeps its value, or `None` if it always does.
    pub(super) fn next_change(&self, row: &mut [Value<'_>], now: i64) -> Option<i64> {
        let crossings = self.crossings.iter().filter_map(|crossing| crossing.next_change(row, now));
        crossings.chain(self.period.map(|period| next_multiple(now, period))).min()
    }
}

impl Crossing {
    /// Returns `None` if an operand is NULL, or fails.
    fn order(&self, row: &mut [Value<'_>], time: i64) -> Option<Ordering> {
        set_time(row, time);
        let [left, right] = self.values(row)?;
        left.order(&right).ok()
    }

    fn values<'a>(&'a self, row: &'a [Value<'_>]) -> Option<[Value<'a>; 2]> {
        let [left, right] = self
            .operands
            .each_ref()
            .map(|operand| operand.evaluate(row).ok().filter(|value| !value.is_null()));
        Some([left?, right?])
    }

    fn next_change(&self, row: &mut [Value<'_>], now: i64) -> Option<i64> {
        let current = self.order(row, now);
        let Some(Setbacks { period, reach }) = self.setbacks else {
            return self.search(row, current, now, now + HORIZON);
        };
        let setback = next_multiple(now, period);
        if let Some(change) = self.search(row, current, now, setback - 1) {
            return Some(change);
        }
        // Far from the crossing, no setback changes the order.
        match reach.filter(|reach| self.order(row, now - reach) == current) {
            Some(reach) => Some(setback.max(self.search(row, current, now, now + HORIZON)? - reach)),
            None => Some(setback),
        }
    }

    /// Finds the first time up to `end` at which the order differs from `current`, the order at `start`.
    fn search(&self, row: &mut [Value<'_>], current: Option<Ordering>, start: i64, end: i64) -> Option<i64> {
        if self.order(row, end) == current {
            return None;
        }
        set_time(row, start);
        // Most operands approach each other at the speed of the clock, and these two probes then end the search.
        let guess = self.distance(row).map(|distance| start.saturating_add(distance.max(1)));
        let mut probes = guess.into_iter().flat_map(|guess| [guess, guess - 1]);
        let mut same = start;
        let mut changed = end;
        while changed - same > 1 {
            let probe =
                probes.find(|probe| (same + 1..changed).contains(probe)).unwrap_or(same.midpoint(changed));
            *(if self.order(row, probe) == current { &mut same } else { &mut changed }) = probe;
        }
        Some(changed)
    }

    /// The time between operands that are times or intervals.
    fn distance(&self, row: &[Value<'_>]) -> Option<i64> {
        let [left, right] = self.values(row)?.map(|value| match value {
            Value::Interval(length) => i64::try_from(length.length_micros()).ok(),
            other => to_timestamp(&other).ok().map(|time| time.timestamp_micros()),
        });
        left?.checked_sub(right?)?.checked_abs()
    }
}

fn next_multiple(time: i64, period: i64) -> i64 {
    (time.div_euclid(period) + 1) * period
}

fn set_time(row: &mut [Value<'_>], time: i64) {
    if let Some(now) = row.last_mut() {
        *now = DateTime::from_timestamp_micros(time).map_or(Value::Null, Value::Timestamp);
    }
}

/// Replaces `NOW()` with a column.
fn with_column(expression: &Expression, column: usize) -> Expression {
    fn replace(expression: &mut Expression, column: usize) {
        match expression {
            Expression::Call { operation: Operation::Now, .. } => *expression = Expression::Column(column),
            Expression::Call { arguments, .. } => {
                arguments.iter_mut().for_each(|argument| replace(argument, column))
            }
            _ => {}
        }
    }
    let mut replaced = expression.clone();
    replace(&mut replaced, column);
    replaced.folded()
}
