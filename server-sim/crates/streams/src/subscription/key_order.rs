//! The queue of each key's unsettled records, for one shard whose keys are tracked.
//!
//! A queue releases its records for delivery in order. When a consumer gives one of them back, the queue closes until
//! no consumer holds a record of the key, and then begins again with its first record.
//!
//! Keys are compared by hash. A collision makes two keys wait for each other, which never breaks their order.

use super::part::Part;
use super::record_state::Stage;
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_store::Lsn;
use prost::Message;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// Schedules store these hashes, so the function must not change.
pub(super) type KeyHash = u64;

/// The hash of the records without a key.
pub(super) const NO_KEY: KeyHash = 0x2d06_8005_38d3_94c2;

/// The approximate memory use of a key, and of each of its records.
const KEY_BYTES: usize = 100;
const RECORD_BYTES: usize = 72;

/// After a failure, a key releases this many records at once, and one more for each that is settled. A consumer returns
/// them at the next failure, so sending the whole backlog each time would cost its square.
const ALLOWANCE_AFTER_FAILURE: u64 = 16;

/// The fields of `HStreamRecord` that lead to its key. Decoding it copies neither attributes nor payload.
#[derive(Message)]
struct KeyedRecord {
    #[prost(message, optional, tag = "1")]
    header: Option<KeyedHeader>,
}

#[derive(Message)]
struct KeyedHeader {
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
}

/// Returns the hashed keys of some records of a batch. A malformed record has the empty key.
pub(super) fn keys(batch: &Unpacked, indexes: &Range<u32>) -> Option<Vec<KeyHash>> {
    let records = batch.records().get(indexes.start as usize..indexes.end as usize)?;
    let hash = |record: &Bytes| {
        let header = KeyedRecord::decode(record.clone()).ok().and_then(|record| record.header);
        xxh3_64(&header.map(|header| header.key).unwrap_or_default())
    };
    Some(records.iter().map(hash).collect())
}

/// How many records of a key may be on their way at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyRule {
    /// One, for consumers that do not keep the order themselves.
    Single,
    /// Several for one consumer, of which at most this many have not started.
    Runs { max_unstarted: u64 },
}

impl KeyRule {
    pub(super) const UNLIMITED: KeyRule = KeyRule::Runs { max_unstarted: u64::MAX };

    pub(super) fn limits_backlogs(self) -> bool {
        self != KeyRule::Single && self != KeyRule::UNLIMITED
    }
}

/// The records that a queue may release.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Gate {
    #[default]
    Open,
    /// None, until no consumer has a record of the key.
    Closed,
    /// Only the failed ones at its front. The others follow when those are settled.
    Retrying,
}

#[derive(Debug, Default)]
pub(super) struct KeyQueue {
    pub(super) gate: Gate,
    /// Settled records stay until they are at the front.
    records: VecDeque<Part>,
    /// The number of records that have left the front.
    passed: u64,
    /// The number of `records` that are released.
    cursor: usize,
    /// The numbers of unsettled records: all, the released ones, those of them that have not started, and the held
    /// ones.
    open: u64,
    released: u64,
    unstarted: u64,
    held: u64,
    /// The calls from before a crash that still work on the key.
    calls: u64,
    /// When its first record first failed.
    failed_at: Option<Instant>,
    /// The limit on `released` since a failure.
    allowance: Option<u64>,
}

impl KeyQueue {
    pub(super) fn first(&self) -> Option<Part> {
        self.records.front().copied()
    }

    pub(super) fn has_released(&self) -> bool {
        self.released > 0
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.held + self.calls > 0
    }

    /// Returns whether consumers hold all its records, and none of those has come back.
    pub(super) fn is_all_held(&self) -> bool {
        self.gate == Gate::Open && self.held == self.open
    }

    pub(super) fn has_room(&self, rule: KeyRule, is_retry: bool) -> bool {
        let is_allowed = is_retry || self.allowance.is_none_or(|allowance| self.released < allowance);
        match rule {
            KeyRule::Single => self.released == 0,
            KeyRule::Runs { max_unstarted } => is_allowed && self.unstarted < max_unstarted,
        }
    }

    pub(super) fn exceeds(&self, rule: KeyRule) -> bool {
        match rule {
            KeyRule::Single => self.released > 1,
            KeyRule::Runs { max_unstarted } => self.unstarted > max_unstarted,
        }
    }

