//! Measures how long records wait in a consumer of a shared subscription, and returns them when the server recalls
//! them.
//!
//! The server compares these times to find the consumer that would start a record first.

use super::Deliveries;
use super::measurements::elapsed;
use super::pending_acks::runs_of;
use super::reports::Kind;
use super::sending::{Call, Message};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::leases::LeaseDirective;
use std::time::Duration;
use tokio::time::Instant;

/// Shorter times count as none. A time is reported again when it has changed by this much, and by a fifth.
const RESOLUTION: Duration = Duration::from_millis(50);
/// The server moves no record that waits for less than this.
const SHORT_WAIT: Duration = Duration::from_millis(200);
/// The mean time of a job covers about this many jobs per handler.
const AVERAGED_JOBS: f64 = 8.0;
/// After a recall, a consumer with long jobs runs one per handler before it prefetches again. If the next recall
/// follows at once, it runs this many.
const UNPREFETCHED_JOBS: usize = 16;
/// The directives for the result of [`Deliveries::waiting_times`].
const DIRECTIVES: [fn(u64) -> LeaseDirective; 3] =
    [LeaseDirective::LeadTime, LeaseDirective::HandlerWait, LeaseDirective::Waited];

impl Deliveries {
    /// Returns the current session, if the server may move its records.
    fn sharing_call(&self) -> Option<&Call> {
        let shares =
            |call: &&Call| call.terms.is_some_and(|terms| terms.is_shared && terms.kind.returns_revoked());
        self.call.as_ref().filter(|call| !self.is_closed && shares(call))
    }

    /// Whether a further record would start at once. A pull that has found nothing counts until records arrive.
    fn has_idle_handler(&self) -> bool {
        let is_asking = self.waits.callers > 0 || self.buffer.records() == 0;
        (self.waits.starved_since.is_some() && is_asking) || self.is_filling()
    }

    /// Records that the application has asked for records, and whether it has got a job.
    pub(super) fn note_asked(&mut self, has_job: bool, now: Instant) {
        if self.sharing_call().is_none() {
            return;
        }
        let running = self.busy_handlers().max(usize::from(has_job));
        let Some(Call { outlook, .. }) = &mut self.call else { return };
        if let Some((since, ran)) = outlook.asked.replace((now, running)) {
            outlook.busy_seconds += now.saturating_duration_since(since).as_secs_f64() * ran as f64;
            outlook.has_ended_job |= running < ran + usize::from(has_job);
        }
        if has_job {
            let decay = 1.0 - 1.0 / (AVERAGED_JOBS * self.waits.handlers as f64);
            (outlook.busy_seconds, outlook.jobs) = (outlook.busy_seconds * decay, outlook.jobs * decay + 1.0);
            outlook.trial_jobs = outlook.trial_jobs.saturating_sub(1);
            let is_slow = outlook.unprefetched_jobs > 0 && outlook.job_time() >= SHORT_WAIT;
            outlook.unprefetched_jobs = if is_slow { outlook.unprefetched_jobs - 1 } else { 0 };
        } else {
            // The server may be sending nothing because of the reported wait.
            let is_busy = outlook.reported.is_some_and(|[_, handler_wait, _]| !handler_wait.is_zero());
            self.wakes.session |= is_busy || outlook.unprefetched_jobs > 0;
        }
    }

    /// Returns the lead time, the wait of a further record, and the wait of the oldest one so far.
    fn waiting_times(&self, call: &Call, now: Instant) -> [Duration; 3] {
        let outlook = &call.outlook;
        let fill_wait = self.waits.fill_wait;
        let transfer_time = outlook.transfer_time.max(elapsed(outlook.receiving_since, now));
        let queued = elapsed(outlook.queued_since, now);
        let waited = elapsed(self.buffer.oldest_since(), now).saturating_sub(fill_wait).max(queued);
        let unasked = now.saturating_duration_since(outlook.asked.map_or(call.began, |(at, _)| at));
        let handler_wait =
            if self.has_idle_handler() { queued } else { outlook.job_time().max(unasked).max(waited) };
        [call.round_trip + transfer_time + fill_wait, handler_wait, waited]
            .map(|time| if time < RESOLUTION { Duration::ZERO } else { time })
    }

    /// Returns the waiting times if the server should be told.
    pub(super) fn changed_outlook(&self, now: Instant) -> Option<[Duration; 3]> {
        let call = self.sharing_call()?;
        let times = self.waiting_times(call, now);
        let differs = |(old, new): (Duration, Duration)| old.abs_diff(new) >= RESOLUTION.max(old / 5);
        call.outlook
            .reported
            .is_none_or(|reported| reported.into_iter().zip(times).any(differs))
            .then_some(times)
    }

    pub(super) fn add_outlook(&mut self, message: &mut Message, now: Instant) {
        let (Some(times), Some(call)) = (self.changed_outlook(now), &mut self.call) else { return };
        call.outlook.reported = Some(times);
        message
            .ids
            .extend(DIRECTIVES.iter().zip(times).map(|(of, time)| of(time.as_millis() as u64).entry()));
    }

    /// Samples the waiting times, and keeps the timer running while records wait.
    pub(super) fn sample_outlook(&mut self, now: Instant) {
        if self.sharing_call().is_none() {
            return;
        }
        let queued =
            self.started.handled.values().filter(|job| job.is_offered && now >= job.since + RESOLUTION);
        let queued_since = queued.map(|job| job.since).min();
        self.call.iter_mut().for_each(|call| call.outlook.queued_since = queued_since);
        self.wakes.session |= self.changed_outlook(now).is_some();
        if self.buffer.records() > 0 {
            self.tick_soon(now);
        }
    }

    /// Returns the number of records that the idle handlers lack, if further ones would only be recalled again.
    pub(super) fn unprefetched_demand(&self, call: &Call) -> Option<u64> {
        (call.outlook.unprefetched_jobs > 0 && self.waits.reach == 1).then(|| {
            let idle = self.waits.handlers.saturating_sub(self.busy_handlers()).max(1);
            let records =
                if self.has_idle_handler() { idle.saturating_mul(self.waits.batch_records) } else { 0 };
            (records as u64).saturating_sub(self.buffer.records())
        })
    }

    /// Starts the records that only wait for a full batch, and returns those that another consumer would start sooner.
    pub(super) fn recall(&mut self, now: Instant) {
        self.end_filling(now);
        self.sample_outlook(now);
        let times = self.sharing_call().map(|call| self.waiting_times(call, now));
        let (Some([_, handler_wait, waited]), Some(call)) = (times, &mut self.call) else { return };
        call.outlook.reported = None;
        // The records in question may have started meanwhile.
        if waited < SHORT_WAIT || handler_wait < SHORT_WAIT {
            return;
        }
        let rounds = if call.outlook.trial_jobs > 0 { UNPREFETCHED_JOBS } else { 1 };
        call.outlook.unprefetched_jobs = rounds.saturating_mul(self.waits.handlers);
        call.outlook.trial_jobs = (rounds + 2).saturating_mul(self.waits.handlers);
        (call.outlook.queued_since, self.waits.starved_since) = (None, None);
        self.drop_offers(None, true);
        let kept = self.take_crashing_last_attempt();
        let removed = self.buffer.remove(None);
        kept.into_iter().for_each(|batch| self.buffer.push(batch, now));
        let returned: Vec<_> = removed.into_iter().flat_map(|(ids, _)| ids).collect();
        self.report(Kind::Plain(Directive::Returned), runs_of(&returned), None);
        (self.reports.is_due, self.wakes.all_takers) = (true, true);
    }
}
