//! Shares a subscription's ack window fairly among its consumers.
//!
//! `maxUnackedRecords` applies to all consumers together, so one that never acknowledges could stall the
//! others. Each consumer therefore has half of an even share reserved. Large batches are sent in steps of a
//! quarter of an even share, so that several shards and consumers make progress at once.

use super::ConsumerId;
use std::collections::HashMap;

/// The window's capacity and each attached consumer's use of it.
#[derive(Debug)]
pub(super) struct FairShares {
    max: u64,
    /// The records that consumers hold, including departed ones.
    unacked: u64,
    held: HashMap<ConsumerId, ConsumerLoad>,
    /// Those of them whose consumers' leases have expired, and their sum.
    expired: HashMap<ConsumerId, u64>,
    expired_records: u64,
    /// The reservation per consumer: half of an even share.
    part: u64,
    /// A quarter of an even share, at least one record.
    step: u64,
    /// Total unused reservation of the consumers that own shards.
    lacking: u64,
}

#[derive(Debug, Default)]
struct ConsumerLoad {
    records: u64,
    /// Remaining record limit, or `None` if unlimited.
    wants: Option<u64>,
    owns_shards: bool,
}

impl ConsumerLoad {
    fn lacks(&self, part: u64) -> u64 {
        if self.owns_shards { part.saturating_sub(self.records) } else { 0 }
    }

    fn was_sent(&mut self, records: u64) {
        self.wants = self.wants.map(|wants| wants.saturating_sub(records));
    }
}

impl FairShares {
    pub(super) fn new(max: u64) -> Self {
        FairShares {
            max,
            unacked: 0,
            held: HashMap::new(),
            expired: HashMap::new(),
            expired_records: 0,
            part: 0,
            step: 1,
            lacking: 0,
        }
    }

    /// Changes the capacity. Call [`FairShares::share_among`] afterwards.
    pub(super) fn resize(&mut self, max: u64) {
        self.max = max;
    }

    /// Returns the number of records that consumers hold.
    pub(super) fn unacked(&self) -> u64 {
        self.unacked
    }

    /// Returns the free capacity of the whole window.
    pub(super) fn free(&self) -> u64 {
        self.max.saturating_sub(self.unacked - self.expired_records)
    }

    /// Frees the capacity of the `records` that a consumer holds after its lease has expired.
    pub(super) fn expire(&mut self, consumer: ConsumerId, records: u64) {
        if records > 0 {
            self.expired_records += records;
            self.expired_records -= self.expired.insert(consumer, records).unwrap_or(0);
        }
    }

    /// Returns whether a consumer holds no record.
    pub(super) fn holds_nothing(&self, consumer: ConsumerId) -> bool {
        self.held.get(&consumer).is_none_or(|held| held.records == 0)
    }

    /// Adds a consumer.
    pub(super) fn attach(&mut self, consumer: ConsumerId) {
        self.held.entry(consumer).or_default();
    }

    /// Limits the total number of records that a consumer receives from now on.
    pub(super) fn limit(&mut self, consumer: ConsumerId, records: u64) {
        if let Some(held) = self.held.get_mut(&consumer) {
            held.wants = Some(records);
        }
    }

    /// Returns a consumer's remaining record limit, ignoring the window.
    pub(super) fn wants(&self, consumer: ConsumerId) -> u64 {
        self.held.get(&consumer).and_then(|held| held.wants).unwrap_or(u64::MAX)
    }

    /// Removes a consumer. Its records stay unacknowledged.
    pub(super) fn detach(&mut self, consumer: ConsumerId) {
        self.held.remove(&consumer);
    }

    /// Recomputes the shares. Call this after every [`FairShares::attach`] and [`FairShares::detach`].
    pub(super) fn share_among(&mut self, owns_shards: impl Fn(ConsumerId) -> bool) {
        let mut owners = 0;
        for (id, held) in &mut self.held {
            held.owns_shards = owns_shards(*id);
            owners += u64::from(held.owns_shards);
        }
        self.part = self.max.checked_div(2 * owners).unwrap_or(0);
        self.step = self.max.checked_div(4 * owners).unwrap_or(0).max(1);
        self.lacking = self.held.values().map(|held| held.lacks(self.part)).sum();
    }

    /// Counts records that a consumer begins to hold.
    pub(super) fn take(&mut self, consumer: ConsumerId, records: u64) {
        self.unacked += records;
        self.change(consumer, |held| held + records);
        self.held.entry(consumer).and_modify(|held| held.was_sent(records));
    }

    /// Counts records that a consumer no longer holds.
    pub(super) fn give_back(&mut self, consumer: ConsumerId, records: u64) {
        self.unacked -= records;
        if self.expired_records > 0
            && let Some(expired) = self.expired.remove(&consumer)
        {
            self.expired_records -= expired;
            self.expire(consumer, expired.saturating_sub(records));
        }
        self.change(consumer, |held| held - records);
    }