    /// Returns whether a further record could be released at once.
    pub(super) fn is_flowing(&self, rule: KeyRule) -> bool {
        self.gate == Gate::Open && self.cursor == self.records.len() && self.has_room(rule, false)
    }

    /// Returns the records that are not released, in order. Some may be settled.
    pub(super) fn unreleased(&self) -> impl Iterator<Item = Part> {
        self.records.range(self.cursor..).copied()
    }

    /// Releases the next record, which is in this stage, or passes over it if it is settled.
    pub(super) fn release(&mut self, stage: Option<Stage>) {
        self.cursor += 1;
        self.released += u64::from(stage.is_some());
        self.unstarted += u64::from(stage.is_some_and(Stage::is_queued));
    }

    /// Closes the gate. Returns the records that were released, some of which may be settled.
    pub(super) fn close(&mut self) -> Vec<Part> {
        self.gate = Gate::Closed;
        self.released = 0;
        self.unstarted = 0;
        let released = std::mem::take(&mut self.cursor);
        self.records.range(..released).copied().collect()
    }

    /// Returns the number of records that wait for the first one.
    fn held_back(&self) -> u64 {
        self.open.saturating_sub(self.released.max(self.held).max(1))
    }
}

/// A key whose first record has failed, and holds back others.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stall {
    pub(super) record: Part,
    pub(super) held_back: u64,
    pub(super) since: Instant,
}

#[derive(Debug)]
pub(super) struct KeyOrder {
    pub(super) rule: KeyRule,
    /// Whether the records without a key share a queue. Otherwise they wait for no record.
    orders_keyless: bool,
    /// The key of each unsettled record, and its number in that queue.
    places: BTreeMap<Part, (KeyHash, u64)>,
    queues: HashMap<KeyHash, KeyQueue>,
    /// The keys whose first record has failed, by the time of that.
    failures: BTreeSet<(Instant, KeyHash)>,
    occupied_keys: u64,
}

impl KeyOrder {
    pub(super) fn new(rule: KeyRule, orders_keyless: bool) -> Self {
        KeyOrder {
            rule,
            orders_keyless,
            places: BTreeMap::new(),
            queues: HashMap::new(),
            failures: BTreeSet::new(),
            occupied_keys: 0,
        }
    }

    /// Returns the approximate memory use.
    pub(super) fn bytes(&self) -> usize {
        self.queues.len() * KEY_BYTES + self.places.len() * RECORD_BYTES
    }

    pub(super) fn orders(&self, key: KeyHash) -> bool {
        self.orders_keyless || key != NO_KEY
    }

    /// Returns whether new records of a key enter a queue. Those without a key do while the backlogs are limited,
    /// because consumers run them in one lane.
    pub(super) fn has_queue_for(&self, key: KeyHash) -> bool {
        self.orders(key) || self.rule.limits_backlogs()
    }

    pub(super) fn has_keyed_records(&self) -> bool {
        !self.places.is_empty()
    }

    pub(super) fn keys(&self) -> Vec<KeyHash> {
        let mut keys: Vec<KeyHash> = self.queues.keys().copied().collect();
        // The order of a hash map would make simulations differ between runs.
        keys.sort_unstable();
        keys
    }

    pub(super) fn key_of(&self, record: Part) -> Option<KeyHash> {
        self.places.get(&record).map(|(key, _)| *key)
    }

    /// Returns the records among `indexes` of a batch that are in a queue, each with its key.
    pub(super) fn among(&self, lsn: Lsn, indexes: Range<u32>) -> Vec<(Part, KeyHash, u64)> {
        let records = Part { lsn, first: indexes.start }..Part { lsn, first: indexes.end };
        self.places.range(records).map(|(record, (key, number))| (*record, *key, *number)).collect()
    }

    /// Returns whether an earlier record of the same key is unsettled.
    pub(super) fn has_predecessor(&self, record: Part) -> bool {
        let queue = self.key_of(record).and_then(|key| self.queues.get(&key));
        queue.is_some_and(|queue| queue.first() != Some(record))
    }

    /// Returns the queue of a key. Call [`KeyOrder::tidy`] unless a record is added to it.
    pub(super) fn queue(&mut self, key: KeyHash) -> &mut KeyQueue {
        self.queues.entry(key).or_default()
    }

