//! The consumer's part in the order of keys, on a subscription that is not shared.
//!
//! The server sends the records of a key in order, and holds the key back once one of them has come back. The consumer
//! returns the later records of that key which the server had sent before it knew, and acknowledges the records of a
//! key [in order](super::open_keys). It reads no key while nothing fails and the outcomes come in order.

use super::buffer::Candidate;
use super::open_keys::{Effects, Key, OpenKeys};
use super::open_records::OpenRecords;
use super::pending_acks::runs_of;
use super::reports::Kind;
use super::started::Started;
use super::{Deliveries, JobKey, Order, Refusal};
use crate::record::{ReceivedBatch, RecordId, Undecoded};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::id_runs::Run;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};

/// This many pulled jobs keep their batches in memory. Beyond it, only their keys are kept.
const MAX_UNREAD_JOBS: usize = 16;

#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    pub open: OpenKeys,
    /// The pulled jobs whose keys are not in `open`, the oldest first. Some may have ended.
    unread: VecDeque<JobKey>,
    /// The keys of which a record has gone back, each with the receipt number from which the server knows that.
    failed: HashMap<Key, u64>,
    /// The highest of these numbers.
    last_failure: u64,
    /// Whether the buffer may have records of these keys that were sent before the server knew.
    has_stale_records: bool,
    hasher: RandomState,
}

/// What to do before the next records are chosen.
pub(super) enum Sifted {
    Kept,
    /// Records have left the buffer.
    Returned,
    Decode(Undecoded),
}

impl KeyOrder {
    fn key_at(&self, batch: &ReceivedBatch, position: usize) -> Option<Key> {
        let content = batch.content_unwatched()?;
        let key = content.key_of(content.records().get(position)?);
        if key.is_empty() { None } else { Some(self.hasher.hash_one(key)) }
    }

    /// Returns the key of a record if the server has sent it before it knew of a failure in that key.
    fn stale_key(&self, batch: &ReceivedBatch, position: usize, applied: u64) -> Option<Key> {
        self.key_at(batch, position).filter(|key| self.failed.get(key).is_some_and(|known| applied < *known))
    }

    /// Adds the open records of a job to `open`, and frees its batch.
    fn read(&mut self, job: &mut Started, effects: &mut Effects) {
        let Some((batch, positions)) = job.unread_keys.take() else { return };
        for (position, id) in positions.clone().zip(batch.ids().get(positions).unwrap_or_default()) {
            let Some(key) = self.key_at(&batch, position) else { continue };
            job.had_keys = true;
            if job.open.contains(id) {
                self.open.push(*id, key, effects);
            }
        }
    }
}

impl Deliveries {
    pub(super) fn keeps_key_order(&self) -> bool {
        self.terms.is_some_and(|terms| terms.keeps_key_order)
    }

    /// Returns whether a crash could make the server run an earlier record of a key again, which the acknowledged ones
    /// must then follow.
    pub(super) fn acks_follow_incident(&self) -> bool {
        self.pending_acks.follow_incident() || self.key_order.open.has_overtaking()
    }

    /// Notes a job that the application has pulled.
    pub(super) fn note_pulled(&mut self, key: JobKey) {
        if !self.keeps_key_order() {
            return;
        }
        self.forget_ended_jobs();
        self.key_order.unread.push_back(key);
        if self.key_order.unread.len() > MAX_UNREAD_JOBS {
            self.read_keys(|_| false);
        }
    }

    fn forget_ended_jobs(&mut self) {
        while self.key_order.unread.front().is_some_and(|key| !self.started.pulled.contains_key(key)) {
            self.key_order.unread.pop_front();
        }
    }

    /// Reads the keys of all pulled jobs, and of the selected jobs of handlers.
    pub(super) fn read_keys(&mut self, is_selected: impl Fn(&Started) -> bool) {
        let mut effects = Effects::default();
        while let Some(key) = self.key_order.unread.pop_front() {
            if let Some(job) = self.started.pulled.get_mut(&key) {
                self.key_order.read(job, &mut effects);
            }
        }
        for job in self.started.handled.values_mut().filter(|job| is_selected(job)) {
            self.key_order.read(job, &mut effects);
        }
        self.apply_or_drop(effects);
    }