    fn change(&mut self, consumer: ConsumerId, change: impl FnOnce(u64) -> u64) {
        if let Some(held) = self.held.get_mut(&consumer) {
            self.lacking -= held.lacks(self.part);
            held.records = change(held.records);
            self.lacking += held.lacks(self.part);
        }
    }

    /// Returns the number of records that can be sent to a consumer now.
    pub(super) fn room(&self, consumer: ConsumerId) -> u64 {
        let Some(held) = self.held.get(&consumer) else { return 0 };
        let free = self.free();
        let of_others = self.lacking - held.lacks(self.part);
        // An idle consumer gets one step, even from the reservations of others.
        let least = if held.records == 0 { free.min(self.step) } else { 0 };
        free.saturating_sub(of_others).max(least).min(held.wants.unwrap_or(u64::MAX))
    }

    /// Returns the number of records per part of a large batch, and per shard in one turn.
    pub(super) fn step(&self) -> u64 {
        self.step
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ConsumerId = ConsumerId(1);
    const B: ConsumerId = ConsumerId(2);

    fn shares(max: u64, consumers: &[ConsumerId]) -> FairShares {
        let mut shares = FairShares::new(max);
        consumers.iter().for_each(|consumer| shares.attach(*consumer));
        shares.share_among(|_| true);
        shares
    }

    #[test]
    fn sole_consumer_gets_the_whole_window() {
        let mut shares = shares(10, &[A]);
        shares.take(A, 9);
        assert_eq!(shares.room(A), 1);
        shares.attach(B);
        shares.share_among(|consumer| consumer == A);
        assert_eq!(shares.room(A), 1, "one that owns nothing needs nothing");
        shares.take(A, 1);
        assert_eq!((shares.room(A), shares.room(B)), (0, 0));
    }

    #[test]
    fn silent_consumer_leaves_other_consumers_their_share() {
        let mut shares = shares(100, &[A, B]);
        assert_eq!((shares.room(A), shares.step()), (75, 12));
        shares.take(A, 75);
        assert_eq!((shares.room(A), shares.room(B)), (0, 25));
        shares.take(B, 25);
        assert_eq!((shares.room(A), shares.room(B)), (0, 0));
        shares.give_back(B, 5);
        assert_eq!((shares.room(A), shares.room(B)), (0, 5));
        shares.detach(B);
        shares.share_among(|_| true);
        assert_eq!(shares.room(A), 5);
    }

    #[test]
    fn idle_consumer_gets_room_even_if_the_window_is_nearly_full() {
        let mut shares = shares(100, &[A]);
        shares.take(A, 90);
        for consumer in 2..6 {
            shares.attach(ConsumerId(consumer));
        }
        shares.share_among(|_| true);
        assert_eq!((shares.room(A), shares.room(B)), (0, 5));
        shares.take(B, 5);
        assert_eq!(shares.room(B), 0);
    }

    #[test]
    fn record_limit_is_not_replenished_by_acknowledgements() {
        let mut shares = shares(100, &[A, B]);
        shares.limit(A, 5);
        assert_eq!((shares.room(A), shares.wants(A), shares.wants(B)), (5, 5, u64::MAX));
        shares.take(A, 3);
        shares.give_back(A, 3);
        assert_eq!(shares.room(A), 2);
        shares.take(A, 2);
        assert_eq!((shares.room(A), shares.wants(A)), (0, 0));
    }

    #[test]
    fn zero_window_has_no_room() {
        assert_eq!(shares(0, &[A]).room(A), 0);
    }

    proptest::proptest! {
        #[test]
        fn cached_total_shortfall_matches_the_sum_over_consumers(
            max in 0u64..50,
            steps in proptest::collection::vec((0u8..4, 0u64..4, 0u64..4, 0u64..9), 0..80)
        ) {
            let mut shares = FairShares::new(max);
            for (step, one, other, records) in steps {
                let (one, other) = (ConsumerId(one), ConsumerId(other));
                let held = shares.held.get(&one).map(|held| held.records);
                match (step, held) {
                    (0, None) => {
                        shares.attach(one);
                        shares.share_among(|consumer| consumer != other);
                    }
                    (1, Some(_)) => {
                        shares.detach(one);
                        shares.share_among(|consumer| consumer != other);
                    }
                    (2, Some(_)) => shares.take(one, records.min(shares.room(one))),
                    (3, Some(held)) => shares.give_back(one, held.min(records)),
                    _ => {}
                }
                let lacking: u64 = shares.held.values().map(|held| held.lacks(shares.part)).sum();
                proptest::prop_assert_eq!(shares.lacking, lacking);
                proptest::prop_assert!(shares.unacked <= max);
            }
        }
    }
}
