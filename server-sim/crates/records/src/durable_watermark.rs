//! Up to which record everything is durable.
//!
//! Records are numbered as they come, whatever stream and shard they go to. What covers all records before a place, such as the state of
//! a source, may be saved once these are durable, so one number decides: the front. It is kept per batch, not per record: the first
//! record that is not durable is the first one of some batch.

use std::collections::BTreeSet;

/// The number up to which all records are durable.
#[derive(Debug, Default)]
pub struct DurableWatermark {
    read: u64,
    /// First records of the batches that are not durable.
    open: BTreeSet<u64>,
}

impl DurableWatermark {
    /// Numbers the next record, beginning with 1.
    pub fn next(&mut self) -> u64 {
        self.read += 1;
        self.read
    }

    /// The next record has a number above this one.
    pub fn skip(&mut self, number: u64) {
        self.read = self.read.max(number);
    }

    /// Number of the last record that was read.
    pub fn read(&self) -> u64 {
        self.read
    }

    /// A batch begins with this record.
    pub fn open(&mut self, first: u64) {
        self.open.insert(first);
    }

    /// The batch that begins with this record is durable.
    pub fn close(&mut self, first: u64) {
        self.open.remove(&first);
    }

    /// Every record up to this one is durable.
    pub fn durable(&self) -> u64 {
        self.open.first().map_or(self.read, |first| first - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::VecDeque;

    /// What happens to the batches of one of three shards.
    #[derive(Debug, Clone, Copy)]
    enum Step {
        /// A record comes into the open batch.
        Record(usize),
        /// The open batch leaves.
        Leave(usize),
        /// One of the batches that left is durable, by its place among them.
        Durable(usize, usize),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..3usize).prop_map(Step::Record),
            2 => (0..3usize).prop_map(Step::Leave),
            2 => (0..3usize, 0..4usize).prop_map(|(shard, place)| Step::Durable(shard, place)),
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
                    Step::Durable(shard, place) => {
                        if let Some(batch) = left[shard].remove(place) {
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
