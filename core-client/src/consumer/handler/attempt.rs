//! Runs a handler on one batch, with retries and failure actions.

use super::context::HandlerContext;
use super::failure::{Failure, FailureAction, FailureReason};
use super::options::RunOptions;
use super::scope::{CallState, HandlerScope};
use crate::consumer::acker::Acker;
use crate::consumer::handover::Handover;
use crate::consumer::released::DeliveryId;
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, ErrorKind, Result};
use crate::record::{ReceivedBatch, ReceivedRecord, RecordId};
use futures::FutureExt as _;
use std::error::Error as StdError;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// Minimum interval between acknowledgements of individually handled records. Records in between are batched.
const MIN_ACK_INTERVAL: Duration = Duration::from_millis(5);
/// Delay before retrying acknowledgements when the pending-ack store is full.
const ACKS_FULL_DELAY: Duration = Duration::from_millis(50);

/// The outcome of handling a batch or record.
#[derive(Debug)]
pub(super) enum Outcome {
    /// Acknowledge it: it was handled, or is discarded.
    Acknowledge,
    /// Leave it unacknowledged.
    Leave,
    /// Return it to the server without counting the attempt: a shutdown came before the handler or interrupted it.
    Return,
    /// Stop the consumer.
    Stop(Error),
}

/// Runs handlers on batches and records. Cheap to clone.
#[derive(Clone)]
pub(super) struct Attempts {
    shared: Arc<ConsumerShared>,
    options: Arc<RunOptions>,
}

impl Attempts {
    pub fn new(shared: &Arc<ConsumerShared>, options: &RunOptions) -> Self {
        Attempts { shared: Arc::clone(shared), options: Arc::new(options.clone()) }
    }

