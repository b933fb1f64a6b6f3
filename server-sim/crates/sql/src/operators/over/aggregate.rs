//! Evaluates an aggregate over the frame of each row.
//!
//! A frame that starts with the partition has a running state. Any other frame is aggregated anew. A long frame merges
//! the cached states of aligned blocks of rows. The blocks depend only on row numbers, so a FLOAT sum does not depend
//! on restarts.

use super::frame::Rows;
use crate::expressions::aggregates::{Column, Function};
use crate::logical::operator_plans::Frame;
use crate::values::Value;
use hstream_query::engine::StateFormat;
use hstreamdb_proto::sql_error::Fault;
use std::collections::BTreeMap;
use std::ops::Range;

/// A block consists of this many smaller blocks or rows.
const FAN_OUT: u64 = 8;
/// Frames up to this length use no blocks.
const MAX_PLAIN_ROWS: u64 = 24;
/// The groups of [`Aggregate::scratch`] for the current frame and for checking a row. Blocks follow them.
const FRAME: usize = 0;
const CHECK: usize = 1;

/// The partition, the first row and the length of a block.
type Block = (u32, u64, u64);

#[derive(Debug)]
pub(super) struct Aggregate {
    function: Function,
    pub(super) frame: Frame,
    /// The index of the function among those that have inputs.
    index: usize,
    /// The state of each partition, if the frame starts with the partition.
    pub(super) running: Option<Box<dyn Column>>,
    scratch: Box<dyn Column>,
    /// The group of each block in `scratch`. `None` if the aggregate uses no blocks.
    blocks: Option<BTreeMap<Block, usize>>,
    free_groups: Vec<usize>,
    /// The number of rows that were added, as a measure of work.
    pub(super) added_rows: usize,
    /// The last error that only the combination of several rows causes.
    pub(super) failure: Option<Fault>,
}

impl Aggregate {
    /// Blocks require that rows are numbered from the start of their partition.
    pub(super) fn new(function: Function, frame: Frame, index: usize, may_use_blocks: bool) -> Aggregate {
        let is_running = matches!(frame, Frame::Rows(None, _) | Frame::Range(None));
        Aggregate {
            frame,
            index,
            running: is_running.then(|| function.column(StateFormat::Exact)),
            scratch: function.column(StateFormat::Exact),
            blocks: (may_use_blocks && function.merges_cheaply()).then(BTreeMap::new),
            function,
            free_groups: Vec::new(),
            added_rows: 0,
            failure: None,
        }
    }

    /// # Errors
    /// The aggregate leaves these values out, whatever the other rows are.
    pub(super) fn check(&mut self, values: &[Value<'_>]) -> Result<(), Fault> {
        self.scratch.begin(CHECK);
        self.scratch.add_row(CHECK, values)
    }

    /// Aggregates a frame. A running state must have the rows before `added`.
    pub(super) fn value(&mut self, rows: &Rows<'_>, frame: Range<u64>, added: u64) -> Value<'_> {
        let group = if self.running.is_some() { rows.partition as usize } else { FRAME };
        if self.running.is_some() {
            (added..frame.end).for_each(|number| self.add(group, rows, number));
        } else {
            self.scratch.begin(FRAME);
            self.fill(rows, frame);
        }
        self.running.as_ref().unwrap_or(&self.scratch).value(group)
    }

    fn fill(&mut self, rows: &Rows<'_>, mut frame: Range<u64>) {
        if let Some(is_last) = self.function.picks_last_row() {
            let is_accepted = |number: &u64| {
                self.added_rows += 1;
                rows.inputs(*number, self.index).is_some_and(|values| self.function.accepts(&values))
            };
            let picked = if is_last { frame.rfind(is_accepted) } else { frame.find(is_accepted) };
            return picked.into_iter().for_each(|number| self.add(FRAME, rows, number));
        }
        let uses_blocks = self.blocks.is_some() && frame.end.saturating_sub(frame.start) > MAX_PLAIN_ROWS;
        while !frame.is_empty() {
            let mut length = 1;
            while uses_blocks
                && frame.start.is_multiple_of(length * FAN_OUT)
                && frame.start + length * FAN_OUT <= frame.end
            {
                length *= FAN_OUT;
            }
            self.add_block(FRAME, rows, frame.start, length);
            frame.start += length;
        }
    }

    fn add_block(&mut self, group: usize, rows: &Rows<'_>, start: u64, length: u64) {
        let Some(blocks) = self.blocks.as_mut().filter(|_| length > 1) else {
            return self.add(group, rows, start);
        };
        let block = (rows.partition, start, length);
        let cached = blocks.get(&block).copied();
        let own = cached.or_else(|| self.free_groups.pop()).unwrap_or(CHECK + 1 + blocks.len());
        if cached.is_none() {
            blocks.insert(block, own);
            self.scratch.begin(own);
            let length = length / FAN_OUT;
            (0..FAN_OUT).for_each(|child| self.add_block(own, rows, start + child * length, length));
        }
        self.scratch.join(group, own);
    }

    fn add(&mut self, group: usize, rows: &Rows<'_>, number: u64) {
        let Some(values) = rows.inputs(number, self.index) else { return };
        self.added_rows += 1;
        // The reader has reported the values that fail by themselves.
        if let Err(why) = self.running.as_mut().unwrap_or(&mut self.scratch).add_row(group, &values)
            && self.check(&values).is_ok()
        {
            self.failure = Some(why);
        }
    }

    /// Drops the blocks of a partition that start before a row.
    pub(super) fn forget_before(&mut self, partition: u32, number: u64) {
        let Some(blocks) = self.blocks.as_mut().filter(|blocks| !blocks.is_empty()) else { return };
        for (_, group) in blocks.extract_if((partition, 0, 0)..(partition, number, 0), |_, _| true) {
            self.scratch.begin(group);
            self.free_groups.push(group);
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        let blocks = self.blocks.as_ref().map_or(0, |blocks| 2 * blocks.len() * size_of::<(Block, usize)>());
        blocks + self.scratch.held_bytes() + self.running.as_ref().map_or(0, |running| running.held_bytes())
    }
}
