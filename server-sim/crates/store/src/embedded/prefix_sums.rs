//! Sparse prefix sums that count the records after an LSN without scanning the whole index.

use super::entry::Entry;
use crate::{Lag, Lsn};
use std::collections::VecDeque;

/// Batches between two marks.
const STRIDE: usize = 256;

/// Sums of records at every [`STRIDE`]th batch of an index.
#[derive(Debug, Default)]
pub struct PrefixSums {
    /// LSN of a batch, and the records before it.
    marks: VecDeque<(Lsn, u64)>,
    /// Batches since the last mark, that of the mark included.
    since: usize,
    total: u64,
}

impl PrefixSums {
    /// Builds the sums for an index.
    pub fn of(index: &VecDeque<Entry>) -> Self {
        let mut sums = PrefixSums::default();
        index.iter().for_each(|entry| sums.push(entry));
        sums
    }

    /// Accounts for a batch appended to the index.
    pub fn push(&mut self, entry: &Entry) {
        if self.since == STRIDE {
            self.marks.push_back((entry.lsn, self.total));
            self.since = 0;
        }
        self.since += 1;
        self.total += u64::from(entry.records);
    }

    /// Accounts for a trim up to and including `up_to`.
    pub fn trim(&mut self, up_to: Lsn) {
        let gone = self.marks.partition_point(|(lsn, _)| *lsn <= up_to);
        self.marks.drain(..gone);
        self.marks.shrink_to(2 * self.marks.len());
    }

    /// Accounts for a batch removed from the middle of the index.
    pub fn remove(&mut self, entry: &Entry) {
        let records = u64::from(entry.records);
        self.total -= records;
        let behind = self.marks.partition_point(|(lsn, _)| *lsn <= entry.lsn);
        self.marks.range_mut(behind..).for_each(|(_, before)| *before -= records);
    }

    /// Returns the lag of a reader that has read up to and including `after`.
    pub fn behind(&self, after: Lsn, index: &VecDeque<Entry>) -> Lag {
        let first = index.partition_point(|entry| entry.lsn <= after);
        let Some(oldest) = index.get(first) else { return Lag::default() };
        let next = self.marks.partition_point(|(lsn, _)| *lsn <= after);
        let (end, rest) = match self.marks.get(next) {
            Some((lsn, before)) => (*lsn, self.total - before),
            None => (Lsn::MAX, 0),
        };
        let counted = index.range(first..).take_while(|entry| entry.lsn < end);
        let counted: u64 = counted.map(|entry| u64::from(entry.records)).sum();
        Lag { records: counted + rest, oldest_ms: Some(oldest.time_ms) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(lsn: Lsn) -> Entry {
        let records = (lsn % 7 + 1) as u32;
        Entry { lsn, time_ms: lsn * 10, segment: 1, offset: 0, body_len: 10, records }
    }

    fn counted(after: Lsn, index: &VecDeque<Entry>) -> Lag {
        let behind = || index.iter().filter(|entry| entry.lsn > after);
        Lag {
            records: behind().map(|entry| u64::from(entry.records)).sum(),
            oldest_ms: behind().map(|entry| entry.time_ms).next(),
        }
    }

    proptest! {
        #[test]
        fn sums_are_what_counting_gives(
            found in 0..1200u64,
            steps in proptest::collection::vec((0..3u8, any::<prop::sample::Index>()), 0..20),
        ) {
            let mut index: VecDeque<Entry> = (1..=found).map(entry).collect();
            let mut sums = PrefixSums::of(&index);
            let mut last = found;
            for (step, position) in steps {
                match step {
                    0 => for _ in 0..position.index(700) {
                        last += 1;
                        sums.push(&entry(last));
                        index.push_back(entry(last));
                    },
                    1 if !index.is_empty() => {
                        let lost = index.remove(position.index(index.len())).unwrap();
                        sums.remove(&lost);
                    }
                    _ => {
                        let up_to = position.index(last as usize + 1) as Lsn / 2;
                        index.retain(|entry| entry.lsn > up_to);
                        sums.trim(up_to);
                    }
                }
                for after in [0, last / 3, last / 2, last.saturating_sub(1), last] {
                    prop_assert_eq!(sums.behind(after, &index), counted(after, &index), "behind {}", after);
                }
            }
            prop_assert!(sums.marks.len() <= index.len() / (STRIDE / 2) + 20);
        }
    }
}
