//! Stores acknowledgements until they are confirmed.
//!
//! The protocol has no response to an acknowledgement. One counts as confirmed when a committed checkpoint
//! covers it, or when the server ends a session that the client closed cleanly. Until then it is resent after
//! a reconnect, and whenever the server redelivers its record. This module uses no clock and no I/O.

use super::ranges::Ranges;
use super::redelivery::RedeliveryTracker;
use crate::record::RecordId;
use hstreamdb_proto::id_runs::Run;
use std::collections::{BTreeMap, BTreeSet};

/// Acknowledgements of one batch.
#[derive(Debug, Default)]
struct BatchAcks {
    unsent: Ranges,
    sent: Ranges,
}

impl BatchAcks {
    fn ranges(&self) -> usize {
        self.unsent.count() + self.sent.count()
    }
}

/// The store is full of unsent acknowledgements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) struct PendingAcksFull;

/// How much of a delivered batch was already acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Delivery {
    /// No records: the application must receive the batch.
    Fresh,
    /// This many records, but not all: the application receives the batch again.
    Partly(u64),
    /// All records: the acknowledgements are resent, and the application does not receive the batch.
    Known(u64),
}

/// Acknowledgements that are unsent or unconfirmed, per shard and batch.
#[derive(Debug)]
pub(in crate::consumer) struct PendingAcks {
    shards: BTreeMap<u64, BTreeMap<u64, BatchAcks>>,
    /// Batches with unsent acknowledgements, so that sending needs no search.
    dirty: BTreeSet<(u64, u64)>,
    /// Newest committed checkpoint by shard.
    covered: BTreeMap<u64, u64>,
    /// The last batch of each shard that has followed an incident, until a checkpoint covers it.
    incidents: BTreeMap<u64, u64>,
    unsent: u64,
    sent: u64,
    ranges: usize,
    max_ranges: usize,
    forgotten: u64,
    generation: u64,
}

impl PendingAcks {
    /// `max_ranges` limits the number of stored index ranges, at about 100 bytes each.
    pub fn new(max_ranges: usize) -> Self {
        PendingAcks {
            shards: BTreeMap::new(),
            dirty: BTreeSet::new(),
            covered: BTreeMap::new(),
            incidents: BTreeMap::new(),
            unsent: 0,
            sent: 0,
            ranges: 0,
            max_ranges: max_ranges.max(1),
            forgotten: 0,
            generation: 0,
        }
    }

    /// Returns the number of records waiting to be sent or resent.
    pub fn unsent(&self) -> u64 {
        self.unsent
    }

    /// Returns the number of unconfirmed records sent in the current session.
    pub fn unconfirmed(&self) -> u64 {
        self.sent
    }

    /// Returns the number of sent acknowledgements that were dropped to free space. At worst, their records
    /// are redelivered after a reconnect.
    pub fn forgotten(&self) -> u64 {
        self.forgotten
    }

    /// Returns the used capacity in percent.
    pub fn fill_percent(&self) -> usize {
        self.ranges.saturating_mul(100) / self.max_ranges
    }

    /// Returns a counter that increases with every call of [`PendingAcks::ack_runs`].
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Adds acknowledgements, ignoring duplicates. If the store is full, none of the `needed` runs is added.
    pub fn ack_runs(
        &mut self,
        runs: impl Iterator<Item = Run>,
        needed: usize,
    ) -> Result<(), PendingAcksFull> {
        if self.ranges + needed > self.max_ranges {
            // Free an eighth at a time, so that a full store does not search on every call.
            let room = needed.max(self.max_ranges / 8);
            self.forget_sent(self.max_ranges.saturating_sub(room));
            if self.ranges + needed > self.max_ranges {
                return Err(PendingAcksFull);
            }
        }
        runs.for_each(|run| self.ack_run(run));
        self.generation += 1;
        Ok(())
    }

    fn ack_run(&mut self, Run { shard_id, batch_id, first, last }: Run) {
        let batches = self.shards.entry(shard_id).or_default();
        // Records are mostly acknowledged in order.
        let entry = match batches.last_entry() {
            Some(newest) if *newest.key() == batch_id => newest.into_mut(),
            _ => batches.entry(batch_id).or_default(),
        };
        let before = entry.ranges();
        let was_dirty = !entry.unsent.is_empty();
        if entry.sent.is_empty() {
            self.unsent += entry.unsent.insert(first, last);
        } else {
            for index in first..=last {
                if !entry.sent.contains(index) {
                    self.unsent += entry.unsent.insert(index, index);
                }
            }
        }
        self.ranges = self.ranges + entry.ranges() - before;
        if !was_dirty && !entry.unsent.is_empty() {
            self.dirty.insert((shard_id, batch_id));
        }
    }

