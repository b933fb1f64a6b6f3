//! Sparse prefix sums that count the records and bytes after an LSN without scanning the whole index.

use super::entry::Entry;
use crate::{Lag, Lsn, Measured};
use std::collections::VecDeque;

/// Batches between two marks.
const STRIDE: usize = 256;

/// A number of records and the size of their batches.
#[derive(Debug, Clone, Copy, Default)]
struct Amount {
    records: u64,
    bytes: u64,
}

impl Amount {
    fn of(entry: &Entry) -> Amount {
        Amount { records: entry.records.into(), bytes: entry.body_len.into() }
    }

    fn plus(self, other: Amount) -> Amount {
        Amount { records: self.records + other.records, bytes: self.bytes + other.bytes }
    }

    fn minus(self, other: Amount) -> Amount {
        Amount { records: self.records - other.records, bytes: self.bytes - other.bytes }
    }
}

/// Sums at every [`STRIDE`]th batch of an index.
#[derive(Debug, Default)]
pub struct PrefixSums {
    /// LSN of a batch, and the amount before it.
    marks: VecDeque<(Lsn, Amount)>,
    /// Batches since the last mark, that of the mark included.
    since: usize,
    total: Amount,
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
        self.total = self.total.plus(Amount::of(entry));
    }

    /// Accounts for a trim up to and including `up_to`.
    pub fn trim(&mut self, up_to: Lsn) {
        let gone = self.marks.partition_point(|(lsn, _)| *lsn <= up_to);
        self.marks.drain(..gone);
        self.marks.shrink_to(2 * self.marks.len());
    }

    /// Accounts for a batch removed from the middle of the index.
    pub fn remove(&mut self, entry: &Entry) {
        let removed = Amount::of(entry);
        self.total = self.total.minus(removed);
        let behind = self.marks.partition_point(|(lsn, _)| *lsn <= entry.lsn);
        self.marks.range_mut(behind..).for_each(|(_, before)| *before = before.minus(removed));
    }

    /// Returns the number of records before the first batch after the LSN `after`, including trimmed ones.
    pub fn before(&self, after: Lsn, index: &VecDeque<Entry>) -> u64 {
        self.total.records - self.behind(after, index).lag.records
    }

    /// Returns the lag and the bytes after the LSN `after`.
    pub fn behind(&self, after: Lsn, index: &VecDeque<Entry>) -> Measured {
        let first = index.partition_point(|entry| entry.lsn <= after);
        let Some(oldest) = index.get(first) else { return Measured::default() };
        let next = self.marks.partition_point(|(lsn, _)| *lsn <= after);
        let (end, rest) = match self.marks.get(next) {
            Some((lsn, before)) => (*lsn, self.total.minus(*before)),
            None => (Lsn::MAX, Amount::default()),
        };
        let counted = index.range(first..).take_while(|entry| entry.lsn < end);
        let Amount { records, bytes } = counted.map(Amount::of).fold(rest, Amount::plus);
        Measured::new(Lag { records, oldest_ms: Some(oldest.time_ms) }, bytes, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(lsn: Lsn) -> Entry {
        let records = (lsn % 7 + 1) as u32;
        Entry { lsn, time_ms: lsn * 10, segment: 1, offset: 0, body_len: (lsn % 13) as u32, records }
    }

    fn counted(after: Lsn, index: &VecDeque<Entry>) -> Measured {
        let behind = || index.iter().filter(|entry| entry.lsn > after);
        let lag = Lag {
            records: behind().map(|entry| u64::from(entry.records)).sum(),
            oldest_ms: behind().map(|entry| entry.time_ms).next(),
        };
        Measured::new(lag, behind().map(|entry| u64::from(entry.body_len)).sum(), false)
    }

    proptest! {
        #[test]
        fn prefix_sums_match_a_linear_count(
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
