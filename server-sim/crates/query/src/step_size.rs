//! Sizes the steps of a query on a node with little memory.
//!
//! Memory is checked between steps, so one step must fit in the node's reserve even if its rows expand.

use crate::engine::Step;
use bytes::Bytes;
use hstream_store::memory::scaled;

/// The size of a step's results and state changes, before it is scaled to the memory limit.
const OUTPUT_BYTES: usize = 32 << 20;
/// The rows of the first step.
const FIRST_ROWS: usize = 1024;
/// The number of rows grows at most by this factor per step.
const MAX_GROWTH: usize = 4;
/// A batch weighs at least this fraction of its unpacked size.
const UNPACKED_DIVISOR: usize = 4;

/// The row limit that keeps a step's output near a target size.
#[derive(Debug)]
pub(crate) struct StepSize {
    target_bytes: usize,
    max_rows: usize,
}

impl StepSize {
    /// Returns `None` if the node has enough memory for steps of the full size.
    pub fn for_this_node() -> Option<StepSize> {
        let target_bytes = scaled(OUTPUT_BYTES);
        (target_bytes < OUTPUT_BYTES).then_some(StepSize { target_bytes, max_rows: FIRST_ROWS })
    }

    /// Begins with single rows, on a node of any size.
    pub fn row_by_row() -> StepSize {
        StepSize { target_bytes: scaled(OUTPUT_BYTES), max_rows: 1 }
    }

    /// Returns the size with which a batch counts towards the limit of a fetch.
    pub fn weight(stored_bytes: usize, unpacked_bytes: usize) -> usize {
        stored_bytes.max(unpacked_bytes / UNPACKED_DIVISOR)
    }

    pub fn max_rows(&self) -> usize {
        self.max_rows
    }

    /// Notes the outcome of a step that has read this many rows.
    pub fn adapt(&mut self, rows: u64, step: &Step) {
        let results = step.results.iter().map(|result| size_of_val(result) + result.record.len());
        let changes = step.changes.iter().map(|change @ (key, state)| {
            size_of_val(change) + key.len() + state.as_ref().map_or(0, Bytes::len)
        });
        let rows = rows as usize;
        let bytes = results.chain(changes).sum::<usize>();
        // A small step has a fixed overhead, and says little about a large one.
        if rows > 0 && (bytes > self.target_bytes || rows >= self.max_rows / 2) {
            let fitting = self.target_bytes / bytes.div_ceil(rows).max(1);
            self.max_rows = fitting.clamp(1, self.max_rows.saturating_mul(MAX_GROWTH));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_limit_falls_at_once_and_rises_gradually() {
        let mut size = StepSize { target_bytes: 1 << 20, max_rows: FIRST_ROWS };
        let mut after = |rows: u64, bytes: usize| {
            size.adapt(rows, &Step { changes: vec![(vec![0; bytes - 64].into(), None)], ..Step::default() });
            size.max_rows()
        };
        assert_eq!(after(1024, 8 << 20), 128);
        assert_eq!([after(1, 100), after(0, 8 << 20)], [128, 128]);
        assert_eq!([after(128, 100), after(512, 512 << 10)], [512, 1024]);
    }
}
