//! Converts between the LSNs of an engine and those of its callers, for a shard whose LSNs jump.

use crate::batch::{Gap, ReadChunk};
use crate::shard::Lsn;

/// A discontinuity in a shard's LSNs: the engine's LSN `after + 1` is the public LSN `first`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Jump {
    pub(crate) after: Lsn,
    pub(crate) first: Lsn,
}

/// The jumps of one shard, ascending in both fields. The default has none, and changes no LSN.
///
/// The engine sees *stored* LSNs, and its callers see *public* ones. A public LSN that a jump skips stands for the
/// position between the two batches around it.
#[derive(Debug, Clone, Copy, Default)]
pub struct LsnMap<'a>(pub(crate) &'a [Jump]);

impl LsnMap<'_> {
    /// Converts the LSN of a batch, or an inclusive upper bound.
    pub(crate) fn public(self, stored: Lsn) -> Lsn {
        let jump = self.0.iter().rfind(|jump| jump.after < stored);
        jump.map_or(stored, |jump| jump.first.saturating_add(stored - jump.after - 1))
    }

    /// Converts an inclusive lower bound. The result follows the previous batch directly.
    pub(crate) fn public_from(self, stored: Lsn) -> Lsn {
        stored.checked_sub(1).map_or(0, |before| self.public(before).saturating_add(1))
    }

    /// Converts an inclusive upper bound, such as a trim point or an acknowledged position.
    pub(crate) fn stored_up_to(self, public: Lsn) -> Lsn {
        let (passed, ahead) = self.0.split_at(self.0.partition_point(|jump| jump.first <= public));
        let stored =
            passed.last().map_or(public, |jump| (public - jump.first).saturating_add(jump.after + 1));
        ahead.first().map_or(stored, |jump| stored.min(jump.after))
    }

    /// Converts the start of a read.
    pub(crate) fn stored_from(self, public: Lsn) -> Lsn {
        public.checked_sub(1).map_or(0, |before| self.stored_up_to(before).saturating_add(1))
    }

    /// Converts the result of a read that began at the public LSN `from`.
    pub(crate) fn public_chunk(self, from: Lsn, mut chunk: ReadChunk) -> ReadChunk {
        if self.0.is_empty() {
            return chunk;
        }
        let public =
            |gap: Gap| Gap { from: self.public_from(gap.from).max(from), to: self.public(gap.to), ..gap };
        chunk.gap = chunk.gap.map(public);
        chunk.batches.iter_mut().for_each(|batch| batch.lsn = self.public(batch.lsn));
        chunk.next = self.public_from(chunk.next).max(from);
        chunk
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_bound_selects_the_same_batches_on_both_sides(
            steps in prop::collection::vec((1..4u64, 1..6u64), 0..4),
        ) {
            let (mut jumps, mut after) = (Vec::new(), 0);
            for (batches, skipped) in steps {
                after += batches;
                jumps.push(Jump { after, first: LsnMap(&jumps).public(after) + skipped });
            }
            let map = LsnMap(&jumps);
            for stored in 1..after + 3 {
                let public = map.public(stored);
                prop_assert!(map.public(stored - 1) < public);
                for bound in (0..40).chain([u64::MAX]) {
                    prop_assert_eq!(public <= bound, stored <= map.stored_up_to(bound));
                    prop_assert_eq!(public >= bound, stored >= map.stored_from(bound));
                    prop_assert_eq!(stored >= bound, public >= map.public_from(bound));
                }
            }
        }
    }

    #[test]
    fn a_read_that_finds_nothing_stays_at_its_position() {
        let map = LsnMap(&[Jump { after: 5, first: 100 }]);
        for from in [0, 5, 6, 50, 100, 101, u64::MAX] {
            let empty = ReadChunk { next: map.stored_from(from), ..ReadChunk::default() };
            assert_eq!(map.public_chunk(from, empty).next, from);
        }
    }
}
