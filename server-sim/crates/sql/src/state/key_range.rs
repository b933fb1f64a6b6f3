//! Ranges of byte keys.

/// The keys from `start` up to, but without, `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) start: Vec<u8>,
    /// `None` if the range has no upper bound.
    pub(crate) end: Option<Vec<u8>>,
}

impl KeyRange {
    pub(crate) const ALL: KeyRange = KeyRange { start: Vec::new(), end: None };

    /// The keys that are greater than `key`.
    pub(crate) fn after(key: &[u8]) -> KeyRange {
        KeyRange { start: [key, &[0]].concat(), end: None }
    }

    /// The keys that begin with `prefix`.
    pub(crate) fn prefix(prefix: &[u8]) -> KeyRange {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        KeyRange {
            start: prefix.to_vec(),
            end: last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat()),
        }
    }

    fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Sorts ranges, merges those that overlap, and drops empty ones.
    pub(crate) fn union(mut ranges: Vec<KeyRange>) -> Vec<KeyRange> {
        ranges.retain(|range| range.ends_after(&range.start));
        ranges.sort_unstable_by(|one, other| one.start.cmp(&other.start));
        ranges.dedup_by(|later, earlier| {
            let overlaps = earlier.ends_after(&later.start);
            if overlaps {
                earlier.end = earlier.end.take().zip(later.end.take()).map(|(one, other)| one.max(other));
            }
            overlaps
        });
        ranges
    }

    /// The keys that are in both of two [unions](KeyRange::union).
    pub(crate) fn intersection(mut left: &[KeyRange], mut right: &[KeyRange]) -> Vec<KeyRange> {
        let mut common = Vec::new();
        while let ([one, left_rest @ ..], [other, right_rest @ ..]) = (left, right) {
            let first_to_end;
            (first_to_end, left, right) = match &one.end {
                Some(end) if other.ends_after(end) => (one, left_rest, right),
                _ => (other, left, right_rest),
            };
            let start = std::cmp::max(&one.start, &other.start);
            if first_to_end.ends_after(start) {
                common.push(KeyRange { start: start.clone(), end: first_to_end.end.clone() });
            }
        }
        common
    }
}
