//! The records that wait for the application, and the choice of the next ones.
//!
//! The oldest record goes first whose lane, a shard or a key, has no running handler.

use super::job_key::JobKey;
use super::ranges::Ranges;
use crate::record::{ReceivedBatch, RecordId};
use std::collections::hash_map::Entry as MapEntry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use tokio::time::Instant;

/// The records that handlers must process one at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Order {
    None,
    Shard,
    Key,
}

/// What a running handler occupies. Keys are compared by hash, so a collision only makes two keys wait for each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    None,
    Shard(u64),
    /// Several shards, named by the first.
    Shards(u64),
    Key(u64),
}

/// The arrival number of a batch, and the position of a record in it.
type Place = (u64, u32);

#[derive(Debug)]
struct Entry {
    batch: ReceivedBatch,
    /// The positions of the records that wait.
    waiting: Ranges,
    /// The records before this position are taken, or parked behind their key.
    scanned: u32,
    /// The value of [`Buffer::applied`] at its arrival.
    applied: u64,
    /// When the batch was last delivered.
    since: Instant,
    /// Whether a record of it was taken or parked. It then no longer uses a slot of `prefetch_batches`.
    is_begun: bool,
}

/// The next records that may be taken.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    arrival: u64,
    first: u32,
    /// The key, if it was parked.
    parked_key: Option<u64>,
}

impl Candidate {
    /// Returns the position of the first record in its batch.
    pub fn position(self) -> usize {
        self.first as usize
    }

    pub fn is_parked(self) -> bool {
        self.parked_key.is_some()
    }
}

