//! Divides the batches of a step.

use hstream_query::engine::Rows;
use std::collections::VecDeque;

/// Removes up to `max_rows` records from the front of `batches`.
pub(crate) fn take_front<'r>(batches: &mut VecDeque<Rows<'r>>, mut max_rows: usize) -> Vec<Rows<'r>> {
    let mut front = Vec::new();
    while max_rows > 0
        && let Some(batch) = batches.pop_front()
    {
        let (records, later) = batch.records.split_at(max_rows.min(batch.records.len()));
        if !later.is_empty() {
            batches.push_front(Rows { first: batch.first + records.len() as u32, records: later, ..batch });
        }
        max_rows -= records.len();
        front.push(Rows { records, ..batch });
    }
    front
}