    /// Takes up to `limit` unsent acknowledgements, oldest batches of the lowest shard first, and counts them as sent.
    pub fn take_unsent_runs(&mut self, limit: usize) -> Vec<Run> {
        let mut runs = Vec::new();
        let mut taken = 0;
        while taken < limit {
            let Some(&(shard_id, batch_id)) = self.dirty.first() else { break };
            let entry = self.shards.get_mut(&shard_id).and_then(|batches| batches.get_mut(&batch_id));
            let Some(entry) = entry else {
                self.dirty.pop_first();
                continue;
            };
            let before = entry.ranges();
            let room = u32::try_from(limit - taken).unwrap_or(u32::MAX);
            if let Some((start, end)) = entry.unsent.take_first(room) {
                let moved = u64::from(end - start) + 1;
                entry.sent.insert(start, end);
                self.unsent -= moved;
                self.sent += moved;
                taken += moved as usize;
                runs.push(Run { shard_id, batch_id, first: start, last: end });
            }
            self.ranges = self.ranges + entry.ranges() - before;
            if entry.unsent.is_empty() {
                self.dirty.pop_first();
            }
        }
        runs
    }

    /// Marks everything sent in the lost session as unsent.
    pub fn session_lost(&mut self) {
        for (&shard, batches) in &mut self.shards {
            for (&batch, entry) in batches {
                if !entry.sent.is_empty() {
                    let before = entry.ranges();
                    entry.unsent.absorb(&mut entry.sent);
                    self.ranges = self.ranges + entry.ranges() - before;
                    self.dirty.insert((shard, batch));
                }
            }
        }
        self.unsent += std::mem::take(&mut self.sent);
    }

    /// Confirms all sent acknowledgements, after the server ended a cleanly closed session with OK.
    pub fn confirm_sent(&mut self) {
        for batches in self.shards.values_mut() {
            batches.retain(|_, entry| {
                self.ranges -= entry.sent.count();
                entry.sent.clear();
                !entry.unsent.is_empty()
            });
        }
        self.shards.retain(|_, batches| !batches.is_empty());
        self.sent = 0;
    }

    /// Applies a committed checkpoint, which confirms `shard` up to and including `batch`.
    pub fn checkpoint(&mut self, shard: u64, batch: u64) {
        let covered = self.covered.entry(shard).or_default();
        *covered = (*covered).max(batch);
        if self.incidents.get(&shard).is_some_and(|last| *last <= batch) {
            self.incidents.remove(&shard);
        }
        let Some(batches) = self.shards.get_mut(&shard) else { return };
        let open = match batch.checked_add(1) {
            Some(next) => batches.split_off(&next),
            None => BTreeMap::new(),
        };
        for (id, entry) in std::mem::replace(batches, open) {
            self.ranges -= entry.ranges();
            self.unsent -= entry.unsent.total();
            self.sent -= entry.sent.total();
            self.dirty.remove(&(shard, id));
        }
        if batches.is_empty() {
            self.shards.remove(&shard);
        }
    }

    /// Notes that the outcomes in a batch may depend on others, of which this consumer has no acknowledgement.
    pub fn note_incident(&mut self, shard: u64, batch: u64) {
        let last = self.incidents.entry(shard).or_default();
        *last = batch.max(*last);
    }

    /// Returns whether the acknowledgements could skip later records of a key while a crash reopens an earlier one.
    pub fn follow_incident(&self) -> bool {
        !self.incidents.is_empty()
    }

    /// Drops the sent acknowledgements of records that the server has refused to settle.
    pub fn forget(&mut self, ids: &[RecordId]) {
        if self.sent == 0 {
            return;
        }
        for Run { shard_id, batch_id, first, last } in runs_of(ids) {
            let Some(entry) = self.shards.get_mut(&shard_id).and_then(|batches| batches.get_mut(&batch_id))
            else {
                continue;
            };
            let before = entry.ranges();
            self.sent -= entry.sent.remove_range(first, last);
            self.ranges = self.ranges + entry.ranges() - before;
        }
    }

    /// Forgets the checkpoints of earlier sessions, and returns them by shard.
    pub fn take_checkpoints(&mut self) -> BTreeMap<u64, u64> {
        std::mem::take(&mut self.covered)
    }

