//! Holds the records that do not fit into the current step.

use bytes::Bytes;
use hstream_query::engine::Rows;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Each batch without its records, and their number.
    batches: VecDeque<(Rows<'static>, usize)>,
    records: VecDeque<Bytes>,
    bytes: usize,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, batches: &[Rows<'_>]) {
        for &Rows { source, shard, lsn, time_ms, first, records } in batches {
            self.batches
                .push_back((Rows { source, shard, lsn, time_ms, first, records: &[] }, records.len()));
            self.records.extend(records.iter().cloned());
            self.bytes += records.iter().map(Bytes::len).sum::<usize>();
        }
    }

    /// Moves up to `max_rows` records to `records`, and returns their batches.
    pub(super) fn take<'r>(&mut self, max_rows: usize, records: &'r mut Vec<Bytes>) -> Vec<Rows<'r>> {
        records.extend(self.records.drain(..max_rows.min(self.records.len())));
        self.bytes -= records.iter().map(Bytes::len).sum::<usize>();
        let mut taken = Vec::new();
        let mut rest = records.as_slice();
        while !rest.is_empty()
            && let Some((batch, count)) = self.batches.pop_front()
        {
            let (records, later) = rest.split_at(count.min(rest.len()));
            if records.len() < count {
                let first = batch.first + records.len() as u32;
                self.batches.push_front((Rows { first, ..batch }, count - records.len()));
            }
            taken.push(Rows { records, ..batch });
            rest = later;
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch;

    #[test]
    fn a_split_batch_keeps_the_positions_of_its_records() {
        let records = ["a", "b", "c", "d"].map(Bytes::from);
        let mut backlog = Backlog::default();
        backlog.push(&[batch(&records[..3]), batch(&[]), Rows { lsn: 4, ..batch(&records[3..]) }]);
        let mut take = |max_rows| {
            let mut records = Vec::new();
            let shown = |batch: &Rows<'_>| format!("{}-{} {:?}", batch.lsn, batch.first, batch.records);
            backlog.take(max_rows, &mut records).iter().map(shown).collect::<Vec<_>>().join(", ")
        };
        assert_eq!(take(0), "");
        assert_eq!(take(2), r#"3-5 [b"a", b"b"]"#);
        assert_eq!(take(9), r#"3-7 [b"c"], 3-5 [], 4-5 [b"d"]"#);
        assert!(backlog.is_empty() && backlog.held_bytes() == 0);
    }
}