    /// Reads the keys of one handler's job. Its lane has kept all other calls away from them so far.
    pub(super) fn read_keys_of(&mut self, key: JobKey) {
        let mut effects = Effects::default();
        if let Some(job) = self.started.handled.get_mut(&key) {
            self.key_order.read(job, &mut effects);
        }
        self.apply_or_drop(effects);
    }

    /// Returns whether acknowledgements need no keys, because they are for the oldest pulled records.
    pub(super) fn is_next_in_turn(&mut self, runs: &[Run]) -> bool {
        if !self.keeps_key_order() {
            return true;
        }
        self.forget_ended_jobs();
        let jobs = self.key_order.unread.iter().filter_map(|key| self.started.pulled.get(key));
        let mut open = jobs.flat_map(|job| job.open.runs());
        let mut has_gap = false;
        let is_next = |run: &Run| {
            let Some(next) = open.next().filter(|_| !has_gap) else { return false };
            has_gap = run.last < next.last;
            Run { last: next.last, ..*run } == next && run.last <= next.last
        };
        // With scheduled records, the ids of a job do not tell their order.
        self.key_order.open.is_empty() && !self.has_scheduled && runs.iter().all(is_next)
    }

    /// Acknowledges records whose keys are read, each as soon as the earlier ones of its key are settled.
    pub(super) fn ack_in_turn(&mut self, ids: impl Iterator<Item = RecordId>) -> Result<(), Refusal> {
        let mut effects = Effects::default();
        for id in ids {
            self.key_order.open.acknowledge(id, &mut effects);
        }
        if !self.key_order.open.acknowledged().is_empty() {
            self.watch_pulled();
        }
        self.apply(effects)
    }

    /// Keeps the later records of the keys of these records from taking effect. Call this after their report is queued.
    /// Their keys must be read.
    pub(super) fn fail_keys(&mut self, ids: impl IntoIterator<Item = RecordId>) {
        if self.key_order.open.is_empty() {
            return;
        }
        let mut effects = Effects::default();
        for id in ids {
            self.key_order.open.fail(id, &mut effects);
        }
        self.apply_or_drop(effects);
    }

    /// Like [`Deliveries::fail_keys`], for records that stay with this consumer until their call ends or they time out.
    pub(super) fn leave_keys(&mut self, records: &OpenRecords) {
        if self.keeps_key_order() && !records.is_empty() {
            self.report(Kind::Left, records.runs(), None);
            self.fail_keys(records.ids());
        }
    }

    /// Lets the later records of the keys of rejected records pass.
    pub(super) fn pass_keys(&mut self, ids: &[RecordId]) {
        if !self.keeps_key_order() {
            return;
        }
        let mut effects = Effects::default();
        for id in ids {
            self.key_order.open.remove(*id, &mut effects);
            self.pending_acks.note_incident(id.shard_id, id.batch_id);
        }
        self.apply_or_drop(effects);
    }

    fn apply(&mut self, Effects { mut acks, mut repeats, failed_keys }: Effects) -> Result<(), Refusal> {
        if !repeats.is_empty() {
            repeats.sort_unstable();
            self.released.release(&repeats, None, true);
            self.report(Kind::Plain(Directive::Returned), runs_of(&repeats), None);
        }
        self.hold_keys(failed_keys);
        if acks.is_empty() {
            return Ok(());
        }
        acks.sort_unstable();
        let runs = runs_of(&acks);
        self.settle(runs.iter().copied(), runs.len())
    }

    /// If the acknowledgements do not fit, the server redelivers their records.
    fn apply_or_drop(&mut self, effects: Effects) {
        let _ = self.apply(effects);
    }

    /// Starts no record of these keys that the server sends before it has applied the queued reports.
    fn hold_keys(&mut self, keys: Vec<Key>) {
        if keys.is_empty() {
            return;
        }
        let known = self.reports.last_queued_number();
        self.key_order.failed.extend(keys.into_iter().map(|key| (key, known)));
        self.key_order.last_failure = known;
        self.key_order.has_stale_records = true;
        self.reports.is_due = true;
        self.wakes.session = true;
    }

