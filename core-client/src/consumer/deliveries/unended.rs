//! Calls whose code runs on after their worker has stopped waiting for it.
//!
//! Such a call keeps its job. The outcome that the worker has chosen applies when the code ends, or when the call is
//! abandoned.

use super::buffer::Lane;
use super::call_clock::Handler;
use super::call_signal::CallLimits;
use super::pending_acks::runs_of;
use super::reports::Kind;
use super::{Deliveries, DeliveryId, Ending, JobKey, Refusal, Release};
use crate::consumer::handler_tracker::{HandlerTracker, WorkGuard};
use crate::record::{ReceivedBatch, RecordId};
use hstreamdb_proto::directives::Directive;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Number of abandoned calls beyond which they count as overdue again.
const MAX_ABANDONED_CALLS: usize = 1000;
/// The delay of a redelivered record that an abandoned call still has is the time since the call was abandoned,
/// within these limits. Each redelivery sends the record's bytes again.
const MIN_ABANDONED_DELAY: Duration = Duration::from_secs(1);
const MAX_ABANDONED_DELAY: Duration = Duration::from_secs(60);

/// The nack or rejection that follows a failed call.
#[derive(Debug)]
pub(in crate::consumer) struct Verdict {
    pub is_rejection: bool,
    pub delay_ms: Option<u64>,
    pub reason: String,
    pub delivery: Option<DeliveryId>,
}

#[derive(Debug)]
struct Kept {
    ids: Vec<RecordId>,
    verdict: Option<Verdict>,
    /// If later records wait for the call, so does a stop, because leaving would free their keys.
    _open: Option<WorkGuard>,
}

#[derive(Debug, Default)]
pub(super) struct UnendedCalls {
    kept: BTreeMap<JobKey, Kept>,
    /// The endings of those whose worker has moved on.
    detached: BTreeMap<JobKey, Ending>,
    /// The calls that have lost their job, and when.
    abandoned: BTreeMap<JobKey, Instant>,
    /// Their records that must not start again yet.
    barred: BTreeMap<RecordId, JobKey>,
    /// The number of jobs that only wait for the appends of their call.
    deferred: usize,
}

impl Deliveries {
    /// Records that the code of a job's call runs until [`Deliveries::end_call`].
    pub fn keep_call(&mut self, key: JobKey, ids: &[RecordId], handlers: &HandlerTracker) {
        let terms = self.terms.unwrap_or_default();
        let holds_keys = self.started.handled.get(&key).is_some_and(|job| job.holds_keys(terms));
        let open = holds_keys.then(|| handlers.begin_run());
        self.unended.kept.insert(key, Kept { ids: ids.to_vec(), verdict: None, _open: open });
    }

    /// Records that the code of a kept call has ended.
    pub fn end_call(&mut self, key: JobKey) {
        if self.unended.abandoned.remove(&key).is_some() {
            self.unended.barred.retain(|_, call| *call != key);
            self.buffer.resume(key);
        }
        self.conclude(key);
    }

    /// Nacks or rejects the records of a failed call, as soon as its code has ended.
    pub fn fail(&mut self, key: JobKey, ids: &[RecordId], verdict: Verdict) -> Result<(), Refusal> {
        if let Some(kept) = self.unended.kept.get_mut(&key) {
            kept.verdict = Some(verdict);
            return Ok(());
        }
        let Verdict { is_rejection, delay_ms, ref reason, delivery } = verdict;
        let release =
            if is_rejection { Release::Reject { reason } } else { Release::Nack { delay_ms, reason } };
        self.release(release, ids, delivery)
    }

    /// Frees the slot and the lane of a job that waits for the appends of its call.
    pub fn defer(&mut self, key: JobKey) {
        self.unended.deferred += 1;
        self.read_keys_of(key);
        if let Some(handler) = self.started.handled.get_mut(&key).and_then(|job| job.handler.as_mut()) {
            self.buffer.release(std::mem::replace(&mut handler.lane, Lane::None));
        }
    }

    /// Finishes a deferred job. Without an `ending`, it occupies its worker again.
    pub fn end_deferral(&mut self, key: JobKey, ending: Option<Ending>) {
        self.unended.deferred -= 1;
        ending.into_iter().for_each(|ending| self.finish_or_leave(key, ending));
    }

    /// Leaves a job to its call if that has not ended, and returns whether it did.
    pub(super) fn detach(&mut self, key: JobKey, ending: Ending) -> bool {
        if !self.unended.kept.contains_key(&key) {
            return false;
        }
        let Some(job) = self.started.handled.get_mut(&key) else { return false };
        let Some(handler) = &mut job.handler else { return false };
        self.unended.detached.insert(key, ending);
        handler.set_overdue(Instant::now());
        // As after any failure, the records of other keys continue.
        if handler.signal.is_timed_out() {
            self.buffer.release(std::mem::replace(&mut handler.lane, Lane::None));
            self.wakes.one_taker = true;
            // A redelivery may have waited behind the lane.
            if job.open.is_empty() {
                let shards = job.open.shards();
                self.return_buffered(shards);
            } else {
                let records = job.open.clone();
                self.report_starts();
                self.read_keys(|_| true);
                self.leave_keys(&records);
            }
        }
        true
    }

