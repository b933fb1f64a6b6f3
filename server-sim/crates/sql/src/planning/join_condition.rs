//! Finds the hash keys and the time interval in the condition of a join.

use super::edge::Edge;
use super::implied::equated;
use crate::expressions::functions;
use crate::expressions::{Arithmetic, Comparison, Expression, Operation};
use crate::logical::select::WINDOW;
use crate::values::Value;
use crate::values::record::Column;
use std::ops::Range;

/// The time bounds of a join.
#[derive(Debug)]
pub(super) struct Interval {
    /// The event time of the left and the right side. `None` is the time of the row itself.
    pub(super) times: [Option<Expression>; 2],
    /// The bounds of the right time minus the left time, in milliseconds.
    pub(super) bounds: (i64, i64),
}

/// The two inputs of a join.
pub(super) struct Sides<'a> {
    pub(super) edges: [&'a Edge; 2],
    pub(super) columns: &'a [Column],
    /// For each column of a table: that table, and the column there.
    pub(super) owners: &'a [Option<(usize, Column)>],
    /// The tables on the left and on the right.
    pub(super) tables: &'a [Range<usize>; 2],
}

/// One comparison of a time of each side: right - left is at least, or at most, `micros`.
struct Limit<'e> {
    times: [&'e Expression; 2],
    is_lower: bool,
    micros: i128,
    has_interval: bool,
}

impl Sides<'_> {
    /// Returns 0 or 1 if an expression reads only the left or only the right side.
    fn side(&self, expression: &Expression) -> Option<usize> {
        let side = |column: usize| {
            let (table, _) = self.owners[column].as_ref()?;
            self.tables.iter().position(|side| side.contains(table))
        };
        let sides: Vec<usize> = expression.columns().into_iter().map(side).collect::<Option<_>>()?;
        sides.first().copied().filter(|first| sides.iter().all(|side| side == first))
    }

    /// The left and the right operand of an equality between the sides.
    pub(super) fn equality<'e>(&self, condition: &'e Expression) -> Option<[&'e Expression; 2]> {
        let [first, second] = equated(condition)?;
        match (self.side(first)?, self.side(second)?) {
            (0, 1) => Some([first, second]),
            (1, 0) => Some([second, first]),
            _ => None,
        }
    }

    /// Finds the interval within which the times of all matching pairs lie.
    pub(super) fn interval(&self, conditions: &[Expression]) -> Option<Interval> {
        let equalities = || conditions.iter().filter_map(|condition| self.equality(condition));
        let is_same_window = |[left, right]: &[&Expression; 2]| {
            let windows =
                self.edges[0].window(left, self.columns).zip(self.edges[1].window(right, self.columns));
            windows.is_some_and(|(left, right)| left.start_of == right.start_of)
        };
        if equalities().any(|operands| is_same_window(&operands)) {
            return Some(Interval { times: [None, None], bounds: (0, 0) });
        }
        let limits: Vec<Limit<'_>> = conditions.iter().flat_map(|condition| self.limits(condition)).collect();
        // Without an INTERVAL the operands may be any numbers, unless their names say that they are times.
        let is_time = |limit: &&Limit<'_>| {
            limit.has_interval || limit.times.iter().all(|time| self.is_known_time(time))
        };
        limits.iter().filter(is_time).find_map(|first| {
            let same = || limits.iter().filter(|limit| limit.times == first.times);
            let low = same().filter(|limit| limit.is_lower).map(|limit| limit.micros).max()?;
            let high = same().filter(|limit| !limit.is_lower).map(|limit| limit.micros).min()?;
            // Times are compared in whole milliseconds, so the bounds are rounded outwards.
            let bounds =
                (low.div_euclid(1000).try_into().ok()?, (-(-high).div_euclid(1000)).try_into().ok()?);
            Some(Interval { times: [0, 1].map(|side| self.event_time(side, first.times[side])), bounds })
        })
    }

    fn owner(&self, expression: &Expression) -> Option<&(usize, Column)> {
        if let Expression::Column(column) = expression { self.owners[*column].as_ref() } else { None }
    }

    fn is_known_time(&self, time: &Expression) -> bool {
        self.owner(time).is_some_and(|(_, column)| *column == Column::Time || WINDOW.contains(&column.name()))
    }

    /// Returns `None` if a time is that of the rows, for which the input has an exact watermark.
    fn event_time(&self, side: usize, time: &Expression) -> Option<Expression> {
        let is_end =
            self.edges[side].window(time, self.columns).is_some_and(|window| window.start_of.is_none());
        let is_one_table = self.tables[side].len() == 1;
        let is_own = is_one_table && matches!(self.owner(time), Some((_, Column::Time)));
        (!is_end && !is_own).then(|| time.clone())
    }

    fn limits<'e>(&self, condition: &'e Expression) -> Vec<Limit<'e>> {
        use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
        let Expression::Call { operation, arguments, .. } = condition else { return Vec::new() };
        // Each pair is in ascending order.
        let pairs = match (operation, &arguments[..]) {
            (Operation::Compare(Less | LessOrEqual), [low, high]) => vec![(low, high)],
            (Operation::Compare(Greater | GreaterOrEqual), [high, low]) => vec![(low, high)],
            (Operation::Compare(Equal), [one, other]) => vec![(one, other), (other, one)],
            (Operation::Function(function), [value, low, high]) if *function == &functions::BETWEEN => {
                vec![(low, value), (value, high)]
            }
            _ => Vec::new(),
        };
        let limit = |(low, high): (&'e Expression, &'e Expression)| {
            let (first, first_shift) = shifted(low);
            let (second, second_shift) = shifted(high);
            let has_interval = first != low || second != high;
            let micros = first_shift - second_shift;
            match (self.side(first)?, self.side(second)?) {
                (0, 1) => Some(Limit { times: [first, second], is_lower: true, micros, has_interval }),
                (1, 0) => {
                    Some(Limit { times: [second, first], is_lower: false, micros: -micros, has_interval })
                }
                _ => None,
            }
        };
        pairs.into_iter().filter_map(limit).collect()
    }
}

/// Splits `time + INTERVAL …` into the time and the microseconds. Months have no fixed length, and stay part of the
/// time.
fn shifted(expression: &Expression) -> (&Expression, i128) {
    let length = |operand: &Expression| match operand {
        Expression::Constant(Value::Interval(interval)) if interval.months == 0 => {
            Some(interval.length_micros())
        }
        _ => None,
    };
    let Expression::Call {
        operation:
            Operation::Arithmetic(operator)
            | Operation::DecimalArithmetic(operator)
            | Operation::FloatArithmetic(operator),
        arguments,
        ..
    } = expression
    else {
        return (expression, 0);
    };
    let [left, right] = &arguments[..] else { return (expression, 0) };
    let (time, micros) = match (operator, length(left), length(right)) {
        (Arithmetic::Add, _, Some(micros)) => (left, micros),
        (Arithmetic::Add, Some(micros), _) => (right, micros),
        (Arithmetic::Subtract, _, Some(micros)) => (left, -micros),
        _ => return (expression, 0),
    };
    let (time, more) = shifted(time);
    (time, micros + more)
}
