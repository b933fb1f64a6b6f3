//! Failed records that keep their place in their key until their next try.
//!
//! Such a job stays started and occupies its key, but no handler. See
//! `docs/decisions/0123-a-failed-record-holds-its-key.md`.

use super::buffer::{Lane, Order};
use super::call_clock::{Clock, Handler};
use super::reports::Kind;
use super::started::Started;
use super::{CallSignal, Deliveries, Ending, JobKey, RunSignals, Take, Taken};
use crate::record::ReceivedBatch;
use hstreamdb_proto::directives::Directive;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// With this many held records, or this many of their bytes, handlers start no other record.
const MAX_HELD_RECORDS: usize = 10_000;
const MAX_HELD_BYTES: usize = 64 << 20;
/// The number of keys with an expired hold beyond which all are forgotten.
const MAX_EXPIRED_KEYS: usize = 100_000;

/// What a failure does to the place of a record in its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Prospect {
    /// The record keeps its place, for at most this time.
    Held(Duration),
    /// Its time is over.
    Expired,
    /// The time of its key is over, and no record of the key has succeeded since.
    KeyExpired,
    /// Holds do not apply to it.
    Unheld,
}

#[derive(Debug)]
struct Hold {
    /// A copy of the record. The batch that it came in may be much larger.
    record: ReceivedBatch,
    key: u64,
    /// The number of its calls so far.
    tries: u32,
    until: Instant,
    /// When its next try is due. `None` during a try.
    due: Option<Instant>,
    /// Whether its latest try began at `until` or later.
    is_last_try: bool,
}

#[derive(Debug, Default)]
pub(super) struct Holds {
    jobs: BTreeMap<JobKey, Hold>,
    /// The jobs that wait for their next try, by its time.
    waiting: BTreeSet<(Instant, JobKey)>,
    bytes: usize,
    /// Until then, other records go first. Failed tries thus get at most half of the handlers' time.
    next_turn: Option<Instant>,
    /// The keys whose records are nacked without a hold, until a success or else until this time.
    expired_keys: HashMap<u64, Instant>,
    /// The latest of these times.
    expired_until: Option<Instant>,
}

impl Holds {
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Returns the number of jobs that wait for their next try.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_waiting(&self, job: JobKey) -> bool {
        self.jobs.get(&job).is_some_and(|hold| hold.due.is_some())
    }

    pub fn has_expired_keys(&self) -> bool {
        !self.expired_keys.is_empty()
    }

    fn is_full(&self) -> bool {
        self.jobs.len() >= MAX_HELD_RECORDS || self.bytes >= MAX_HELD_BYTES
    }

    /// Forgets a job that has ended.
    pub fn remove(&mut self, job: JobKey) {
        let Some(hold) = self.jobs.remove(&job) else { return };
        self.bytes -= hold.record.encoded_bytes();
        if let Some(due) = hold.due {
            self.waiting.remove(&(due, job));
        }
    }

    /// Lets the next failure in the key of `lane` begin a new hold.
    pub fn note_success(&mut self, lane: Lane) {
        if self.has_expired_keys()
            && let Some(key) = lane.key()
        {
            self.expired_keys.remove(&key);
        }
    }
}

impl Deliveries {
    fn handler_of(&self, job: JobKey) -> Option<&Handler> {
        self.started.handled.get(&job)?.handler.as_ref()
    }