    /// Like [`Deliveries::fail_keys`], for records that go back without having started.
    pub(super) fn hold_keys_of(&mut self, batch: &ReceivedBatch) {
        if self.keeps_key_order() && !self.is_closed {
            self.hold_keys((0..batch.len()).filter_map(|at| self.key_order.key_at(batch, at)).collect());
        }
    }

    /// Notes that a batch has arrived.
    pub(super) fn note_buffered(&mut self) {
        self.key_order.has_stale_records |= self.buffer.applied < self.key_order.last_failure;
    }

    /// Returns a single record to the server if it would overtake a failed one.
    pub(super) fn sift_candidate(&mut self, candidate: Candidate) -> Sifted {
        if self.key_order.failed.is_empty() {
            return Sifted::Kept;
        }
        let Some((batch, applied)) = self.buffer.sent_before(candidate, self.key_order.last_failure) else {
            return Sifted::Kept;
        };
        if batch.content_if_decoded().is_none() && !batch.is_known_unreadable() {
            return Sifted::Decode(Undecoded::new(batch.clone(), 0));
        }
        let Some(key) = self.key_order.stale_key(batch, candidate.position(), applied) else {
            return Sifted::Kept;
        };
        if let Some((batch, positions, _)) = self.buffer.take(candidate, 1, Order::None) {
            self.report(Kind::Plain(Directive::Returned), runs_of(&batch.ids()[positions]), None);
            self.hold_keys(vec![key]);
        }
        Sifted::Returned
    }

    /// Returns all buffered records to the server that would overtake a failed one, so that the others stay in batches.
    pub(super) fn sift_buffer(&mut self) -> Sifted {
        if !self.key_order.has_stale_records {
            return Sifted::Kept;
        }
        let candidates = self.buffer.unscanned();
        let batches =
            candidates.iter().filter_map(|one| self.buffer.sent_before(*one, self.key_order.last_failure));
        let mut undecoded = batches
            .map(|(batch, _)| batch.clone())
            .filter(|batch| batch.content_if_decoded().is_none() && !batch.is_known_unreadable());
        if let Some(first) = undecoded.next() {
            return Sifted::Decode(Undecoded { first, further: undecoded.collect(), bytes: usize::MAX });
        }
        for candidate in candidates {
            let Some((batch, applied)) = self.buffer.sent_before(candidate, self.key_order.last_failure)
            else {
                continue;
            };
            let records = batch.ids().iter().enumerate().skip(candidate.position());
            let stale =
                records.filter_map(|(at, id)| Some((*id, self.key_order.stale_key(batch, at, applied)?)));
            let (ids, keys): (Vec<RecordId>, Vec<Key>) = stale.unzip();
            if !ids.is_empty() {
                self.buffer.remove_among(candidate, &ids);
                self.report(Kind::Plain(Directive::Returned), runs_of(&ids), None);
                self.hold_keys(keys);
            }
        }
        self.key_order.has_stale_records = false;
        Sifted::Returned
    }

    /// Forgets the failures that the server knew of when it sent the buffered records.
    pub(super) fn forget_known_failures(&mut self) {
        if !self.key_order.failed.is_empty() {
            let applied = self.buffer.oldest_applied();
            self.key_order.failed.retain(|_, known| applied < *known);
        }
    }

    /// Begins a session, whose server applies all reports before it sends a record.
    pub(super) fn resume_key_order(&mut self) {
        self.key_order.failed = HashMap::new();
        self.key_order.last_failure = 0;
        self.buffer.applied = 0;
        if self.keeps_key_order() {
            self.extend_waiting_acks();
        } else {
            self.return_waiting_acks();
        }
    }

    /// Keeps the records whose acknowledgements wait from timing out.
    pub(super) fn extend_waiting_acks(&mut self) {
        let ids: Vec<RecordId> = self.key_order.open.acknowledged().iter().copied().collect();
        if !ids.is_empty() {
            self.report(Kind::Plain(Directive::Extend), runs_of(&ids), None);
        }
    }

    /// Gives up the order among the records that the application has. Those whose acknowledgements wait run again.
    pub(super) fn return_waiting_acks(&mut self) {
        let repeats = self.key_order.open.acknowledged().iter().copied().collect();
        self.apply_or_drop(Effects { repeats, ..Effects::default() });
        self.key_order = KeyOrder::default();
    }
}