/// The entries of a shard that have unscanned records.
#[derive(Debug, Default)]
struct ShardQueue {
    arrivals: VecDeque<u64>,
    /// The records of these entries, scanned or not, and their encoded size.
    records: usize,
    bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Buffer {
    /// By arrival number.
    entries: BTreeMap<u64, Entry>,
    queues: HashMap<u64, ShardQueue>,
    /// The shards by the first entry of their queue.
    oldest: BTreeMap<u64, u64>,
    /// Each shard that has a running handler, and the shard that names its lane.
    busy_shards: BTreeMap<u64, u64>,
    /// The parked records of each key that has a running handler or a record in `unparked`.
    busy_keys: HashMap<u64, VecDeque<Place>>,
    /// Parked records whose turn has come.
    unparked: VecDeque<(u64, Place)>,
    /// Redelivered records that wait for the end of the handler that still runs them, and when they arrived.
    held: Vec<(JobKey, ReceivedBatch, Instant)>,
    hasher: RandomState,
    /// The receipt number of the last reports that the server had applied when it sent the latest batch.
    pub applied: u64,
    arrivals: u64,
    batches: usize,
    bytes: usize,
    records: u64,
}

impl Buffer {
    /// Returns the number of batches that are not begun.
    pub fn batches(&self) -> usize {
        self.batches
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn records(&self) -> u64 {
        self.records
    }

    /// Returns when the batch was delivered that has been buffered longest.
    pub fn oldest_since(&self) -> Option<Instant> {
        self.entries.first_key_value().map(|(_, entry)| entry.since)
    }

    /// Adds a batch that has at least one record.
    pub fn push(&mut self, batch: ReceivedBatch, now: Instant) {
        let shard = batch.shard_id();
        let arrival = self.arrivals;
        let mut waiting = Ranges::default();
        self.arrivals += 1;
        self.batches += 1;
        self.bytes += batch.buffered_bytes();
        self.records += waiting.insert(0, batch.len() as u32 - 1);
        let queue = self.queues.entry(shard).or_default();
        if queue.arrivals.is_empty() {
            self.oldest.insert(arrival, shard);
        }
        queue.arrivals.push_back(arrival);
        (queue.records, queue.bytes) = (queue.records + batch.len(), queue.bytes + batch.encoded_bytes());
        self.entries.insert(
            arrival,
            Entry { batch, waiting, scanned: 0, applied: self.applied, since: now, is_begun: false },
        );
    }

    /// Keeps a batch aside until [`Buffer::resume`] is called for `job`.
    pub fn hold(&mut self, job: JobKey, batch: ReceivedBatch, now: Instant) {
        self.held.push((job, batch, now));
    }

    /// Adds the batches that were held for `job`. Returns whether there were any.
    pub fn resume(&mut self, job: JobKey) -> bool {
        if self.held.is_empty() {
            return false;
        }
        let held: Vec<_> = self.held.extract_if(.., |(of, ..)| *of == job).collect();
        let has_any = !held.is_empty();
        held.into_iter().for_each(|(_, batch, since)| self.push(batch, since));
        has_any
    }

    /// Finds the next records. It passes over busy keys only in batches that are decoded.
    pub fn peek(&mut self, order: Order) -> Option<Candidate> {
        let is_free = |arrival: &u64| {
            order != Order::Shard
                || self.entries.get(arrival).is_none_or(|entry| !self.is_busy(entry.batch.shard_id()))
        };
        if let Some(&(key, (arrival, first))) =
            self.unparked.iter().find(|(_, (arrival, _))| is_free(arrival))
        {
            return Some(Candidate { arrival, first, parked_key: Some(key) });
        }
        let reads_keys = order == Order::Key;
        loop {
            let (&arrival, _) =
                self.oldest.iter().find(|(_, shard)| !self.busy_shards.contains_key(shard))?;
            let entry = self.entries.get(&arrival)?;
            let first = entry.scanned;
            let key = reads_keys.then(|| self.key_at(entry, first)).flatten();
            match key.and_then(|key| self.busy_keys.get_mut(&key)) {
                Some(parked) => parked.push_back((arrival, first)),
                None => return Some(Candidate { arrival, first, parked_key: None }),
            }
            self.scan(arrival, 1);
        }
    }

    /// Returns the shards that have unscanned records and no running handler, beginning with the oldest record's.
    pub fn free_shards(&self) -> Vec<u64> {
        self.oldest.values().copied().filter(|shard| !self.busy_shards.contains_key(shard)).collect()
    }

    /// Returns the unscanned records of a shard in order: a candidate for each batch, and when that was delivered.
    pub fn queued(&self, shard: u64) -> impl Iterator<Item = (Candidate, &ReceivedBatch, Instant)> {
        self.queues.get(&shard).into_iter().flat_map(|queue| &queue.arrivals).filter_map(|&arrival| {
            let entry = self.entries.get(&arrival)?;
            Some((Candidate { arrival, first: entry.scanned, parked_key: None }, &entry.batch, entry.since))
        })
    }

    /// Returns upper bounds for the number and the encoded size of the unscanned records of some shards.
    pub fn queued_size(&self, shards: &[u64]) -> (usize, usize) {
        let queues = shards.iter().filter_map(|shard| self.queues.get(shard));
        queues.fold((0, 0), |(records, bytes), queue| {
            let first = queue.arrivals.front().and_then(|arrival| self.entries.get(arrival));
            (records + queue.records - first.map_or(0, |entry| entry.scanned as usize), bytes + queue.bytes)
        })
    }

    fn key_at(&self, entry: &Entry, position: u32) -> Option<u64> {
        let content = entry.batch.content_if_decoded()?;
        Some(self.hasher.hash_one(content.key_of(content.records().get(position as usize)?)))
    }

    /// Returns whether a shard has a running handler.
    fn is_busy(&self, shard: u64) -> bool {
        self.busy_shards.contains_key(&shard)
    }

    /// Returns the batch of a candidate, and when it was delivered.
    pub fn batch_of(&self, candidate: Candidate) -> Option<(&ReceivedBatch, Instant)> {
        self.entries.get(&candidate.arrival).map(|entry| (&entry.batch, entry.since))
    }

    /// Returns the batch of a candidate and its value of [`Buffer::applied`], if that is below `number`.
    pub fn sent_before(&self, candidate: Candidate, number: u64) -> Option<(&ReceivedBatch, u64)> {
        let entry = self.entries.get(&candidate.arrival).filter(|entry| entry.applied < number)?;
        Some((&entry.batch, entry.applied))
    }

    /// Returns the lowest value of [`Buffer::applied`] among the buffered batches and those that follow.
    pub fn oldest_applied(&self) -> u64 {
        self.entries.first_key_value().map_or(self.applied, |(_, entry)| entry.applied)
    }

    /// Returns a candidate for each batch with unscanned records, the oldest first.
    pub fn unscanned(&self) -> Vec<Candidate> {
        let unscanned = self.entries.iter().filter(|(_, entry)| (entry.scanned as usize) < entry.batch.len());
        unscanned
            .map(|(&arrival, entry)| Candidate { arrival, first: entry.scanned, parked_key: None })
            .collect()
    }

    /// Removes some of the unscanned records of a candidate's batch. `ids` must be sorted.
    pub fn remove_among(&mut self, candidate: Candidate, ids: &[RecordId]) {
        let Some(entry) = self.entries.get_mut(&candidate.arrival) else { return };
        let length = entry.batch.len();
        let kept = length - ids.len();
        if kept == candidate.position() {
            self.scan(candidate.arrival, ids.len() as u32);
            return self.remove_scanned((candidate.arrival, candidate.first), ids.len() as u32);
        }
        let batch = entry.batch.select(|id| ids.binary_search(id).is_err());
        self.bytes = self.bytes + batch.buffered_bytes() - entry.batch.buffered_bytes();
        self.records -= entry.waiting.remove_range(kept as u32, length as u32 - 1);
        if let Some(queue) = self.queues.get_mut(&batch.shard_id()) {
            queue.records -= ids.len();
        }
        entry.batch = batch;
    }

    /// Returns the waiting records of a shard.
    pub fn waiting_in(&self, shard: u64) -> Vec<ReceivedBatch> {
        let entries = self.entries.values().filter(|entry| entry.batch.shard_id() == shard);
        let first_of = |entry: &Entry| entry.waiting.iter().next().map_or(0, |(first, _)| first as usize);
        entries.map(|entry| entry.batch.slice(first_of(entry)..entry.batch.len())).collect()
    }

    /// Takes up to `max` records of a candidate and occupies their lane. Returns their batch and positions.
    pub fn take(
        &mut self,
        candidate: Candidate,
        max: usize,
        order: Order,
    ) -> Option<(ReceivedBatch, Range<usize>, Lane)> {
        let Candidate { arrival, first, parked_key } = candidate;
        let entry = self.entries.get(&arrival)?;
        let batch = entry.batch.clone();
        let count = if parked_key.is_some() { 1 } else { max.clamp(1, batch.len() - first as usize) as u32 };
        let lane = match order {
            Order::None => Lane::None,
            Order::Shard => Lane::Shard(batch.shard_id()),
            Order::Key => parked_key.or_else(|| self.key_at(entry, first)).map_or(Lane::None, Lane::Key),
        };
        match parked_key {
            Some(key) => {
                if let Some(index) = self.unparked.iter().position(|(_, place)| *place == (arrival, first)) {
                    self.unparked.remove(index);
                }
                if lane != Lane::Key(key) {
                    self.release(Lane::Key(key));
                }
            }
            None => self.scan(arrival, count),
        }
        self.occupy(lane);
        self.remove_scanned((arrival, first), count);
        Some((batch, first as usize..(first + count) as usize, lane))
    }

    fn remove_scanned(&mut self, (arrival, first): Place, count: u32) {
        let Some(entry) = self.entries.get_mut(&arrival) else { return };
        self.records -= entry.waiting.remove_range(first, first + count - 1);
        if entry.waiting.is_empty() {
            self.bytes -= entry.batch.buffered_bytes();
            self.entries.remove(&arrival);
        }
    }

    /// Advances over records of an entry.
    fn scan(&mut self, arrival: u64, records: u32) {
        let Some(entry) = self.entries.get_mut(&arrival) else { return };
        self.batches -= usize::from(!std::mem::replace(&mut entry.is_begun, true));
        entry.scanned += records;
        if (entry.scanned as usize) < entry.batch.len() {
            return;
        }
        let shard = entry.batch.shard_id();
        self.oldest.remove(&arrival);
        if let MapEntry::Occupied(mut queue) = self.queues.entry(shard) {
            let ShardQueue { arrivals, records, bytes } = queue.get_mut();
            // It is the first, unless a merged batch has passed over records in another attempt.
            arrivals.iter().position(|other| *other == arrival).and_then(|index| arrivals.remove(index));
            (*records, *bytes) = (*records - entry.batch.len(), *bytes - entry.batch.encoded_bytes());
            match arrivals.front() {
                Some(next) => _ = self.oldest.insert(*next, shard),
                None => _ = queue.remove(),
            }
        }
    }

    fn occupy(&mut self, lane: Lane) {
        match lane {
            Lane::None => {}
            Lane::Shard(shard) | Lane::Shards(shard) => _ = self.busy_shards.insert(shard, shard),
            Lane::Key(key) => _ = self.busy_keys.entry(key).or_default(),
        }
    }

    /// Occupies the shards of a merged batch.
    pub fn occupy_shards(&mut self, shards: impl Iterator<Item = u64>) -> Lane {
        let mut first = None;
        self.busy_shards.extend(shards.map(|shard| (shard, *first.get_or_insert(shard))));
        first.map_or(Lane::None, Lane::Shards)
    }

    pub fn release(&mut self, lane: Lane) {
        match lane {
            Lane::None => {}
            Lane::Shard(shard) => _ = self.busy_shards.remove(&shard),
            Lane::Shards(first) => self.busy_shards.retain(|_, lane| *lane != first),
            Lane::Key(key) => match self.busy_keys.get_mut(&key).and_then(VecDeque::pop_front) {
                Some(next) => self.unparked.push_back((key, next)),
                None => _ = self.busy_keys.remove(&key),
            },
        }
    }

    /// Removes the records of a shard, or all records. Returns the ids of each batch, and when it was delivered.
    pub fn remove(&mut self, shard: Option<u64>) -> Vec<(Vec<RecordId>, Instant)> {
        let is_selected = |other: u64| shard.is_none_or(|shard| shard == other);
        let mut removed = Vec::new();
        for (_, entry) in self.entries.extract_if(.., |_, entry| is_selected(entry.batch.shard_id())) {
            self.batches -= usize::from(!entry.is_begun);
            self.bytes -= entry.batch.buffered_bytes();
            self.records -= entry.waiting.total();
            removed.push((entry.ids().collect(), entry.since));
        }
        let held = self.held.extract_if(.., |(_, batch, _)| is_selected(batch.shard_id()));
        removed.extend(held.map(|(_, batch, since)| (batch.ids().to_vec(), since)));
        self.queues.retain(|shard, _| !is_selected(*shard));
        self.oldest.retain(|_, shard| !is_selected(*shard));
        for parked in self.busy_keys.values_mut() {
            parked.retain(|(arrival, _)| self.entries.contains_key(arrival));
        }
        for (key, place) in std::mem::take(&mut self.unparked) {
            match self.entries.contains_key(&place.0) {
                true => self.unparked.push_back((key, place)),
                false => self.release(Lane::Key(key)),
            }
        }
        removed
    }

    /// Returns the waiting records of a batch that the server has sent again, and resets their age.
    pub fn renew(&mut self, shard_id: u64, batch_id: u64, now: Instant) -> Ranges {
        let mut indexes = Ranges::default();
        let is_same = |batch: &ReceivedBatch| {
            batch.ids().first().is_some_and(|id| (id.shard_id, id.batch_id) == (shard_id, batch_id))
        };
        for entry in self.entries.values_mut().filter(|entry| is_same(&entry.batch)) {
            entry.since = now;
            entry.ids().for_each(|id| _ = indexes.insert(id.batch_index, id.batch_index));
        }
        for (_, batch, since) in self.held.iter_mut().filter(|(_, batch, _)| is_same(batch)) {
            *since = now;
            batch.ids().iter().for_each(|id| _ = indexes.insert(id.batch_index, id.batch_index));
        }
        indexes
    }
}

impl Entry {
    fn ids(&self) -> impl Iterator<Item = RecordId> {
        let positions = self.waiting.iter().flat_map(|(first, last)| first as usize..=last as usize);
        positions.filter_map(|position| self.batch.ids().get(position).copied())
    }
}
