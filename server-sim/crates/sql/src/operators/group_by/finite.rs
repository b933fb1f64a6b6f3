//! Groups a finite input. Nothing is stored, and no window closes before the input ends.

use super::FINAL_RESULTS_PER_CHECK;
use super::flow_sink::{FlowKind, FlowSink, only, step_time};
use super::input;
use super::options::{describe_groups, describe_having};
use super::output::{Output, Sink as _};
use super::table::Table;
use super::window::Windows;
use crate::logical::select::Select;
use crate::operators::flow::{END, Input};
use crate::operators::node::{MAX_OUTPUT_BYTES, Node, Outcome};
use hstream_query::engine::SqlError;
use hstream_query::scaled;

/// A step aims to keep its new groups below this size, because the pipeline checks memory between steps.
const MAX_NEW_GROUP_BYTES: usize = 32 << 20;

/// The advice for a finite query whose groups take too much memory.
pub(crate) const FEWER_GROUPS: &str = "add a WHERE condition, or group by fewer distinct values";

pub(crate) struct FiniteGroups {
    input: input::Input,
    windows: Windows,
    table: Table,
    output: Output,
    kind: FlowKind,
    /// Whether a group is emitted with its first row.
    is_distinct: bool,
    description: Vec<String>,
    /// The time of results without a window.
    time_ms: i64,
    /// The groups that are not emitted yet. Set once the input has ended.
    pending: Option<std::vec::IntoIter<u32>>,
}

impl FiniteGroups {
    pub(crate) fn new(mut select: Select, is_per_window: bool) -> FiniteGroups {
        let mut grouping = select.grouping.take().unwrap_or_default();
        // With a TTL, the table keeps the time of each group's rows.
        grouping.ttl = is_per_window.then_some(1);
        let has_window = is_per_window || grouping.window.is_some();
        let input = input::Input::new(&select, &grouping);
        let mut description = describe_groups(&grouping);
        description.push("Keeps every group until the input ends.".to_owned());
        description.extend(describe_having(&grouping));
        FiniteGroups {
            windows: Windows::new(grouping.window.as_ref().map(|window| window.shape), 0, None),
            table: Table::new(&grouping, select.rules.state_format, false, input.hasher()),
            input,
            output: Output::new(&grouping, select.items),
            kind: if has_window { FlowKind::Final } else { FlowKind::AppendOnly },
            is_distinct: grouping.is_distinct && !has_window,
            description,
            time_ms: 0,
            pending: None,
        }
    }

    /// Lists the groups that wait for the end of the input: by the end of their window, and then in order of their
    /// first rows.
    fn waiting_groups(&self) -> Vec<u32> {
        let mut groups: Vec<u32> = self.table.groups().filter(|_| !self.is_distinct).collect();
        if self.kind == FlowKind::Final {
            groups.sort_by_key(|group| self.table.span(*group).last);
        }
        groups
    }
}

impl Node for FiniteGroups {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = only(inputs)?;
        self.time_ms = step_time(input, self.time_ms).max(self.time_ms);
        if !input.batches.is_empty() {
            let target = (&mut self.table, &mut self.windows);
            self.input.add_in_parallel(input.batches, target, &mut outcome.errors)?;
        }
        let sink = &mut FlowSink::new(self.kind, self.time_ms, outcome);
        if self.is_distinct {
            let (_, created) = self.table.take_changed();
            self.output.write(&self.table, &created, sink)?;
        }
        if input.watermark == END && self.pending.is_none() {
            if self.output.is_one_group() && self.table.len() == 0 {
                sink.emit_empty(&self.output, &self.table)?;
            }
            self.pending = Some(self.waiting_groups().into_iter());
        }
        if let Some(pending) = &mut self.pending {
            while pending.len() > 0 && sink.result_bytes() < *MAX_OUTPUT_BYTES {
                let groups: Vec<u32> = pending.take(FINAL_RESULTS_PER_CHECK).collect();
                self.output.write(&self.table, &groups, sink)?;
            }
            if pending.len() == 0 {
                (self.table, *pending) = (self.table.another(), Vec::new().into_iter());
                return Ok(END);
            }
        }
        Ok(if self.kind == FlowKind::Final { i64::MIN } else { input.watermark.min(self.time_ms) })
    }

    fn describe(&self) -> Vec<String> {
        self.description.clone()
    }

    fn is_busy(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.len() > 0)
    }

    fn is_parallel(&self) -> bool {
        true
    }

    fn max_step_rows(&self) -> usize {
        (scaled(MAX_NEW_GROUP_BYTES) / self.table.slot_bytes() / self.windows.per_row() as usize).max(1)
    }

    fn held_bytes(&self) -> usize {
        self.table.held_bytes()
    }

    fn memory_advice(&self) -> String {
        FEWER_GROUPS.to_owned()
    }
}
