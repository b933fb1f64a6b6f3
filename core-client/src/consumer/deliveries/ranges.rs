//! A set of record indices of one batch, kept as sorted ranges.

use std::ops::Range;
use std::slice;

/// Sorted, disjoint, non-adjacent inclusive ranges. A fully acknowledged batch is a single range.
#[derive(Debug, Clone)]
pub(super) enum Ranges {
    /// Saves the job of a single record an allocation.
    One((u32, u32)),
    List(Vec<(u32, u32)>),
}

impl Default for Ranges {
    fn default() -> Self {
        Ranges::List(Vec::new())
    }
}

impl Ranges {
    pub fn of(index: u32) -> Self {
        Ranges::One((index, index))
    }

    fn as_slice(&self) -> &[(u32, u32)] {
        match self {
            Ranges::One(range) => slice::from_ref(range),
            Ranges::List(list) => list,
        }
    }

    fn as_mut_slice(&mut self) -> &mut [(u32, u32)] {
        match self {
            Ranges::One(range) => slice::from_mut(range),
            Ranges::List(list) => list,
        }
    }

    /// Replaces the ranges at these positions.
    fn splice(&mut self, positions: Range<usize>, ranges: impl IntoIterator<Item = (u32, u32)>) {
        let mut list = match std::mem::take(self) {
            Ranges::One(range) => vec![range],
            Ranges::List(list) => list,
        };
        list.splice(positions, ranges);
        *self = Ranges::List(list);
    }

    pub fn is_empty(&self) -> bool {
        self.as_slice().is_empty()
    }

    /// Returns the number of ranges, which determines the memory use.
    pub fn count(&self) -> usize {
        self.as_slice().len()
    }

    /// Returns the number of indices.
    pub fn total(&self) -> u64 {
        self.as_slice().iter().map(|&(start, end)| u64::from(end - start) + 1).sum()
    }

    pub fn contains(&self, index: u32) -> bool {
        self.end_of(index).is_some()
    }

    /// The last index of the range that holds `index`.
    pub fn end_of(&self, index: u32) -> Option<u32> {
        let at = self.as_slice().partition_point(|&(_, end)| end < index);
        self.as_slice().get(at).filter(|&&(start, _)| start <= index).map(|&(_, end)| end)
    }

    /// Adds `start..=end` and returns how many indices were new.
    pub fn insert(&mut self, start: u32, end: u32) -> u64 {
        debug_assert!(start <= end);
        // Records are mostly acknowledged in order.
        if let Some((_, last)) = self.as_mut_slice().last_mut()
            && last.checked_add(1) == Some(start)
        {
            *last = end;
            return u64::from(end - start) + 1;
        }
        // Merge all ranges that overlap or adjoin the new one.
        let first = self.as_slice().partition_point(|&(_, e)| e.saturating_add(1) < start);
        let last = self.as_slice().partition_point(|&(s, _)| s <= end.saturating_add(1));
        let mut low = start;
        let mut high = end;
        let mut known = 0;
        for &(s, e) in self.as_slice().get(first..last).unwrap_or_default() {
            let (from, to) = (s.max(start), e.min(end));
            if from <= to {
                known += u64::from(to - from) + 1;
            }
            low = low.min(s);
            high = high.max(e);
        }
        self.splice(first..last, [(low, high)]);
        u64::from(end - start) + 1 - known
    }

    /// Removes one index; false if it was not there.
    pub fn remove(&mut self, index: u32) -> bool {
        self.remove_range(index, index) > 0
    }

    /// Removes `start..=end` and returns how many indices were there.
    pub fn remove_range(&mut self, start: u32, end: u32) -> u64 {
        // Records are mostly taken in order.
        if let Some((first, last)) = self.as_mut_slice().first_mut()
            && *first == start
            && (start..*last).contains(&end)
        {
            *first = end + 1;
            return u64::from(end - start) + 1;
        }
        let (first, last) = (
            self.as_slice().partition_point(|&(_, e)| e < start),
            self.as_slice().partition_point(|&(s, _)| s <= end),
        );
        let overlapping = self.as_slice().get(first..last).unwrap_or_default();
        let removed = overlapping.iter().map(|&(s, e)| u64::from(e.min(end) - s.max(start)) + 1).sum();
        let left = overlapping.first().filter(|(s, _)| *s < start).map(|&(s, _)| (s, start - 1));
        let right = overlapping.last().filter(|(_, e)| *e > end).map(|&(_, e)| (end + 1, e));
        self.splice(first..last, left.into_iter().chain(right));
        removed
    }

    /// Returns the first and the last index of each range.
    pub fn iter(&self) -> impl Iterator<Item = (u32, u32)> + Clone {
        self.as_slice().iter().copied()
    }

    /// Takes up to `limit` of the lowest indices of the first range.
    pub fn take_first(&mut self, limit: u32) -> Option<(u32, u32)> {
        let &(start, end) = self.as_slice().first()?;
        if limit == 0 {
            return None;
        }
        let taken = end.min(start.saturating_add(limit - 1));
        self.remove_range(start, taken);
        Some((start, taken))
    }

    /// Moves everything of `other` into this set.
    pub fn absorb(&mut self, other: &mut Ranges) {
        if self.as_slice().is_empty() {
            std::mem::swap(self, other);
            return;
        }
        for (start, end) in std::mem::take(other).iter() {
            self.insert(start, end);
        }
    }

    pub fn clear(&mut self) {
        *self = Ranges::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn adjacent_ranges_are_merged() {
        let mut ranges = Ranges::default();
        assert_eq!(ranges.insert(0, 3), 4);
        assert_eq!(ranges.insert(8, 9), 2);
        assert_eq!(ranges.insert(4, 7), 4);
        assert_eq!(ranges.as_slice(), [(0, 9)]);
        assert_eq!(ranges.insert(2, 11), 2);
        assert_eq!(ranges.count(), 1);
    }

    #[test]
    fn the_last_index_does_not_overflow() {
        let mut ranges = Ranges::default();
        assert_eq!(ranges.insert(u32::MAX, u32::MAX), 1);
        assert_eq!(ranges.insert(0, u32::MAX), u64::from(u32::MAX));
        assert!(ranges.contains(u32::MAX));
        assert!(ranges.remove(u32::MAX));
        assert_eq!(ranges.total(), u64::from(u32::MAX));
    }

    proptest::proptest! {
        #[test]
        fn behaves_like_a_set(steps in proptest::collection::vec((0u8..3, 0u32..40, 0u32..6), 0..80)) {
            let (mut ranges, mut model) = (Ranges::of(20), BTreeSet::from([20]));
            for (what, index, width) in steps {
                match what {
                    0 => {
                        let new = (index..=index + width).filter(|i| model.insert(*i)).count();
                        assert_eq!(ranges.insert(index, index + width), new as u64);
                    }
                    1 => assert_eq!(ranges.remove(index), model.remove(&index)),
                    _ => {
                        if let Some((start, end)) = ranges.take_first(width) {
                            assert!(end - start < width);
                            for i in start..=end {
                                assert_eq!(model.pop_first(), Some(i));
                            }
                        } else {
                            assert!(width == 0 || model.is_empty());
                        }
                    }
                }
                assert_eq!(ranges.total(), model.len() as u64);
                for i in 0..50 {
                    assert_eq!(ranges.contains(i), model.contains(&i));
                }
                for pair in ranges.as_slice().windows(2) {
                    assert!(pair[0].1 + 1 < pair[1].0, "{ranges:?}");
                }
            }
        }
    }
}
