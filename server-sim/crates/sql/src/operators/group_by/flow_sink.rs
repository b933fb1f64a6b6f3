//! Writes the results of groups to a flow.

use super::output::{Output, Sink, named};
use super::table::Table;
use crate::expressions::window::Span;
use crate::logical::operator_plans::Role;
use crate::operators::flow::{self, END, Input, Origin};
use crate::operators::node::Outcome;
use crate::operators::results::{Refusal, Results};
use hstream_query::engine::{Cause, SqlError};
use hstreamdb_proto::sql_error::Fault;

/// The kind of flow that a grouped operator emits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FlowKind {
    /// Append-only. The time of a row is the end of its window.
    Final,
    AppendOnly,
    Updating,
    /// Updating. As in a view read, a failed expression is not reported.
    ViewRows,
    /// No rows. The results are evaluated only to track the current failures of a view.
    Unread,
}

impl FlowKind {
    /// The output of groups over an updating input.
    pub(super) fn of_updating(role: Role) -> FlowKind {
        match role {
            Role::Subquery | Role::Results => FlowKind::Updating,
            Role::ViewCopy => FlowKind::ViewRows,
            Role::View => FlowKind::Unread,
        }
    }
}

pub(super) struct FlowSink<'a> {
    kind: FlowKind,
    time_ms: i64,
    rows: &'a mut flow::Output,
    errors: &'a mut Results,
    /// A buffer for encoding an id.
    id: Vec<u8>,
}

impl<'a> FlowSink<'a> {
    pub(super) fn new(kind: FlowKind, time_ms: i64, outcome: &'a mut Outcome) -> Self {
        FlowSink { kind, time_ms, rows: &mut outcome.rows, errors: &mut outcome.errors, id: Vec::new() }
    }

    fn is_updating(&self) -> bool {
        matches!(self.kind, FlowKind::Updating | FlowKind::ViewRows)
    }

    pub(super) fn delete(&mut self, id: &[u8]) {
        if self.is_updating() {
            self.rows.delete(id);
            self.errors.failed.iter_mut().for_each(|failed| failed.clear_result(id));
        }
    }

    /// Withdraws the result and the failures of a group that no longer exists.
    pub(super) fn remove(&mut self, table: &Table, group: u32) {
        self.clear_failures(table, &[group]);
        self.omit(table, group);
    }

    pub(super) fn settle(&mut self, table: &Table, group: u32) {
        self.id.clear();
        table.write_id(group, &mut self.id);
        self.rows.settle(&self.id);
    }

    /// Emits the result of an aggregate without `GROUP BY` over no rows.
    pub(super) fn emit_empty(&mut self, output: &Output, table: &Table) -> Result<(), SqlError> {
        let mut empty = table.another();
        let group = empty.begin(empty.row(&[]), Span::default());
        output.write(&empty, &[group], self)
    }
}

impl Sink for FlowSink<'_> {
    fn add_result(
        &mut self,
        (table, group): (&Table, u32),
        key: String,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        if self.kind == FlowKind::Unread {
            return Ok(());
        }
        self.id.clear();
        let id = self.is_updating().then(|| {
            table.write_id(group, &mut self.id);
            self.id.as_slice()
        });
        let time = if self.kind == FlowKind::Final { table.span(group).last } else { self.time_ms };
        self.rows.try_push(id, Origin::at(time), &key, write)
    }

    fn omit(&mut self, table: &Table, group: u32) {
        if self.is_updating() {
            self.id.clear();
            table.write_id(group, &mut self.id);
            self.rows.delete(&self.id);
        }
    }

    fn report(&mut self, reason: &'static str, why: Fault) {
        if !matches!(self.kind, FlowKind::ViewRows | FlowKind::Unread) {
            self.errors.leave_out_group(reason, why);
        }
    }

    fn report_group(&mut self, (table, group): (&Table, u32), reason: &'static str, why: &Fault) {
        let why = named(table, group, why);
        self.id.clear();
        table.write_id(group, &mut self.id);
        match self.kind {
            FlowKind::Final | FlowKind::AppendOnly => self.report(reason, why),
            FlowKind::Updating => self.errors.leave_out_result(reason, &self.id, why),
            FlowKind::ViewRows | FlowKind::Unread => {
                self.errors.failed.iter_mut().for_each(|failed| failed.fail_result(&self.id, reason, &why));
            }
        }
    }

    fn clear_failures(&mut self, table: &Table, groups: &[u32]) {
        let Some(failed) = &mut self.errors.failed else { return };
        for group in groups {
            self.id.clear();
            table.write_id(*group, &mut self.id);
            failed.clear_result(&self.id);
        }
    }

    fn result_bytes(&self) -> usize {
        self.rows.bytes()
    }
}

/// Returns the time for the results of a step. It is not before any earlier watermark, nor before a row of the step.
pub(super) fn step_time(input: &Input<'_>, previous: i64) -> i64 {
    let rows = input.batches.iter().map(|batch| i64::try_from(batch.time_ms).unwrap_or(END - 1));
    rows.fold(if input.watermark == END { previous } else { input.watermark }, i64::max)
}

/// Returns the only input of an operator.
pub(super) fn only<'i, 'a>(inputs: &'i [Input<'a>]) -> Result<&'i Input<'a>, SqlError> {
    inputs.first().ok_or_else(|| Cause::Internal.error("GROUP BY has no input"))
}
