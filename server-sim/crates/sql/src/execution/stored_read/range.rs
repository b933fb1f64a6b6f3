//! Derives from a condition on `@time` and `@key` which records a scan can skip.

use crate::expressions::cast::Target;
use crate::expressions::functions;
use crate::expressions::{Comparison, Expression, Operation};
use crate::values::record::Column;
use crate::values::{Type, Value};
use chrono::DateTime;
use hstream_query::engine::ScanRange;
use std::collections::BTreeSet;
use std::ops::Range;

/// The append times that an analysis distinguishes: 1970 to 9999, in milliseconds. A range that ends there is
/// unbounded.
const ALL_TIMES: Range<i64> = 0..253_402_300_800_000;

/// A superset of the records that satisfy a condition.
#[derive(Debug, Clone)]
pub(super) struct Candidates {
    times: Range<i64>,
    /// `None` stands for all keys.
    keys: Option<BTreeSet<String>>,
}

impl Candidates {
    pub(super) const ALL: Candidates = Candidates { times: ALL_TIMES, keys: None };
    pub(super) const NONE: Candidates = Candidates { times: 0..0, keys: Some(BTreeSet::new()) };

    /// Analyses a condition whose constant parts, including `NOW()`, are folded.
    pub(super) fn of(condition: &Expression, columns: &[Column]) -> Candidates {
        Analysis { columns }.with_result(condition, true)
    }

    fn is_empty(&self) -> bool {
        self.times.is_empty() || self.keys.as_ref().is_some_and(BTreeSet::is_empty)
    }

    pub(super) fn or(self, other: Candidates) -> Candidates {
        if self.is_empty() || other.is_empty() {
            return if self.is_empty() { other } else { self };
        }
        let keys = self.keys.zip(other.keys).map(|(mut keys, others)| {
            keys.extend(others);
            keys
        });
        Candidates {
            times: self.times.start.min(other.times.start)..self.times.end.max(other.times.end),
            keys,
        }
    }

    fn and(self, other: Candidates) -> Candidates {
        let keys = match (self.keys, other.keys) {
            (Some(keys), Some(others)) => Some(&keys & &others),
            (keys, others) => keys.or(others),
        };
        Candidates {
            times: self.times.start.max(other.times.start)..self.times.end.min(other.times.end),
            keys,
        }
    }

    /// If no record can match, the range has no keys.
    pub(super) fn to_range(&self) -> ScanRange {
        let mut range = ScanRange::default();
        if self.is_empty() {
            range.keys = Some(Vec::new());
            return range;
        }
        let Range { start, end } = self.times;
        range.from_ms = (start > ALL_TIMES.start).then_some(start.unsigned_abs());
        range.to_ms = (end < ALL_TIMES.end).then_some((end - 1).unsigned_abs());
        range.keys = self.keys.as_ref().map(|keys| keys.iter().cloned().collect());
        range
    }
}

/// The candidates of conditions that must all have their result, or of which one must.
fn combine(needs_all: bool, parts: impl Iterator<Item = Candidates>) -> Candidates {
    match needs_all {
        true => parts.fold(Candidates::ALL, Candidates::and),
        false => parts.fold(Candidates::NONE, Candidates::or),
    }
}

struct Analysis<'a> {
    columns: &'a [Column],
}

