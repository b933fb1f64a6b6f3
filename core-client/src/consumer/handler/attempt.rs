//! Runs a handler on one job, with retries and failure actions.

use super::context::HandlerContext;
use super::failure::{Failure, FailureAction, FailureReason};
use super::options::RunOptions;
use super::scope::{CallState, HandlerScope};
use crate::consumer::acker::Acker;
use crate::consumer::deliveries::{Begin, CallSignal, DeliveryId, Ending, Taken};
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, Result};
use crate::record::{PayloadKind, ReceivedBatch, ReceivedRecord, RecordId};
use futures::FutureExt as _;
use std::error::Error as StdError;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

/// The outcome of a job.
#[derive(Debug)]
pub(super) enum Outcome {
    End(Ending),
    /// Leave the records unacknowledged, and stop the consumer.
    Stop(Error),
}

/// The argument of a handler: a batch or a record.
pub(super) trait Work: Sized + Send + 'static {
    const IS_SINGLE: bool;

    /// Returns the argument for a job, or the failure that keeps it from the handler.
    fn of(job: &Job<'_>) -> Result<Self, Box<Failure>>;
}

impl Work for ReceivedBatch {
    const IS_SINGLE: bool = false;

    fn of(job: &Job<'_>) -> Result<Self, Box<Failure>> {
        Ok(job.taken.batch.clone())
    }
}

impl Work for ReceivedRecord {
    const IS_SINGLE: bool = true;

    fn of(job: &Job<'_>) -> Result<Self, Box<Failure>> {
        let record = job.taken.batch.record(job.taken.positions.start);
        let record = record.map_err(|error| Failure::unreadable(job.shared, job.taken.ids(), error))?;
        job.check_kind(record.id, record.kind).map(|()| record)
    }
}

/// A record as its batch and its position there.
impl Work for (ReceivedBatch, usize) {
    const IS_SINGLE: bool = true;

    fn of(job: &Job<'_>) -> Result<Self, Box<Failure>> {
        let (batch, position) = (&job.taken.batch, job.taken.positions.start);
        let content =
            batch.content().map_err(|error| Failure::unreadable(job.shared, job.taken.ids(), error))?;
        if let Some((id, record)) = batch.ids().get(position).zip(content.records().get(position)) {
            job.check_kind(*id, record.kind())?;
        }
        Ok((batch.clone(), position))
    }
}

/// Records that a worker has taken.
pub(super) struct Job<'a> {
    pub shared: &'a Arc<ConsumerShared>,
    pub options: &'a RunOptions,
    pub taken: &'a Taken,
    pub signal: &'a Arc<CallSignal>,
    /// Set if the job is dropped while its attempt counts. Otherwise its records return to the server.
    pub has_failed: &'a AtomicBool,
}

