//! Turns the rows of a source into the result of a `SELECT`.

use super::output::{Output, check_memory};
use super::request::Request;
use crate::operators::failures::Failures;
use crate::operators::group_by::FEWER_GROUPS;
use crate::operators::group_by::value_groups::ValueGroups;
use crate::operators::results::WHERE_FAILED;
use crate::values::Value;
use hstream_query::engine::SqlError;
use std::ops::ControlFlow;

/// The state of one [`Request`].
#[derive(Debug)]
pub(super) struct Evaluation {
    groups: Option<ValueGroups>,
    max_bytes: usize,
    pub(super) output: Output,
    pub(super) failures: Failures,
}

impl Evaluation {
    pub(super) fn new(request: &Request, max_bytes: usize) -> Evaluation {
        let groups = request.grouping.as_ref().filter(|_| request.limit != Some(0)).map(ValueGroups::new);
        Evaluation {
            groups,
            max_bytes,
            output: Output::new(request, max_bytes),
            failures: Failures::default(),
        }
    }

    /// Takes a row of the source. Breaks once the result is complete.
    ///
    /// # Errors
    /// The state takes too much memory.
    pub(super) fn add(&mut self, request: &Request, row: &[Value<'_>]) -> Result<ControlFlow<()>, SqlError> {
        #[cfg(test)]
        super::lookup_tests::count_visit();
        if request.limit == Some(0) {
            return Ok(ControlFlow::Break(()));
        } else if !self.failures.holds(request.filter.as_ref(), row, WHERE_FAILED) {
            return Ok(ControlFlow::Continue(()));
        }
        let Some((groups, grouping)) = self.groups.as_mut().zip(request.grouping.as_ref()) else {
            return self.output.add(request, row, 0, &mut self.failures);
        };
        groups.add(grouping, row, &mut self.failures);
        check_memory(groups.held_bytes(), self.max_bytes, FEWER_GROUPS).map(ControlFlow::Continue)
    }

    /// Completes the output after the last row.
    ///
    /// # Errors
    /// The result takes too much memory.
    pub(super) fn finish(&mut self, request: &Request) -> Result<(), SqlError> {
        if let Some((groups, grouping)) = self.groups.take().zip(request.grouping.as_ref()) {
            let bytes = groups.held_bytes();
            groups.emit(grouping, &mut self.failures, |row, failures| {
                self.output.add(request, row, bytes, failures)
            })?;
        }
        self.output.finish(request);
        Ok(())
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.groups.as_ref().map_or(0, ValueGroups::held_bytes) + self.output.held_bytes()
    }
}