    /// Applies the outcome that has waited for a call. If it is refused, the server redelivers the records.
    fn conclude(&mut self, key: JobKey) {
        if let Some(Kept { ids, verdict: Some(verdict), .. }) = self.unended.kept.remove(&key) {
            let _ = self.fail(key, &ids, verdict);
        }
        if let Some(ending) = self.unended.detached.remove(&key) {
            self.finish_or_leave(key, ending);
        }
        self.wakes.all_takers = true;
    }

    /// Stops waiting for the selected calls among those without a worker.
    pub(super) fn abandon_calls(&mut self, is_selected: impl Fn(&Handler) -> bool) {
        let selected = self.unended.detached.keys().filter_map(|key| {
            let handler = self.started.handled.get(key)?.handler.as_ref()?;
            is_selected(handler).then_some((*key, handler.signal.run.limits.reruns_abandoned))
        });
        for (key, may_rerun) in selected.collect::<Vec<_>>() {
            self.unended.abandoned.insert(key, Instant::now());
            if let Some(kept) = self.unended.kept.get(&key).filter(|_| !may_rerun) {
                self.unended.barred.extend(kept.ids.iter().map(|id| (*id, key)));
                if self.buffer.resume(key) {
                    let shards: BTreeSet<u64> = kept.ids.iter().map(|id| id.shard_id).collect();
                    self.return_buffered(shards);
                }
            }
            self.conclude(key);
        }
    }

    /// Prepares the consumer's last message: unended calls have used their attempt, and queued ones have not.
    pub fn give_up_calls(&mut self) {
        self.report_starts();
        self.abandon_calls(|_| true);
        self.drop_offers(None, false);
        self.return_queued(|_| true);
        self.return_waiting_acks();
    }

    /// Takes the records that abandoned calls still have out of a delivery. They use no attempt.
    pub(super) fn without_barred(&mut self, batch: ReceivedBatch, now: Instant) -> ReceivedBatch {
        if self.unended.barred.is_empty() {
            return batch;
        }
        let mut postponed = Vec::new();
        let mut abandoned_at = None;
        for (position, id) in batch.ids().iter().enumerate() {
            match self.unended.barred.get(id) {
                Some(call) if self.kind().can_postpone() => {
                    postponed.push(*id);
                    abandoned_at = abandoned_at.max(self.unended.abandoned.get(call).copied());
                }
                Some(call) => self.buffer.hold(*call, batch.slice(position..position + 1), now),
                None => {}
            }
        }
        let delay = now
            .saturating_duration_since(abandoned_at.unwrap_or(now))
            .clamp(MIN_ABANDONED_DELAY, MAX_ABANDONED_DELAY);
        // Another consumer may get them next.
        for kind in [Kind::Plain(Directive::Started), Kind::Postpone(delay.as_millis() as u64)] {
            self.report(kind, runs_of(&postponed), None);
        }
        self.hold_keys_of(&batch.select(|id| postponed.contains(id)));
        batch.select(|id| !self.unended.barred.contains_key(id))
    }

    /// Returns the number of jobs that occupy a worker.
    pub fn busy_handlers(&self) -> usize {
        let without_worker = self.unended.detached.len() + self.unended.deferred;
        self.started.handled.len().saturating_sub(without_worker)
    }

    /// Returns the number of calls that run without a worker.
    pub fn detached_handlers(&self) -> usize {
        self.unended.detached.len() + self.unended.abandoned.len()
    }

    /// Returns the number of calls that run beyond their time limit.
    pub fn overdue_calls(&self) -> usize {
        self.handlers().filter(|handler| handler.is_overdue()).count() + self.unended.abandoned.len()
    }

    /// Returns whether a worker has not reacted to the time limit of its call.
    pub fn has_blocking_call(&self) -> bool {
        self.handlers().any(|handler| handler.is_overdue() && !handler.signal.is_kept())
    }

    /// Returns whether the overdue calls that are not replaced occupy all free slots.
    pub fn lacks_slot(&self, concurrency: usize, limits: &CallLimits) -> bool {
        let overdue =
            self.unended.detached.len() + self.unended.abandoned.len().saturating_sub(MAX_ABANDONED_CALLS);
        let unreplaced = overdue.saturating_sub(limits.replaced_calls(concurrency));
        unreplaced > 0
            && self.busy_handlers() + unreplaced >= concurrency
            && !self.is_closed
            && !self.has_ended
    }
}
