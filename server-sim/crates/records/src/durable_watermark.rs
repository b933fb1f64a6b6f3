//! Tracks the record number up to which all records are durable.
//!
//! Records are numbered in arrival order across all streams and shards. State that covers all records up to
//! some number, such as a source's checkpoint, can be saved once the watermark reaches that number. Tracking
//! is per batch, because the first non-durable record is always the first record of a batch.

use std::collections::BTreeSet;

/// The number up to which all records are durable.
#[derive(Debug, Default)]
pub struct DurableWatermark {
    read: u64,
    /// Number of the first record of each batch that is not durable yet.
    open: BTreeSet<u64>,
}

impl DurableWatermark {
    /// Assigns the next record number. The first is 1.
    pub fn next(&mut self) -> u64 {
        self.read += 1;
        self.read
    }

    /// Ensures that the next record number is greater than `number`.
    pub fn skip(&mut self, number: u64) {
        self.read = self.read.max(number);
    }

    /// Returns the last record number assigned.
    pub fn read(&self) -> u64 {
        self.read
    }

    /// Registers a pending batch that starts at record `first`.
    pub fn open(&mut self, first: u64) {
        self.open.insert(first);
    }

    /// Marks the batch that starts at record `first` as durable.
    pub fn close(&mut self, first: u64) {
        self.open.remove(&first);
    }

    /// Returns the watermark: every record up to and including this number is durable.
    pub fn durable(&self) -> u64 {
        self.open.first().map_or(self.read, |first| first - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::VecDeque;

    /// An operation on one of three shards.
    #[derive(Debug, Clone, Copy)]
    enum Step {
        /// Adds a record to the open batch.
        Record(usize),
        /// Sends the open batch.
        Leave(usize),
        /// Marks an in-flight batch as durable, chosen by index.
        Durable(usize, usize),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..3usize).prop_map(Step::Record),
            2 => (0..3usize).prop_map(Step::Leave),
            2 => (0..3usize, 0..4usize).prop_map(|(shard, position)| Step::Durable(shard, position)),
        ]
    }

    proptest! {
        #[test]
        fn the_front_is_the_record_before_the_first_that_is_not_durable(
            steps in proptest::collection::vec(step(), 0..200),
        ) {
            let mut watermark = DurableWatermark::default();
            let mut open: [Vec<u64>; 3] = Default::default();
            let mut left: [VecDeque<Vec<u64>>; 3] = Default::default();
            for step in steps {
                match step {
                    Step::Record(shard) => {
                        let record = watermark.next();
                        if open[shard].is_empty() {
                            watermark.open(record);
                        }
                        open[shard].push(record);
                    }
                    Step::Leave(shard) if !open[shard].is_empty() => {
                        left[shard].push_back(std::mem::take(&mut open[shard]));
                    }
                    Step::Durable(shard, position) => {
                        if let Some(batch) = left[shard].remove(position) {
                            watermark.close(batch[0]);
                        }
                    }
                    Step::Leave(_) => {}
                }
                let waiting = open.iter().chain(left.iter().flatten()).flatten();
                let expected = waiting.min().map_or(watermark.read(), |first| first - 1);
                prop_assert_eq!(watermark.durable(), expected);
            }
        }
    }

    #[test]
    fn a_gap_holds_the_front_back() {
        let mut watermark = DurableWatermark::default();
        assert_eq!(watermark.durable(), 0);
        for record in [1, 2, 3] {
            assert_eq!(watermark.next(), record);
            watermark.open(record);
        }
        watermark.close(3);
        watermark.close(2);
        assert_eq!(watermark.durable(), 0);
        watermark.close(1);
        assert_eq!(watermark.durable(), 3);
    }
}
