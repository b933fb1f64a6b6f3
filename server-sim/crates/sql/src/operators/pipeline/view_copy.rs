//! Makes a query's copy of a view emit the rows that it began with.

use crate::operators::flow::Input;
use crate::operators::node::{InterimRows, MAX_OUTPUT_BYTES, Node, Outcome};
use hstream_query::engine::{Cause, ShardProgress, SqlError};
use hstream_query::{PARTS, part_of};

/// The state key of [`ViewCopy::next_part`]. The state of a view has no such key.
const KEY: &[u8] = b"\xfdinitial";

/// The last operator of a copied view.
pub(crate) struct ViewCopy {
    view: Box<dyn Node>,
    /// The first part of the state whose rows have not been emitted.
    next_part: u32,
}

impl ViewCopy {
    pub(crate) fn new(view: Box<dyn Node>) -> ViewCopy {
        ViewCopy { view, next_part: 0 }
    }
}

impl Node for ViewCopy {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let watermark = self.view.step(inputs, outcome)?;
        if self.next_part < PARTS && outcome.rows.has_old_rows() {
            // The receiver has not seen the other rows yet, and gets only their current versions.
            outcome.rows.retain(&|id| self.view.part_of_row(id) < self.next_part);
        }
        // A step must not have an id twice, so the current rows wait for one without changes.
        if self.next_part < PARTS && outcome.rows.bytes() == 0 {
            while self.next_part < PARTS && outcome.rows.bytes() < *MAX_OUTPUT_BYTES {
                self.view.emit_current(self.next_part, watermark, outcome)?;
                self.next_part += 1;
            }
            outcome.changes.set(|out| out.extend_from_slice(KEY), |out| out.push(self.next_part as u8));
        }
        Ok(watermark)
    }

    fn describe(&self) -> Vec<String> {
        let mut sentences = self.view.describe();
        sentences.push("These rows are the query's copy of the view.".to_owned());
        sentences
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        match (key, state) {
            (KEY, [part]) => self.next_part = u32::from(*part),
            (KEY, _) => return Err(Cause::State.error("the stored state of a view's copy cannot be read")),
            _ => return self.view.restore(key, state),
        }
        Ok(true)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.view.part(part, each);
        if self.next_part > 0 && part_of(KEY) == part {
            each(KEY, &[self.next_part as u8]);
        }
    }

    fn narrow(&mut self, fields: &[String]) {
        self.view.narrow(fields);
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        self.view.emit_current(part, time_ms, outcome)
    }

    fn emits_old_rows(&self) -> bool {
        self.view.emits_old_rows()
    }

    fn interim_rows(&self, of_inputs: InterimRows) -> InterimRows {
        match self.view.interim_rows(of_inputs) {
            InterimRows::Never => InterimRows::Never,
            _ => InterimRows::AfterCopy,
        }
    }

    fn is_busy(&self) -> bool {
        self.next_part < PARTS || self.view.is_busy()
    }

    fn wait_ms(&self) -> Option<u64> {
        self.view.wait_ms()
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        self.view.observe_shards(shards);
    }

    fn max_step_rows(&self) -> usize {
        self.view.max_step_rows()
    }

    fn held_bytes(&self) -> usize {
        self.view.held_bytes()
    }

    fn memory_advice(&self) -> String {
        self.view.memory_advice()
    }
}