    /// Returns what a failure with no retry left does to a job, whose record is at `position` of `batch`.
    pub fn prospect(&self, job: JobKey, batch: &ReceivedBatch, position: usize, now: Instant) -> Prospect {
        let terms = self.terms.unwrap_or_default();
        let Some(handler) = self.handler_of(job) else { return Prospect::Unheld };
        let limit = handler.signal.run.limits.hold_key;
        let orders_keys = terms.kind.returns_revoked() && !terms.is_shared && !terms.has_strict_order;
        if limit.is_zero() || !orders_keys || handler.lane == Lane::None {
            return Prospect::Unheld;
        }
        match self.holds.jobs.get(&job) {
            Some(hold) if hold.is_last_try => return Prospect::Expired,
            Some(hold) => return Prospect::Held(hold.until.saturating_duration_since(now)),
            None => {}
        }
        // A record that was nacked before has no place left to keep.
        if batch.ids().get(position).is_some_and(|id| self.released.contains(id)) {
            return Prospect::Unheld;
        }
        let Some(key) = self.buffer.own_key(batch, position) else { return Prospect::Unheld };
        if self.holds.expired_keys.get(&key).is_some_and(|until| now < *until) {
            return Prospect::KeyExpired;
        }
        Prospect::Held(limit)
    }

    /// Lets the further failures in a job's key pass without a hold.
    pub fn expire_key(&mut self, taken: &Taken, now: Instant) {
        let Some(handler) = self.handler_of(taken.key) else { return };
        let until = now + handler.signal.run.limits.hold_key;
        let Some(key) = self.buffer.own_key(&taken.batch, taken.positions.start) else { return };
        if self.holds.expired_keys.len() >= MAX_EXPIRED_KEYS {
            self.holds.expired_keys.clear();
        }
        self.holds.expired_keys.insert(key, until);
        self.holds.expired_until = self.holds.expired_until.max(Some(until));
    }

    /// Frees the handler of a job whose call number `tries` has failed. Any handler runs it again after `delay`.
    ///
    /// If this consumer will not get the later records of its key, the job returns to the server instead.
    pub fn hold(&mut self, taken: &Taken, tries: u32, delay: Duration, now: Instant) {
        let is_staying = !self.is_closed && !self.has_ended;
        let keeps_record = |handler: &Handler| !handler.is_revoked && !handler.signal.is_lost();
        let may_hold = is_staying && self.handler_of(taken.key).is_some_and(keeps_record);
        if !may_hold || self.begin_wait(taken, tries, now + delay, now).is_none() {
            self.finish_or_leave(taken.key, Ending::Return);
        }
    }

    fn begin_wait(&mut self, taken: &Taken, tries: u32, due: Instant, now: Instant) -> Option<()> {
        let job = self.started.handled.get_mut(&taken.key)?;
        let handler = job.handler.as_mut()?;
        if self.holds.jobs.contains_key(&taken.key) {
            let handlers = u32::try_from(self.waits.handlers).unwrap_or(u32::MAX).max(1);
            let turn = self.holds.next_turn.map_or(now, |turn| turn.max(now));
            self.holds.next_turn = Some(turn + now.saturating_duration_since(job.since) / handlers);
        } else {
            let key = self.buffer.own_key(&taken.batch, taken.positions.start)?;
            let record = taken.batch.copy_of(taken.positions.start)?;
            self.holds.bytes += record.encoded_bytes();
            let until = now + handler.signal.run.limits.hold_key;
            let hold = Hold { record, key, tries, until, due: None, is_last_try: false };
            self.holds.jobs.insert(taken.key, hold);
        }
        let hold = self.holds.jobs.get_mut(&taken.key)?;
        hold.tries = tries;
        hold.due = Some(due);
        self.holds.waiting.insert((due, taken.key));
        handler.lane = self.buffer.narrow_to_key(handler.lane, hold.key);
        handler.clock = Clock::Running { since: now };
        // It has failed without a crash, so other records need not keep away from it.
        job.is_crashing = false;
        self.waits.retire(taken.key, &mut self.wakes);
        self.tick_soon(now);
        Some(())
    }

    /// Begins the try of a held record, if it goes before the buffered ones. Returns `None` if those may start instead.
    pub(super) fn offer_held(
        &mut self,
        signal: &Arc<CallSignal>,
        has_candidate: bool,
        now: Instant,
    ) -> Option<Take> {
        let is_full = self.holds.is_full();
        let is_early = self.holds.next_turn.is_some_and(|turn| now < turn);
        if has_candidate && !is_full && (is_early || self.waits.awaits_calls()) {
            return None;
        }
        if let Some(taken) = self.begin_try(signal, now) {
            self.note_taken(now);
            return Some(Take::Ready(taken));
        }
        if has_candidate && is_full {
            self.waits.starved_since = None;
            return Some(Take::Wait);
        }
        None
    }

