//! The set of unacknowledged records of one delivered batch.
//!
//! The set is a list of ranges, or a bitmap when that is smaller. Acknowledging every second record of a
//! large batch costs one bit per record, and a single unacknowledged record costs eight bytes.

use std::ops::Range;

/// The size of a range in bits, which sets the break-even point between the two forms.
const RECORDS_PER_RANGE: u32 = 64;

/// The unacknowledged records of a partly acknowledged batch. The caller keeps track of the batch's size.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum UnackedRecords {
    /// Sorted, neither empty, overlapping nor touching; ends are exclusive.
    Ranges(Vec<(u32, u32)>),
    /// Bit `i % 64` of word `i / 64` is set while record `i` is open.
    Bits(Box<[u64]>),
}

impl UnackedRecords {
    /// All records of a batch.
    pub(super) fn all(records: u32) -> Self {
        UnackedRecords::Ranges(vec![(0, records)])
    }

    /// Acknowledges a record. Returns false if it was already acknowledged.
    ///
    /// `records` is the batch's size and `open` the number of unacknowledged records before the call.
    pub(super) fn close(&mut self, index: u32, records: u32, open: u32) -> bool {
        let closed = match self {
            UnackedRecords::Ranges(ranges) => close_in_ranges(ranges, index),
            UnackedRecords::Bits(words) => close_in_bits(words, index),
        };
        if closed {
            self.shrink(records, open.saturating_sub(1));
        }
        closed
    }

    /// The open records in order.
    pub(super) fn ranges(&self) -> Vec<Range<u32>> {
        match self {
            UnackedRecords::Ranges(ranges) => ranges.iter().map(|&(start, end)| start..end).collect(),
            UnackedRecords::Bits(words) => {
                ranges_of(words).into_iter().map(|(start, end)| start..end).collect()
            }
        }
    }

    /// Switches to the smaller form, with hysteresis.
    fn shrink(&mut self, records: u32, open: u32) {
        match self {
            UnackedRecords::Ranges(ranges)
                if ranges.len() as u64 > u64::from(records / RECORDS_PER_RANGE) + 4 =>
            {
                let mut words = vec![0; (records as usize).div_ceil(64)];
                for &(start, end) in ranges.iter() {
                    for index in start..end {
                        if let Some(word) = words.get_mut(index as usize / 64) {
                            *word |= 1 << (index % 64);
                        }
                    }
                }
                *self = UnackedRecords::Bits(words.into_boxed_slice());
            }
            // There cannot be more ranges than open records.
            UnackedRecords::Bits(words) if open < records / (2 * RECORDS_PER_RANGE) => {
                *self = UnackedRecords::Ranges(ranges_of(words));
            }
            _ => {}
        }
    }
}

fn close_in_ranges(ranges: &mut Vec<(u32, u32)>, index: u32) -> bool {
    let at = ranges.partition_point(|&(_, end)| end <= index);
    let Some(&(start, end)) = ranges.get(at).filter(|(start, _)| *start <= index) else { return false };
    let (before, behind) = ((start, index), (index + 1, end));
    let is_open = |range: &(u32, u32)| range.0 < range.1;
    ranges.splice(at..=at, [before, behind].into_iter().filter(is_open));
    true
}

fn close_in_bits(words: &mut [u64], index: u32) -> bool {
    let bit = 1 << (index % 64);
    let Some(word) = words.get_mut(index as usize / 64) else { return false };
    let open = *word & bit != 0;
    *word &= !bit;
    open
}

fn ranges_of(words: &[u64]) -> Vec<(u32, u32)> {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for (at, &word) in words.iter().enumerate() {
        let mut left = word;
        while left != 0 {
            let start = at as u32 * 64 + left.trailing_zeros();
            let length = (left >> left.trailing_zeros()).trailing_ones();
            left &= left.checked_add(1 << left.trailing_zeros()).unwrap_or(0);
            match ranges.last_mut() {
                Some(last) if last.1 == start => last.1 = start + length,
                _ => ranges.push((start, start + length)),
            }
        }
    }
    ranges
}

/// The number of indexes in these ranges.
pub(super) fn count(ranges: &[Range<u32>]) -> u32 {
    ranges.iter().map(|range| range.end - range.start).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn alternating_acks_use_a_bitmap_and_few_open_records_use_ranges() {
        let records = 100_000;
        let mut open = UnackedRecords::all(records);
        let mut left = records;
        for index in (0..records).step_by(2) {
            assert!(open.close(index, records, left));
            left -= 1;
        }
        assert!(matches!(&open, UnackedRecords::Bits(words) if words.len() * 8 <= records as usize / 8 + 8));
        for index in (1..records).step_by(2).skip(10) {
            assert!(open.close(index, records, left));
            left -= 1;
        }
        assert!(matches!(&open, UnackedRecords::Ranges(ranges) if ranges.len() == 10));
        assert_eq!(open.ranges().first(), Some(&(1..2)));
    }

    proptest::proptest! {
        #![proptest_config(proptest::prelude::ProptestConfig::with_cases(hstream_testkit::sample::some_or_all(64, 256)))]

        #[test]
        fn behaves_like_a_set(
            records in 1u32..2000,
            closes in proptest::collection::vec(0u32..2100, 0..2500),
            run in 0u32..2000,
        ) {
            let mut open = UnackedRecords::all(records);
            let mut model: BTreeSet<u32> = (0..records).collect();
            // Acknowledge a prefix in order, as consumers do, then random records.
            for index in (0..run).chain(closes) {
                let left = model.len() as u32;
                proptest::prop_assert_eq!(open.close(index, records, left), model.remove(&index));
                let ranges = open.ranges();
                proptest::prop_assert!(ranges.windows(2).all(|pair| pair[0].end < pair[1].start));
                if left.is_multiple_of(16) {
                    proptest::prop_assert!(ranges.into_iter().flatten().eq(model.iter().copied()));
                }
            }
            proptest::prop_assert!(open.ranges().into_iter().flatten().eq(model));
        }
    }
}