    /// Adds the next record of a key, as not released.
    pub(super) fn push(&mut self, record: Part, key: KeyHash, is_held: bool) -> &mut KeyQueue {
        let queue = self.queues.entry(key).or_default();
        self.places.insert(record, (key, queue.passed + queue.records.len() as u64));
        queue.records.push_back(record);
        queue.open += 1;
        queue.held += u64::from(is_held);
        queue
    }

    /// Counts a record that moves to another stage, or is settled. Returns whether it is released.
    pub(super) fn update(&mut self, place: (Part, KeyHash, u64), from: Stage, to: Option<Stage>) -> bool {
        let (record, key, number) = place;
        let Some(queue) = self.queues.get_mut(&key) else { return false };
        let is_released = number < queue.passed + queue.cursor as u64;
        queue.held = queue.held + u64::from(to.is_some_and(Stage::is_held)) - u64::from(from.is_held());
        if is_released {
            queue.unstarted += u64::from(to.is_some_and(Stage::is_queued));
            queue.unstarted -= u64::from(from.is_queued());
        }
        if to.is_some() {
            return is_released;
        }
        self.places.remove(&record);
        queue.open -= 1;
        queue.released -= u64::from(is_released);
        queue.allowance = queue.allowance.map(|allowance| allowance + 1);
        if number == queue.passed {
            if let Some(failed_at) = queue.failed_at.take() {
                self.failures.remove(&(failed_at, key));
            }
            // If the queue has no other settled record, the next one needs no look-up.
            while queue.records.len() as u64 > queue.open
                && queue.first().is_some_and(|first| first == record || !self.places.contains_key(&first))
            {
                queue.records.pop_front();
                queue.passed += 1;
                queue.cursor = queue.cursor.saturating_sub(1);
            }
        }
        is_released
    }

    /// Notes that a record has failed. That stalls its key if it is the first one.
    pub(super) fn note_failure(&mut self, record: Part, key: KeyHash) {
        let Some(queue) = self.queues.get_mut(&key) else { return };
        queue.allowance = Some(ALLOWANCE_AFTER_FAILURE);
        if queue.first() == Some(record) {
            self.failures.insert((*queue.failed_at.get_or_insert_with(Instant::now), key));
        }
    }

    /// Removes the queue of a key if it is unused.
    pub(super) fn tidy(&mut self, key: KeyHash) {
        if self.queues.get(&key).is_some_and(|queue| queue.open + queue.calls == 0) {
            self.queues.remove(&key);
        }
        if self.queues.is_empty() {
            self.queues.shrink_to(1024);
        }
    }

    /// Returns the number of keys on which calls from before a crash still work.
    pub(super) fn occupied_keys(&self) -> u64 {
        self.occupied_keys
    }

    pub(super) fn occupy(&mut self, key: KeyHash) {
        let queue = self.queues.entry(key).or_default();
        self.occupied_keys += u64::from(queue.calls == 0);
        queue.calls += 1;
    }

    pub(super) fn vacate(&mut self, key: KeyHash) {
        if let Some(queue) = self.queues.get_mut(&key).filter(|queue| queue.calls > 0) {
            queue.calls -= 1;
            self.occupied_keys -= u64::from(queue.calls == 0);
        }
    }

    /// Returns the key that has stalled first. It examines at most `limit` keys.
    pub(super) fn longest_stall(&self, limit: usize) -> Option<Stall> {
        let stall = |(since, key): &(Instant, KeyHash)| {
            let queue = self.queues.get(key)?;
            Some(Stall { record: queue.first()?, held_back: queue.held_back(), since: *since })
        };
        self.failures.iter().take(limit).filter_map(stall).find(|stall| stall.held_back > 0)
    }

    /// Returns the oldest of the records that hold back the most others, and the number of those. It examines the
    /// `limit` oldest records.
    pub(super) fn most_blocking(&self, limit: usize) -> Option<(Part, u64)> {
        let first_of_key = |(record, (key, _)): (&Part, &(KeyHash, u64))| {
            let queue = self.queues.get(key)?;
            (queue.first() == Some(*record)).then(|| (*record, queue.held_back()))
        };
        let firsts = self.places.iter().take(limit).filter_map(first_of_key);
        firsts.min_by_key(|(_, held_back)| Reverse(*held_back))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_without_a_key_have_the_hash_of_no_bytes() {
        assert_eq!(NO_KEY, xxh3_64(b""));
    }
}