    /// Handles a delivery of records from one batch. Acknowledgements that the server missed are queued
    /// again.
    pub fn delivered(&mut self, ids: &[RecordId]) -> Delivery {
        if self.ranges == 0 {
            return Delivery::Fresh;
        }
        let mut known = 0;
        for Run { shard_id: shard, batch_id: batch, first, last } in runs_of(ids) {
            let entry = self.shards.get_mut(&shard).and_then(|batches| batches.get_mut(&batch));
            let Some(entry) = entry else { continue };
            let before = entry.ranges();
            for index in first..=last {
                if entry.sent.remove(index) {
                    entry.unsent.insert(index, index);
                    self.sent -= 1;
                    self.unsent += 1;
                    known += 1;
                } else if entry.unsent.contains(index) {
                    known += 1;
                }
            }
            if !entry.unsent.is_empty() {
                self.dirty.insert((shard, batch));
            }
            self.ranges = self.ranges + entry.ranges() - before;
        }
        match known {
            0 => Delivery::Fresh,
            known if known == ids.len() as u64 => Delivery::Known(known),
            known => Delivery::Partly(known),
        }
    }

    /// Whether a record is acknowledged or covered by a checkpoint.
    pub fn has(&self, id: &RecordId) -> bool {
        self.has_run(id.shard_id, id.batch_id, id.batch_index, id.batch_index)
    }

    /// Like [`has`](Self::has), for the records `first..=last` of a batch.
    pub fn has_run(&self, shard: u64, batch: u64, first: u32, last: u32) -> bool {
        if self.covered.get(&shard).is_some_and(|covered| batch <= *covered) {
            return true;
        }
        let Some(entry) = self.shards.get(&shard).and_then(|batches| batches.get(&batch)) else {
            return false;
        };
        let mut next = first;
        while let Some(end) = entry.sent.end_of(next).or_else(|| entry.unsent.end_of(next)) {
            if end >= last {
                return true;
            }
            next = end + 1;
        }
        false
    }

    /// Whether there are acknowledgements for batches that `session` has not delivered yet. A restarted
    /// server may have ignored them. It redelivers their records first, and they are then resent.
    pub fn reaches_beyond(&self, session: &RedeliveryTracker) -> bool {
        self.shards.keys().any(|&shard| self.reaches_beyond_in(shard, session))
    }

    /// Like [`reaches_beyond`](Self::reaches_beyond), for one shard.
    pub fn reaches_beyond_in(&self, shard: u64, session: &RedeliveryTracker) -> bool {
        let last = self.shards.get(&shard).and_then(|batches| batches.last_key_value());
        last.is_some_and(|(&batch, _)| !session.covers(shard, batch, 0))
    }

    /// Drops all acknowledgements, after the subscription was replaced.
    pub fn clear(&mut self) {
        self.shards.clear();
        self.dirty.clear();
        self.covered.clear();
        self.incidents.clear();
        self.unsent = 0;
        self.sent = 0;
        self.ranges = 0;
    }

    /// Drops sent acknowledgements, oldest first, until at most `target` ranges remain.
    fn forget_sent(&mut self, target: usize) {
        for batches in self.shards.values_mut() {
            if self.ranges <= target {
                break;
            }
            batches.retain(|_, entry| {
                if self.ranges > target && !entry.sent.is_empty() {
                    let dropped = entry.sent.total();
                    self.ranges -= entry.sent.count();
                    entry.sent.clear();
                    self.sent -= dropped;
                    self.forgotten += dropped;
                }
                !entry.unsent.is_empty() || !entry.sent.is_empty()
            });
        }
        self.shards.retain(|_, batches| !batches.is_empty());
    }
}

pub(super) fn ids_of(Run { shard_id, batch_id, first, last }: Run) -> impl Iterator<Item = RecordId> {
    (first..=last).map(move |batch_index| RecordId { shard_id, batch_id, batch_index })
}