    fn begin_try(&mut self, signal: &Arc<CallSignal>, now: Instant) -> Option<Taken> {
        let needs_shard = self.waits.order == Order::Shard;
        let mut due_jobs = self.holds.waiting.iter().take_while(|(due, _)| *due <= now);
        let (due, key) = *due_jobs.find(|(_, key)| !needs_shard || !self.buffer.is_busy(key.shard()))?;
        let hold = self.holds.jobs.get_mut(&key)?;
        let job = self.started.handled.get_mut(&key)?;
        self.holds.waiting.remove(&(due, key));
        hold.due = None;
        hold.is_last_try = now >= hold.until;
        let lane =
            if needs_shard { self.buffer.occupy_both(key.shard(), hold.key) } else { Lane::Key(hold.key) };
        job.handler = Some(Handler::new(signal, lane, now));
        // `max_ack_extension` applies to each try, because the hold has its own limit.
        job.since = now;
        let tries = hold.tries.saturating_add(1);
        Some(Taken { key, batch: hold.record.clone(), positions: 0..1, receipt: None, tries })
    }

    /// Wakes a handler for a due try, and ends the holds that no try will end.
    pub(super) fn check_holds(&mut self, now: Instant) {
        if self.holds.expired_until.take_if(|until| *until <= now).is_some() {
            self.holds.expired_keys = HashMap::new();
        }
        let is_paused = self.is_paused;
        self.return_held_if(|job, hold| job.open.is_empty() || (is_paused && now >= hold.until));
        self.wakes.one_taker |= self.holds.waiting.first().is_some_and(|(due, _)| *due <= now);
    }

    /// Returns all held records to the server.
    pub(super) fn return_held(&mut self) {
        self.return_held_if(|_, _| true);
    }

    /// Returns the held records of a run that has ended.
    pub fn return_held_of(&mut self, run: &Arc<RunSignals>) {
        let is_of_run = |handler: &Handler| Arc::ptr_eq(&handler.signal.run, run);
        self.return_held_if(|job, _| job.handler.as_ref().is_some_and(is_of_run));
    }

    /// Returns the held records that may be with another consumer, or whose delivery is void.
    pub(super) fn return_lost_held(&mut self) {
        self.return_held_if(|job, _| job.handler.as_ref().is_some_and(|handler| handler.signal.is_lost()));
    }

    /// Returns the held records of a shard that goes to another consumer. Its running calls return theirs if they fail.
    pub(super) fn revoke_held(&mut self, shard: u64) {
        for (key, job) in &mut self.started.handled {
            if let Some(handler) = &mut job.handler {
                handler.is_revoked |= key.shard() == shard;
            }
        }
        self.return_held_if(|job, _| job.handler.as_ref().is_some_and(|handler| handler.is_revoked));
    }

    /// Returns waiting jobs as unstarted, and after them the buffered records that would overtake them.
    fn return_held_if(&mut self, is_selected: impl Fn(&Started, &Hold) -> bool) {
        let selected = self.holds.jobs.iter().filter(|(key, hold)| {
            hold.due.is_some() && self.started.handled.get(*key).is_some_and(|job| is_selected(job, hold))
        });
        let keys: Vec<JobKey> = selected.map(|(key, _)| *key).collect();
        if keys.is_empty() {
            return;
        }
        let mut shards = BTreeSet::new();
        for key in keys {
            let Some(job) = self.started.remove(key) else { continue };
            if !job.open.is_empty() {
                self.report(Kind::Plain(Directive::Returned), job.open.runs(), None);
                shards.insert(key.shard());
            }
            self.retire(key, &job);
        }
        self.return_buffered(shards);
        self.reports.is_due = true;
        self.wakes.session = true;
        self.wakes.all_takers = true;
    }
}