impl Analysis<'_> {
    /// The records for which a condition can have this result, rather than the opposite, NULL or a failure.
    fn with_result(&self, condition: &Expression, result: bool) -> Candidates {
        let (operation, arguments) = match condition {
            Expression::Call { operation, arguments, .. } => (operation, arguments.as_slice()),
            Expression::Constant(Value::Null) => return Candidates::NONE,
            Expression::Constant(Value::Boolean(value)) if *value != result => return Candidates::NONE,
            Expression::Constant(_) | Expression::Column(_) => return Candidates::ALL,
        };
        let compare = |left, comparison, right| {
            self.comparison(left, if result { comparison } else { negated(comparison) }, right)
        };
        let is = |function| operation.function() == Some(function);
        match (operation, arguments) {
            (Operation::And | Operation::Or, parts) => {
                let needs_all = (*operation == Operation::And) == result;
                combine(needs_all, parts.iter().map(|part| self.with_result(part, result)))
            }
            (Operation::Not, [inner]) => self.with_result(inner, !result),
            (Operation::Compare(comparison), [left, right]) => compare(left, *comparison, right),
            (_, [value, low, high]) if is(&functions::BETWEEN) => {
                let bounds = [(Comparison::GreaterOrEqual, low), (Comparison::LessOrEqual, high)];
                combine(
                    result,
                    bounds.into_iter().map(|(comparison, bound)| compare(value, comparison, bound)),
                )
            }
            (_, [value, list @ ..]) if is(&functions::IN) => {
                combine(!result, list.iter().map(|element| compare(value, Comparison::Equal, element)))
            }
            (_, [value, Expression::Constant(array)]) if is(&functions::EQUALS_ANY) && result => {
                let Ok(elements) = array.elements() else { return Candidates::ALL };
                let equal = |element| self.with_constant(value, Comparison::Equal, &element);
                let elements = elements.into_iter().map(Value::of_json);
                combine(false, elements.map(|element| element.map_or(Candidates::ALL, equal)))
            }
            _ => Candidates::ALL,
        }
    }

    fn comparison(&self, left: &Expression, comparison: Comparison, right: &Expression) -> Candidates {
        match (left, right) {
            (_, Expression::Constant(value)) => self.with_constant(left, comparison, value),
            (Expression::Constant(value), _) => self.with_constant(right, mirrored(comparison), value),
            _ => Candidates::ALL,
        }
    }

    fn with_constant(
        &self,
        subject: &Expression,
        comparison: Comparison,
        constant: &Value<'_>,
    ) -> Candidates {
        match (comparison, constant) {
            (_, Value::Null) => Candidates::NONE,
            (Comparison::Equal, Value::Text(key)) if self.is_column(subject, &Column::Key) => {
                Candidates { keys: Some([key.to_string()].into()), ..Candidates::ALL }
            }
            _ => Candidates {
                times: self.times(subject, comparison, constant).unwrap_or(ALL_TIMES),
                keys: None,
            },
        }
    }

    /// The append times at which a comparison holds. Returns `None` if they are unknown, or if the comparison fails.
    ///
    /// It searches with the comparison that rows use, so that both convert the constant in the same way.
    fn times(
        &self,
        subject: &Expression,
        comparison: Comparison,
        constant: &Value<'_>,
    ) -> Option<Range<i64>> {
        let first_time = |is_reached: fn(std::cmp::Ordering) -> bool| {
            let Range { mut start, mut end } = ALL_TIMES;
            while start < end {
                let middle = start.midpoint(end);
                match is_reached(self.value_at(subject, middle)?.order(constant).ok()?) {
                    true => end = middle,
                    false => start = middle + 1,
                }
            }
            Some(start)
        };
        let equal = first_time(|order| order.is_ge())?;
        let greater = first_time(|order| order.is_gt())?;
        Some(match comparison {
            Comparison::Equal => equal..greater,
            Comparison::NotEqual => ALL_TIMES,
            Comparison::Less => ALL_TIMES.start..equal,
            Comparison::LessOrEqual => ALL_TIMES.start..greater,
            Comparison::Greater => greater..ALL_TIMES.end,
            Comparison::GreaterOrEqual => equal..ALL_TIMES.end,
        })
    }

    /// The value of `@time` or of its date, which never fall as time passes. Returns `None` for other expressions.
    fn value_at(&self, subject: &Expression, time_ms: i64) -> Option<Value<'static>> {
        match subject {
            Expression::Call { operation: Operation::Cast(target), arguments, .. }
                if [Type::Date, Type::Timestamp].map(Target::to).contains(target) =>
            {
                target.cast(&self.value_at(arguments.first()?, time_ms)?).ok()
            }
            _ if self.is_column(subject, &Column::Time) => {
                DateTime::from_timestamp_millis(time_ms).map(Value::Timestamp)
            }
            _ => None,
        }
    }

    fn is_column(&self, expression: &Expression, column: &Column) -> bool {
        matches!(expression, Expression::Column(index) if self.columns.get(*index) == Some(column))
    }
}

/// The comparison that holds where this one is FALSE.
fn negated(comparison: Comparison) -> Comparison {
    match comparison {
        Comparison::Equal => Comparison::NotEqual,
        Comparison::NotEqual => Comparison::Equal,
        Comparison::Less => Comparison::GreaterOrEqual,
        Comparison::LessOrEqual => Comparison::Greater,
        Comparison::Greater => Comparison::LessOrEqual,
        Comparison::GreaterOrEqual => Comparison::Less,
    }
}

/// The comparison for swapped operands.
fn mirrored(comparison: Comparison) -> Comparison {
    match comparison {
        Comparison::Equal | Comparison::NotEqual => comparison,
        Comparison::Less => Comparison::Greater,
        Comparison::LessOrEqual => Comparison::GreaterOrEqual,
        Comparison::Greater => Comparison::Less,
        Comparison::GreaterOrEqual => Comparison::LessOrEqual,
    }
}
