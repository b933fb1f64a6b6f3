//! Producer fences: the epoch that a producer has claimed in a shard.
//!
//! Each fence is a message on its own subject, next to the shard's records. A frame with that producer's stamps is
//! stored only if the subject still ends with the fence that the sender knew. The servers check this atomically with
//! the shard's precondition, so a batch of an earlier epoch is rejected however late it arrives. Readers never see
//! fences, and nodes of the first release ignore them.

use super::frame_header::Batch;
use hstream_store::{ProducerStamp, Result, ShardId, StampError};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The epoch that a producer has claimed in a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fence {
    pub producer: u128,
    pub epoch: u32,
    /// Sequence of the fence message.
    pub seq: u64,
}

/// The fences of a lane.
#[derive(Debug, Default)]
pub struct Fences(Mutex<BTreeMap<(ShardId, u128), (u32, u64)>>);

impl Fences {
    /// Records a fence that was observed or that this node stored.
    pub fn observe(&self, shard: ShardId, fence: Fence) {
        let Fence { producer, epoch, seq } = fence;
        let mut taken = self.0.lock();
        let known = taken.entry((shard, producer)).or_default();
        if seq > known.1 {
            *known = (epoch, seq);
        }
    }

    /// Drops the fences of a deleted shard.
    pub fn leave(&self, shard: ShardId) {
        self.0.lock().retain(|(of, _), _| *of != shard);
    }

    /// Returns the fences of a shard.
    pub fn of(&self, shard: ShardId) -> Vec<Fence> {
        let taken = self.0.lock();
        let fences = taken.range((shard, 0)..=(shard, u128::MAX));
        fences.map(|(&(_, producer), &(epoch, seq))| Fence { producer, epoch, seq }).collect()
    }

    /// Returns a producer's fence.
    pub fn find(&self, shard: ShardId, producer: u128) -> Option<Fence> {
        let taken = self.0.lock().get(&(shard, producer)).copied();
        taken.map(|(epoch, seq)| Fence { producer, epoch, seq })
    }

    /// Whether none of these fences of a shard has been replaced.
    pub fn stand(&self, shard: ShardId, fences: &[Fence]) -> bool {
        let stands = |fence: &Fence| self.find(shard, fence.producer).is_none_or(|now| now.seq <= fence.seq);
        fences.iter().all(stands)
    }

    /// Checks a stamp against the known fence of its producer.
    ///
    /// # Errors
    /// [`StampError::Fenced`].
    pub fn check(&self, shard: ShardId, stamp: &ProducerStamp) -> Result<(), StampError> {
        self.find(shard, stamp.producer()).map_or(Ok(()), |fence| fence.check(stamp))
    }
}

impl Fence {
    /// Checks a stamp against this fence.
    ///
    /// # Errors
    /// [`StampError::Fenced`].
    pub fn check(&self, stamp: &ProducerStamp) -> Result<(), StampError> {
        if stamp.producer() == self.producer && stamp.epoch < self.epoch {
            return Err(StampError::Fenced { current: self.epoch, got: stamp.epoch });
        }
        Ok(())
    }

    /// Whether any of these batches belongs to this fence's producer.
    pub fn is_about(&self, batches: &[Batch]) -> bool {
        batches.iter().any(|batch| batch.stamp.is_some_and(|stamp| stamp.producer() == self.producer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_fence_of_each_producer_counts_in_its_shard() {
        let fences = Fences::default();
        let fence = |producer, epoch, seq| Fence { producer, epoch, seq };
        for (shard, fence) in [(7, fence(1, 3, 10)), (7, fence(2, 9, 11)), (8, fence(1, 5, 12))] {
            fences.observe(shard, fence);
        }
        // The follower delivers an older fence after the newer one was acknowledged.
        fences.observe(7, fence(1, 4, 20));
        fences.observe(7, fence(1, 3, 10));
        assert_eq!(fences.of(7), [fence(1, 4, 20), fence(2, 9, 11)]);
        let check = |shard, id, epoch| fences.check(shard, &ProducerStamp { id, epoch, sequence: 0 });
        assert_eq!(check(7, 1, 3), Err(StampError::Fenced { current: 4, got: 3 }));
        assert!(!fences.stand(7, &[fence(2, 9, 11), fence(1, 3, 10)]) && fences.stand(7, &fences.of(7)));
        assert_eq!((check(7, 1, 4), check(7, 3, 0), check(9, 1, 0)), (Ok(()), Ok(()), Ok(())));
        fences.leave(7);
        assert_eq!((fences.of(7), fences.of(8)), (vec![], vec![fence(1, 5, 12)]));
    }
}
