//! Evaluates expressions for a finite result, and counts their failures.

use crate::expressions::Expression;
use crate::operators::results::NO_VALUE;
use crate::values::Value;
use hstream_query::engine::{state_of, tagged};
use hstreamdb_proto::sql_error::Fault;

/// The reason, number and last message of each kind of failure.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    pub(crate) counts: Vec<(&'static str, u64, String)>,
    /// The reasons under which the current row is already counted.
    counted: Vec<&'static str>,
}

impl Failures {
    /// Starts the next row. A row counts once for each reason.
    pub(crate) fn next_row(&mut self) {
        self.counted.clear();
    }

    pub(crate) fn add(&mut self, reason: &'static str, why: Fault) {
        if self.counted.contains(&reason) {
            return;
        }
        self.counted.push(reason);
        let reason = tagged(reason, why.state);
        let why = why.into();
        match self.counts.iter_mut().find(|(known, ..)| *known == reason) {
            Some(last) => *last = (reason, last.1 + 1, why),
            None => self.counts.push((reason, 1, why)),
        }
    }

    /// The message of the kind of failure that occurred first.
    pub(crate) fn first(&self) -> Option<Fault> {
        self.counts.first().map(|(reason, _, why)| Fault::new(state_of(reason), why.as_str()))
    }

    /// Starts the next row, and tests an optional condition. A condition that fails does not hold.
    pub(crate) fn holds(
        &mut self,
        condition: Option<&Expression>,
        row: &[Value<'_>],
        reason: &'static str,
    ) -> bool {
        self.next_row();
        condition.is_none_or(|condition| {
            condition.holds(row).unwrap_or_else(|why| {
                self.add(reason, why);
                false
            })
        })
    }

    /// Evaluates an expression, which is NULL if it fails.
    pub(crate) fn evaluate<'a>(&mut self, expression: &'a Expression, row: &'a [Value<'_>]) -> Value<'a> {
        expression.evaluate(row).unwrap_or_else(|why| {
            self.add(NO_VALUE, why);
            Value::Null
        })
    }
}