/// Groups consecutive ids of one batch into runs.
pub(super) fn runs_of(ids: &[RecordId]) -> Vec<Run> {
    let follows = |one: &RecordId, next: &RecordId| {
        (one.shard_id, one.batch_id, one.batch_index.checked_add(1))
            == (next.shard_id, next.batch_id, Some(next.batch_index))
    };
    let run = |ids: &[RecordId]| {
        let &RecordId { shard_id, batch_id, batch_index: first } = ids.first()?;
        let last = ids.last()?.batch_index;
        Some(Run { shard_id, batch_id, first, last })
    };
    ids.chunk_by(follows).filter_map(run).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    impl PendingAcks {
        fn ack(&mut self, ids: &[RecordId]) -> Result<(), PendingAcksFull> {
            let runs = runs_of(ids);
            self.ack_runs(runs.iter().copied(), runs.len())
        }

        fn take_unsent(&mut self, limit: usize) -> Vec<RecordId> {
            let ids = |Run { shard_id, batch_id, first, last }| {
                (first..=last).map(move |batch_index| RecordId { shard_id, batch_id, batch_index })
            };
            self.take_unsent_runs(limit).into_iter().flat_map(ids).collect()
        }

        fn has_all(&self, ids: &[RecordId]) -> bool {
            !ids.is_empty() && ids.iter().all(|id| self.has(id))
        }
    }

    fn id(shard_id: u64, batch_id: u64, batch_index: u32) -> RecordId {
        RecordId { shard_id, batch_id, batch_index }
    }

    fn batch(shard: u64, batch: u64, records: u32) -> Vec<RecordId> {
        (0..records).map(|index| id(shard, batch, index)).collect()
    }

    #[test]
    fn a_million_records_of_few_batches_take_few_ranges() {
        let mut pending_acks = PendingAcks::new(100);
        for number in 0..100 {
            pending_acks.ack(&batch(1, number, 10_000)).unwrap();
        }
        assert_eq!(pending_acks.unsent(), 1_000_000);
        assert_eq!(pending_acks.ranges, 100);
    }

    #[test]
    fn has_all_covers_acked_and_checkpointed_records() {
        let mut pending_acks = PendingAcks::new(100);
        pending_acks.ack(&batch(1, 5, 4)).unwrap();
        assert_eq!(pending_acks.take_unsent(2), batch(1, 5, 2));
        assert!(pending_acks.has_all(&batch(1, 5, 4)), "sent or not");
        assert!(!pending_acks.has_all(&batch(1, 5, 5)) && !pending_acks.has_all(&batch(1, 6, 1)));
        pending_acks.checkpoint(1, 6);
        assert!(pending_acks.has_all(&batch(1, 6, 1)) && !pending_acks.has_all(&batch(2, 6, 1)));
        pending_acks.clear();
        assert!(!pending_acks.has_all(&batch(1, 6, 1)), "another subscription");
    }

    #[test]
    fn sent_acks_are_sent_again_after_a_lost_session() {
        let mut pending_acks = PendingAcks::new(100);
        pending_acks.ack(&batch(1, 5, 4)).unwrap();
        assert_eq!(pending_acks.take_unsent(3), batch(1, 5, 3));
        pending_acks.session_lost();
        assert_eq!(pending_acks.take_unsent(10), batch(1, 5, 4));
        assert_eq!(pending_acks.take_unsent(10), []);
    }

    #[test]
    fn clean_close_confirms_only_sent_acks() {
        let mut pending_acks = PendingAcks::new(100);
        pending_acks.ack(&batch(1, 5, 4)).unwrap();
        pending_acks.take_unsent(3);
        pending_acks.confirm_sent();
        pending_acks.session_lost();
        assert_eq!(pending_acks.take_unsent(10), [id(1, 5, 3)]);
    }

    #[test]
    fn a_checkpoint_covers_its_batch_and_all_before_it_on_its_shard_only() {
        let mut pending_acks = PendingAcks::new(100);
        for shard in [1, 2] {
            for number in [5, 6, 7] {
                pending_acks.ack(&batch(shard, number, 2)).unwrap();
            }
        }
        pending_acks.take_unsent(3);
        pending_acks.checkpoint(1, 6);
        pending_acks.session_lost();
        let left: Vec<_> =
            pending_acks.take_unsent(100).iter().map(|id| (id.shard_id, id.batch_id)).collect();
        assert_eq!(left, [(1, 7), (1, 7), (2, 5), (2, 5), (2, 6), (2, 6), (2, 7), (2, 7)]);
        pending_acks.checkpoint(1, u64::MAX);
        pending_acks.checkpoint(2, u64::MAX);
        assert_eq!((pending_acks.unconfirmed(), pending_acks.ranges), (0, 0));
    }

    #[test]
    fn a_redelivered_batch_is_acked_again_without_the_application() {
        let mut pending_acks = PendingAcks::new(100);
        pending_acks.ack(&batch(1, 5, 4)).unwrap();
        pending_acks.take_unsent(10);
        assert_eq!(pending_acks.delivered(&batch(1, 5, 4)), Delivery::Known(4));
        assert_eq!(pending_acks.take_unsent(10), batch(1, 5, 4));
        assert_eq!(pending_acks.delivered(&batch(1, 5, 6)), Delivery::Partly(4));
        assert_eq!(pending_acks.delivered(&batch(1, 6, 6)), Delivery::Fresh);
    }

    #[test]
    fn a_full_ledger_forgets_the_oldest_sent_and_never_an_unsent_one() {
        let mut pending_acks = PendingAcks::new(8);
        for number in 0..8 {
            pending_acks.ack(&[id(1, number, 0)]).unwrap();
        }
        assert_eq!(pending_acks.ack(&[id(1, 8, 0)]), Err(PendingAcksFull));
        assert_eq!(pending_acks.unsent(), 8);
        pending_acks.take_unsent(2);
        pending_acks.ack(&[id(1, 8, 0)]).unwrap();
        assert_eq!((pending_acks.forgotten(), pending_acks.unsent(), pending_acks.unconfirmed()), (1, 7, 1));
        assert_eq!(pending_acks.delivered(&[id(1, 0, 0)]), Delivery::Fresh);
        assert_eq!(pending_acks.delivered(&[id(1, 1, 0)]), Delivery::Known(1));
    }

    #[test]
    fn acks_of_undelivered_batches_reach_beyond_the_session() {
        let (mut pending_acks, mut session) = (PendingAcks::new(100), RedeliveryTracker::default());
        assert!(!pending_acks.reaches_beyond(&session));
        pending_acks.ack(&batch(1, 5, 2)).unwrap();
        pending_acks.ack(&batch(2, 7, 2)).unwrap();
        session.note(&batch(1, 6, 1));
        assert!(pending_acks.reaches_beyond(&session), "shard 2");
        session.note(&batch(2, 7, 1));
        assert!(!pending_acks.reaches_beyond(&session));
        session.clear();
        pending_acks.checkpoint(1, 5);
        pending_acks.checkpoint(2, 7);
        assert!(!pending_acks.reaches_beyond(&session), "nothing is held any more");
    }

    proptest::proptest! {
        #[test]
        fn an_ack_is_unsent_or_sent_until_it_is_safe(
            steps in proptest::collection::vec((0u8..8, 0u64..2, 0u64..6, 0u32..6, 0u32..4), 0..120)
        ) {
            let mut pending_acks = PendingAcks::new(10_000);
            let (mut unsent, mut sent) = (BTreeSet::new(), BTreeSet::new());
            for (what, shard, number, index, width) in steps {
                let ids: Vec<_> = (index..=index + width).map(|i| id(shard, number, i)).collect();
                match what {
                    0..=2 => {
                        pending_acks.ack(&ids).unwrap();
                        unsent.extend(ids.iter().copied().filter(|id| !sent.contains(id)));
                    }
                    3 | 4 => {
                        let taken = pending_acks.take_unsent(index as usize * 3);
                        assert_eq!(taken.len(), unsent.len().min(index as usize * 3));
                        for id in taken {
                            assert!(unsent.remove(&id) && sent.insert(id));
                        }
                    }
                    5 => {
                        let known = ids.iter().filter(|id| unsent.contains(*id) || sent.contains(*id)).count();
                        let expected = match known {
                            0 => Delivery::Fresh,
                            n if n == ids.len() => Delivery::Known(n as u64),
                            n => Delivery::Partly(n as u64),
                        };
                        assert_eq!(pending_acks.delivered(&ids), expected);
                        unsent.extend(ids.iter().copied().filter(|id| sent.remove(id)));
                    }
                    6 if width == 0 => {
                        pending_acks.confirm_sent();
                        sent.clear();
                    }
                    6 => {
                        pending_acks.checkpoint(shard, number);
                        unsent.retain(|id| id.shard_id != shard || id.batch_id > number);
                        sent.retain(|id| id.shard_id != shard || id.batch_id > number);
                    }
                    _ => {
                        pending_acks.session_lost();
                        unsent.append(&mut sent);
                    }
                }
                assert_eq!(pending_acks.unsent(), unsent.len() as u64);
                assert_eq!(pending_acks.unconfirmed(), sent.len() as u64);
                let held = pending_acks.shards.values().flat_map(|b| b.values()).map(BatchAcks::ranges).sum::<usize>();
                assert_eq!(pending_acks.ranges, held);
            }
            pending_acks.session_lost();
            unsent.append(&mut sent);
            let all: BTreeSet<_> = pending_acks.take_unsent(usize::MAX).into_iter().collect();
            assert_eq!(all, unsent);
        }
    }
}