    /// Passes the whole batch to the handler.
    pub async fn batch<H, F, E>(&self, mut handover: Handover, handler: &H) -> Outcome
    where
        H: Fn(ReceivedBatch, HandlerContext) -> F + Sync,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let batch = handover.batch().clone();
        if !handover.begin(batch.len()).await {
            return Outcome::Return;
        }
        let outcome = self.tries(&handover, batch.ids(), |context| handler(batch.clone(), context)).await;
        match outcome {
            Outcome::Acknowledge => self.acknowledge(batch.ids(), handover.delivery()).await,
            Outcome::Return => handover.withdraw(),
            Outcome::Leave | Outcome::Stop(_) => {}
        }
        outcome
    }

    /// Passes the records of a batch to the handler one at a time.
    pub async fn records<H, F, E>(&self, mut handover: Handover, handler: &H) -> Outcome
    where
        H: Fn(ReceivedRecord, HandlerContext) -> F + Sync,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let (batch, delivery) = (handover.batch().clone(), handover.delivery());
        let records = match batch.decoded() {
            Ok(records) => records,
            Err(error) => {
                if !handover.begin(batch.len()).await {
                    return Outcome::Return;
                }
                let outcome =
                    self.give_up_on(Failure::unreadable(&self.shared, batch.ids(), error), delivery).await;
                if matches!(outcome, Outcome::Acknowledge) {
                    self.acknowledge(batch.ids(), delivery).await;
                }
                return outcome;
            }
        };
        let mut done = UnackedRecords { shared: &self.shared, delivery, ids: Vec::new(), taken: None };
        for record in records {
            if self.shared.handlers.stopping.is_cancelled() {
                break;
            }
            let handled = async {
                // Earlier records are acknowledged while this waits for the end of a pause.
                if !handover.begin(1).await {
                    return None;
                }
                Some(match self.options.expect {
                    Some(kind) if kind != record.kind => {
                        self.give_up_on(
                            Failure::unexpected(&self.shared, record.id, kind, record.kind),
                            delivery,
                        )
                        .await
                    }
                    _ => {
                        self.tries(&handover, &[record.id], |context| handler(record.clone(), context)).await
                    }
                })
            };
            let Some(outcome) = self.with_timely_acks(&mut done, handled).await else { break };
            match outcome {
                Outcome::Acknowledge => done.ids.push(record.id),
                Outcome::Leave => {}
                Outcome::Return => {
                    handover.withdraw();
                    break;
                }
                Outcome::Stop(error) => {
                    self.acknowledge(&done.take(), delivery).await;
                    return Outcome::Stop(error);
                }
            }
            // A suspect may crash the process, so send earlier acknowledgements with its start report.
            if done.is_due() || batch.warning().is_some() {
                self.acknowledge(&done.take(), delivery).await;
            }
        }
        self.acknowledge(&done.take(), delivery).await;
        Outcome::Leave
    }

    /// Awaits `handled`, and acknowledges earlier records when they become due in the meantime.
    async fn with_timely_acks<T>(
        &self,
        done: &mut UnackedRecords<'_>,
        handled: impl Future<Output = T>,
    ) -> T {
        tokio::pin!(handled);
        while let Some(due) = done.due() {
            tokio::select! {
                biased;
                outcome = &mut handled => return outcome,
                () = tokio::time::sleep_until(due) => {}
            }
            // Do not block the handler if the pending-ack store is full.
            match self.shared.ack(&done.ids, done.delivery) {
                Err(error) if error.kind() == ErrorKind::Overloaded => done.taken = Some(Instant::now()),
                Ok(()) | Err(_) => drop(done.take()),
            }
        }
        handled.await
    }

    /// Calls the handler until it succeeds or no retry is left.
    async fn tries<F, E>(
        &self,
        handover: &Handover,
        ids: &[RecordId],
        call: impl Fn(HandlerContext) -> F + Send + Sync,
    ) -> Outcome
    where
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let mut backoff = self.options.backoff();
        let mut tries = 1u32;
        loop {
            if !self.shared.resumed().await || self.shared.handlers.is_stop_requested() {
                return if tries == 1 { Outcome::Return } else { Outcome::Leave };
            }
            let mut running =
                RunningCall { shared: &self.shared, handover, state: Arc::default(), has_ended: false };
            let scope = HandlerScope::new(&self.shared, &running.state);
            let context = HandlerContext {
                acker: Acker::new(&self.shared).for_delivery(handover.batch().delivery_number(), ids),
                stopping: self.shared.handlers.stopping.clone(),
                tries,
                delivery_count: handover.batch().delivery_count(),
                scope: scope.clone(),
            };
            let result = {
                let _working = self.shared.handlers.begin_work();
                // Call inside the future: the handler may panic before it returns one.
                AssertUnwindSafe(scope.run(async { call(context).await })).catch_unwind().await
            };
            let is_declined = running.state.is_declined.load(Ordering::Acquire);
            let is_interrupted = matches!(result, Ok(Err(_)))
                && scope.decide_interruption(self.shared.handlers.stopping.is_cancelled());
            running.has_ended = true;
            drop(running);
            if is_declined {
                // The consumer was paused or stopped while the call waited for another language's thread.
                continue;
            }
            let mut failure = match result {
                Ok(Ok(())) => return Outcome::Acknowledge,
                Ok(Err(error)) => Failure::of_handler(&self.shared, ids, tries, error.into()),
                Err(panic) => Failure::of_panic(&self.shared, ids, tries, &*panic),
            };
            if handover.batch().is_known_unreadable() {
                failure.reason = FailureReason::Unreadable;
            }
            if is_interrupted && failure.reason == FailureReason::Error {
                // The shutdown may not be the cause, so the error is still reported.
                self.report(&failure, FailureAction::Skip);
                return Outcome::Return;
            }
            // The handler's own nack or rejection takes precedence over the options.
            let unreleased = handover.unreleased(ids);
            let unreleased = unreleased.as_deref().unwrap_or(ids);
            let action = if unreleased.is_empty() {
                FailureAction::Skip
            } else {
                self.decide(&failure, || backoff.next())
            };
            if let Some(outcome) = self.follow(failure, action, unreleased, handover.delivery()).await {
                return outcome;
            }
            tries = tries.saturating_add(1);
        }
    }

    /// Handles a permanent failure. It is retried only if the configured action says so.
    async fn give_up_on(&self, failure: Failure, delivery: Option<DeliveryId>) -> Outcome {
        loop {
            let action = self.decide(&failure, || None);
            if let Some(outcome) = self.follow(failure.clone(), action, &failure.ids, delivery).await {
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
        let delay = match failure.reason {
            FailureReason::Error | FailureReason::Panic => next_delay(),
            FailureReason::Unreadable | FailureReason::UnexpectedKind | FailureReason::Invalid => None,
        };
        delay.map_or_else(|| self.options.last_action(failure.reason), FailureAction::Retry)
    }

    fn report(&self, failure: &Failure, action: FailureAction) {
        let report = self.options.report_failures.as_ref();
        if report.is_none_or(|report| catch_unwind(AssertUnwindSafe(|| report(failure, action))).is_err()) {
            failure.log(action);
        }
    }

    /// Reports a failure and applies its action to `ids`. Returns `None` to retry.
    async fn follow(
        &self,
        failure: Failure,
        action: FailureAction,
        ids: &[RecordId],
        delivery: Option<DeliveryId>,
    ) -> Option<Outcome> {
        self.shared.metrics.consumer_handler_failures.add(1);
        self.shared.handler_failures.fetch_add(1, Ordering::Relaxed);
        self.report(&failure, action);
        let applied = match action {
            FailureAction::Retry(delay) => {
                // Always yield, even with a zero delay.
                tokio::task::yield_now().await;
                return tokio::select! {
                    biased;
                    () = self.shared.handlers.stopping.cancelled() => Some(Outcome::Leave),
                    () = tokio::time::sleep(delay) => None,
                };
            }
            FailureAction::Acknowledge => return Some(Outcome::Acknowledge),
            FailureAction::Stop => return Some(Outcome::Stop(failure.error)),
            FailureAction::Skip | FailureAction::Default => Ok(()),
            FailureAction::Nack(delay) => self.shared.nack(ids, delivery, delay, &failure.cause()),
            FailureAction::Reject => self.shared.reject(ids, delivery, &failure.cause()),
        };
        if let Err(refusal) = applied {
            failure.log_refusal(&refusal);
        }
        Some(Outcome::Leave)
    }

    /// Acknowledges `ids`, waiting while the pending-ack store is full. If the consumer has ended, the server
    /// redelivers the records.
    async fn acknowledge(&self, ids: &[RecordId], delivery: Option<DeliveryId>) {
        while let Err(error) = self.shared.ack(ids, delivery) {
            if error.kind() != ErrorKind::Overloaded {
                tracing::debug!(subscription = %self.shared.subscription, %error, "cannot acknowledge handled records");
                return;
            }
            tokio::time::sleep(ACKS_FULL_DELAY).await;
        }
    }
}

/// A handler call in progress. If it is dropped with its run, its records return to the server.
struct RunningCall<'a> {
    shared: &'a ConsumerShared,
    handover: &'a Handover,
    state: Arc<CallState>,
    has_ended: bool,
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        // A handler that outlasts the timeout of a stop may hang on its record, so its attempt counts.
        if !self.has_ended
            && !self.shared.handlers.given_up.is_cancelled()
            && *self.state.is_interrupted.get_or_init(|| true)
        {
            self.handover.withdraw();
        }
    }
}

/// Records that are handled but not yet acknowledged.
struct UnackedRecords<'a> {
    shared: &'a ConsumerShared,
    delivery: Option<DeliveryId>,
    ids: Vec<RecordId>,
    /// When records were last acknowledged.
    taken: Option<Instant>,
}

impl Drop for UnackedRecords<'_> {
    fn drop(&mut self) {
        // Some remain only if the run was dropped. If this fails, the server redelivers them.
        let _ = self.shared.ack(&self.ids, self.delivery);
    }
}

impl UnackedRecords<'_> {
    /// Returns when the records are due to be acknowledged, if there are any.
    fn due(&self) -> Option<Instant> {
        let due = || self.taken.map_or_else(Instant::now, |taken| taken + MIN_ACK_INTERVAL);
        (!self.ids.is_empty()).then(due)
    }

    fn is_due(&self) -> bool {
        self.due().is_some_and(|due| due <= Instant::now())
    }

    fn take(&mut self) -> Vec<RecordId> {
        self.taken = Some(Instant::now());
        std::mem::take(&mut self.ids)
    }
}