impl Job<'_> {
    fn delivery(&self) -> Option<DeliveryId> {
        DeliveryId::of(&self.taken.batch)
    }

    fn check_kind(&self, id: RecordId, found: PayloadKind) -> Result<(), Box<Failure>> {
        match self.options.expect {
            Some(kind) if kind != found => Err(Failure::unexpected(self.shared, id, kind, found).into()),
            _ => Ok(()),
        }
    }

    /// Passes the records to the handler, and cancels it at `max_ack_extension`.
    pub async fn run<W, F, E>(&self, handler: &(impl Fn(W, HandlerContext) -> F + Sync)) -> Outcome
    where
        W: Work,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        if let Some(receipt) = self.taken.receipt
            && !self.shared.when_ready(|deliveries, now| deliveries.begin(self.taken.key, receipt, now)).await
        {
            return Outcome::End(Ending::Return);
        }
        let mut count = 1;
        let outcome = {
            let mut tries = pin!(self.tries(handler, &mut count));
            poll_fn(|context| {
                if self.signal.is_timed_out() {
                    return Poll::Ready(None);
                }
                let polled = tries.as_mut().poll(context).map(Some);
                if polled.is_pending() {
                    self.signal.register(context.waker());
                }
                if polled.is_pending() && self.signal.is_timed_out() { Poll::Ready(None) } else { polled }
            })
            .await
        };
        match outcome {
            Some(outcome) => outcome,
            // Boxed, to keep the future of every handler call small.
            None => Box::pin(self.time_out(count)).await,
        }
    }

    /// Fails the attempt of a handler that has exceeded `max_ack_extension`. It has no time left for a retry.
    async fn time_out(&self, tries: u32) -> Outcome {
        let failure =
            Failure::of_timeout(self.shared, self.taken.ids(), tries, self.options.max_ack_extension);
        let action = match self.decide(&failure, || None) {
            FailureAction::Retry(_) => FailureAction::Nack(None),
            action => action,
        };
        self.follow(failure, action, self.taken.ids()).await.unwrap_or(Outcome::End(Ending::Leave))
    }

    /// Calls the handler until it succeeds or no retry is left.
    async fn tries<W, F, E>(
        &self,
        handler: &(impl Fn(W, HandlerContext) -> F + Sync),
        tries: &mut u32,
    ) -> Outcome
    where
        W: Work,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let (shared, ids, mut backoff) = (self.shared, self.taken.ids(), None);
        let mut is_admitted = !shared.handlers.is_stop_requested();
        loop {
            if !is_admitted {
                let is_failed = *tries > 1 && !self.signal.is_lost();
                return Outcome::End(if is_failed { Ending::Leave } else { Ending::Return });
            }
            let work = match W::of(self) {
                Ok(work) => work,
                Err(failure) => return Box::pin(self.give_up_on(*failure)).await,
            };
            let mut running =
                RunningCall { job: self, state: Arc::new(CallState::new(self.taken.key)), has_ended: false };
            let scope = HandlerScope::new(shared, &running.state);
            let context = HandlerContext {
                acker: Acker::new(shared).for_delivery(self.taken.batch.delivery_number(), ids),
                stopping: Arc::clone(&shared.handlers.stopping),
                signal: Arc::clone(self.signal),
                tries: *tries,
                batch: self.taken.batch.clone(),
                positions: self.taken.positions.clone(),
                scope: scope.clone(),
            };
            let result = {
                let _working = shared.handlers.begin_work();
                // Call inside the future: the handler may panic before it returns one.
                AssertUnwindSafe(scope.run(async { handler(work, context).await })).catch_unwind().await
            };
            let is_declined = running.state.is_declined.load(Ordering::Acquire);
            let is_interrupted = matches!(result, Ok(Err(_)))
                && scope
                    .decide_interruption(shared.handlers.stopping.is_cancelled() || self.signal.is_lost());
            running.has_ended = true;
            drop(running);
            // A declined call waited for another language's thread, and may no longer start.
            if !is_declined {
                let failure = match result {
                    Ok(Ok(())) => return Outcome::End(Ending::Acknowledge),
                    Ok(Err(error)) => Failure::of_handler(shared, ids, *tries, error.into()),
                    Err(panic) => Failure::of_panic(shared, ids, *tries, &*panic),
                };
                self.has_failed.store(true, Ordering::Relaxed);
                let next_delay = || backoff.get_or_insert_with(|| self.options.backoff()).next();
                if let Some(outcome) = Box::pin(self.fail(failure, is_interrupted, next_delay)).await {
                    return outcome;
                }
                *tries = tries.saturating_add(1);
            }
            is_admitted =
                Box::pin(shared.when_ready(|deliveries, now| match shared.handlers.is_stop_requested() {
                    true => Begin::Never,
                    false => deliveries.admit(self.taken.key, now),
                }))
                .await;
        }
    }

    /// Handles the failure of a handler call. Returns `None` to retry.
    async fn fail(
        &self,
        mut failure: Failure,
        is_interrupted: bool,
        next_delay: impl FnOnce() -> Option<Duration>,
    ) -> Option<Outcome> {
        if self.taken.batch.is_known_unreadable() {
            failure.reason = FailureReason::Unreadable;
        }
        if is_interrupted && failure.reason == FailureReason::Error {
            // The interruption may not be the cause, so the error is still reported.
            self.report(&failure, FailureAction::Skip);
            return Some(Outcome::End(Ending::Return));
        }
        // The handler's own nack or rejection takes precedence over the options.
        let unreleased: Vec<RecordId> = self.shared.with(|deliveries| {
            self.taken.ids().iter().filter(|id| deliveries.may_ack(id, self.delivery())).copied().collect()
        });
        let action =
            if unreleased.is_empty() { FailureAction::Skip } else { self.decide(&failure, next_delay) };
        self.follow(failure, action, &unreleased).await
    }

    /// Handles a permanent failure. It is retried only if the configured action says so.
    async fn give_up_on(&self, failure: Failure) -> Outcome {
        // A series of such records must not block the event loop that polls the worker.
        tokio::task::yield_now().await;
        self.has_failed.store(true, Ordering::Relaxed);
        loop {
            let action = self.decide(&failure, || None);
            if let Some(outcome) = self.follow(failure.clone(), action, &failure.ids).await {
                return outcome;
            }
        }
    }

    fn decide(&self, failure: &Failure, next_delay: impl FnOnce() -> Option<Duration>) -> FailureAction {
        let chosen = self.options.on_failure.as_ref().map_or(FailureAction::Default, |decide| {
            catch_unwind(AssertUnwindSafe(|| decide(failure))).unwrap_or(FailureAction::Stop)
        });
        if chosen != FailureAction::Default {
            return chosen;
        }
        let delay =
            matches!(failure.reason, FailureReason::Error | FailureReason::Panic).then(next_delay).flatten();
        if delay.is_none()
            && failure.reason != FailureReason::Unreadable
            && !self.options.is_on_error_set
            && self.shared.with(|deliveries| deliveries.has_failure_policy())
            && !self.shared.has_warned_of_skip.swap(true, Ordering::Relaxed)
        {
            failure.log_default_skip();
        }
        delay.map_or_else(|| self.options.last_action(failure.reason), FailureAction::Retry)
    }

    fn report(&self, failure: &Failure, action: FailureAction) {
        let report = self.options.report_failures.as_ref();
        if report.is_none_or(|report| catch_unwind(AssertUnwindSafe(|| report(failure, action))).is_err()) {
            failure.log(action);
        }
    }

    /// Reports a failure and applies its action to `ids`. Returns `None` to retry.
    async fn follow(&self, failure: Failure, action: FailureAction, ids: &[RecordId]) -> Option<Outcome> {
        self.shared.metrics.consumer_handler_failures.add(1);
        self.shared.handler_failures.fetch_add(1, Ordering::Relaxed);
        self.report(&failure, action);
        let applied = match action {
            FailureAction::Retry(delay) => {
                // Always yield, even with a zero delay.
                tokio::task::yield_now().await;
                return tokio::select! {
                    biased;
                    () = self.signal.cancel.cancelled() => {
                        Some(Outcome::End(if self.signal.is_lost() { Ending::Return } else { Ending::Leave }))
                    }
                    () = tokio::time::sleep(delay) => None,
                };
            }
            FailureAction::Acknowledge => return Some(Outcome::End(Ending::Acknowledge)),
            FailureAction::Stop => return Some(Outcome::Stop(failure.error)),
            FailureAction::Skip | FailureAction::Default => Ok(()),
            FailureAction::Nack(delay) => self.shared.nack(ids, self.delivery(), delay, &failure.cause()),
            FailureAction::Reject => self.shared.reject(ids, self.delivery(), &failure.cause()),
        };
        if let Err(refusal) = applied {
            failure.log_refusal(&refusal);
        }
        Some(Outcome::End(Ending::Leave))
    }
}

/// A handler call in progress. If it is dropped with its run, its records return to the server.
struct RunningCall<'a> {
    job: &'a Job<'a>,
    state: Arc<CallState>,
    has_ended: bool,
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            // A handler that outlasts the timeout of a stop may hang on its record, so its attempt counts.
            let is_interrupted = !self.job.shared.handlers.given_up.is_cancelled()
                && *self.state.is_interrupted.get_or_init(|| true);
            self.job.has_failed.store(!is_interrupted, Ordering::Relaxed);
        }
    }
}
