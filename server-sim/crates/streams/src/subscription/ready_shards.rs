//! Schedules the shards of a subscription that have pending work, so that idle shards cost nothing.

use hstream_store::ShardId;
use std::collections::{BTreeSet, HashMap};
use std::ops::Bound;
use tokio::time::Instant;

/// The shards with data to deliver, and the timers of all shards.
#[derive(Debug, Default)]
pub(super) struct ReadyShards {
    /// Shards with undelivered data.
    backlog: BTreeSet<ShardId>,
    timers: BTreeSet<(Instant, ShardId)>,
    timer_of: HashMap<ShardId, Instant>,
    /// The shard served last. The next round starts after it.
    cursor: ShardId,
}

impl ReadyShards {
    /// Updates whether a shard has data, and its earliest deadline.
    pub(super) fn note(&mut self, shard: ShardId, has_data: bool, timer: Option<Instant>) {
        if has_data {
            self.backlog.insert(shard);
        } else {
            self.backlog.remove(&shard);
        }
        let old = match timer {
            Some(at) => self.timer_of.insert(shard, at),
            None => self.timer_of.remove(&shard),
        };
        if old != timer {
            if let Some(old) = old {
                self.timers.remove(&(old, shard));
            }
            if let Some(at) = timer {
                self.timers.insert((at, shard));
            }
        }
    }

    /// Forgets a shard.
    pub(super) fn remove(&mut self, shard: ShardId) {
        self.note(shard, false, None);
    }

    /// Starts a round over the shards that have data or an expired timer.
    pub(super) fn round(&self, now: Instant) -> Round {
        let due = self.timers.range(..=(now, ShardId::MAX)).map(|(_, shard)| *shard).collect();
        Round { due, start: self.cursor, last: self.cursor, wrapped: false, only_due: false }
    }

    /// Shards with data to deliver.
    pub(super) fn with_data(&self) -> impl ExactSizeIterator<Item = ShardId> {
        self.backlog.iter().copied()
    }

    /// The other shards with data to deliver, in the order in which they follow this one.
    pub(super) fn with_data_after(&self, shard: ShardId) -> impl Iterator<Item = ShardId> {
        let later = self.backlog.range((Bound::Excluded(shard), Bound::Unbounded));
        later.chain(self.backlog.range(..shard)).copied()
    }

    /// Makes the next round start after this shard.
    pub(super) fn served(&mut self, shard: ShardId) {
        self.cursor = shard;
    }

    /// Returns the earliest deadline in the future.
    pub(super) fn next_timer(&self, now: Instant) -> Option<Instant> {
        let ahead = (Bound::Excluded((now, ShardId::MAX)), Bound::Unbounded);
        self.timers.range(ahead).next().map(|(at, _)| *at)
    }
}

/// A round-robin pass that visits each ready shard at most once. [`ReadyShards`] may change during it.
#[derive(Debug)]
pub(super) struct Round {
    due: BTreeSet<ShardId>,
    start: ShardId,
    last: ShardId,
    wrapped: bool,
    only_due: bool,
}

impl Round {
    /// Marks a shard as due, unless this round has already visited it.
    pub(super) fn mark_due(&mut self, shard: ShardId) {
        self.due.insert(shard);
    }

    /// Restricts the rest of the round to shards that are due.
    pub(super) fn only_due(&mut self) {
        self.only_due = true;
    }

    /// Returns whether a shard is due.
    pub(super) fn is_due(&self, shard: ShardId) -> bool {
        self.due.contains(&shard)
    }

    /// Returns the next shard in id order, wrapping around once.
    pub(super) fn next(&mut self, ready_shards: &ReadyShards) -> Option<ShardId> {
        let first = |from: Bound<ShardId>| {
            let in_backlog = match self.only_due {
                true => None,
                false => ready_shards.backlog.range((from, Bound::Unbounded)).next(),
            };
            let in_due = self.due.range((from, Bound::Unbounded)).next();
            in_backlog.into_iter().chain(in_due).min().copied()
        };
        let found = match first(Bound::Excluded(self.last)) {
            Some(found) if !self.wrapped || found <= self.start => Some(found),
            Some(_) => None,
            None if self.wrapped => None,
            None => {
                self.wrapped = true;
                first(Bound::Unbounded).filter(|found| *found <= self.start)
            }
        };
        self.last = found?;
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn walk(ready_shards: &ReadyShards, now: Instant) -> Vec<ShardId> {
        let mut round = ready_shards.round(now);
        std::iter::from_fn(|| round.next(ready_shards)).collect()
    }

    #[test]
    fn a_round_visits_every_shard_with_data_or_a_passed_deadline_once() {
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        let mut ready_shards = ReadyShards::default();
        for shard in [2, 4, 6, 8] {
            ready_shards.note(shard, true, None);
        }
        ready_shards.note(5, false, Some(now));
        ready_shards.note(6, true, Some(now));
        ready_shards.note(7, false, Some(later));
        assert_eq!(walk(&ready_shards, now), [2, 4, 5, 6, 8]);
        ready_shards.served(5);
        assert_eq!(walk(&ready_shards, now), [6, 8, 2, 4, 5]);
        ready_shards.served(8);
        assert_eq!(walk(&ready_shards, later), [2, 4, 5, 6, 7, 8]);
        assert_eq!(ready_shards.next_timer(now), Some(later));
        ready_shards.note(7, false, None);
        assert_eq!(ready_shards.next_timer(now), None);
    }

    #[test]
    fn round_can_be_restricted_to_due_shards() {
        let now = Instant::now();
        let mut ready_shards = ReadyShards::default();
        for shard in 1..=9 {
            ready_shards.note(shard, true, None);
        }
        ready_shards.note(4, true, Some(now));
        ready_shards.served(5);
        let mut round = ready_shards.round(now);
        round.mark_due(8);
        assert_eq!(round.next(&ready_shards), Some(6));
        round.mark_due(6);
        round.only_due();
        let rest: Vec<_> = std::iter::from_fn(|| round.next(&ready_shards)).collect();
        assert_eq!(rest, [8, 4]);
        assert!([4, 8].iter().all(|shard| round.is_due(*shard)) && !round.is_due(7));
    }

    #[test]
    fn a_round_survives_shards_that_leave_on_the_way() {
        let now = Instant::now();
        let mut ready_shards = ReadyShards::default();
        for shard in 1..=4 {
            ready_shards.note(shard, true, None);
        }
        ready_shards.served(2);
        let mut round = ready_shards.round(now);
        assert_eq!(round.next(&ready_shards), Some(3));
        ready_shards.remove(3);
        ready_shards.remove(4);
        assert_eq!(round.next(&ready_shards), Some(1));
        ready_shards.remove(2);
        assert_eq!(round.next(&ready_shards), None);
    }
}
