//! Runs a handler on one batch, with retries and failure actions.

use super::context::HandlerContext;
use super::failure::{Failure, FailureAction, FailureReason};
use super::options::RunOptions;
use super::scope::HandlerScope;
use crate::consumer::acker::Acker;
use crate::consumer::handover::Handover;
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, ErrorKind, Result};
use crate::record::{ReceivedBatch, ReceivedRecord, RecordId};
use futures::FutureExt as _;
use std::error::Error as StdError;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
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
    /// The consumer was stopped before the application's handler began.
    Unseen,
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
            return Outcome::Unseen;
        }
        let outcome = self.tries(batch.ids(), Some(&batch), |context| handler(batch.clone(), context)).await;
        match outcome {
            Outcome::Acknowledge => self.acknowledge(batch.ids()).await,
            Outcome::Unseen => handover.withdraw(batch.len()),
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
        let batch = handover.batch().clone();
        let records = match batch.decoded() {
            Ok(records) => records,
            Err(error) => {
                if !handover.begin(batch.len()).await {
                    return Outcome::Unseen;
                }
                let outcome = self.give_up_on(Failure::unreadable(batch.ids(), error)).await;
                if matches!(outcome, Outcome::Acknowledge) {
                    self.acknowledge(batch.ids()).await;
                }
                return outcome;
            }
        };
        let mut done = UnackedRecords::default();
        for record in records {
            if self.shared.handlers.stopping.is_cancelled() || !handover.begin(1).await {
                break;
            }
            let handled = async {
                match self.options.expect {
                    Some(kind) if kind != record.kind => {
                        self.give_up_on(Failure::unexpected(&self.shared, record.id, kind, record.kind)).await
                    }
                    _ => self.tries(&[record.id], None, |context| handler(record.clone(), context)).await,
                }
            };
            let outcome = self.with_timely_acks(&mut done, handled).await;
            match outcome {
                Outcome::Acknowledge => done.ids.push(record.id),
                Outcome::Leave => {}
                Outcome::Unseen => {
                    handover.withdraw(1);
                    break;
                }
                Outcome::Stop(error) => {
                    self.acknowledge(&done.take()).await;
                    return Outcome::Stop(error);
                }
            }
            // A suspect may crash the process, so send earlier acknowledgements with its start report.
            if done.is_due() || batch.warning().is_some() {
                self.acknowledge(&done.take()).await;
            }
        }
        self.acknowledge(&done.take()).await;
        Outcome::Leave
    }

    /// Awaits `handled`, and acknowledges earlier records when they become due in the meantime.
    async fn with_timely_acks(
        &self,
        done: &mut UnackedRecords,
        handled: impl Future<Output = Outcome>,
    ) -> Outcome {
        tokio::pin!(handled);
        while let Some(due) = done.due() {
            tokio::select! {
                biased;
                outcome = &mut handled => return outcome,
                () = tokio::time::sleep_until(due) => {}
            }
            // Do not block the handler if the pending-ack store is full.
            match self.shared.ack(&done.ids) {
                Err(error) if error.kind() == ErrorKind::Overloaded => done.taken = Some(Instant::now()),
                Ok(()) | Err(_) => drop(done.take()),
            }
        }
        handled.await
    }

    /// Calls the handler until it succeeds or no retry is left.
    async fn tries<F, E>(
        &self,
        ids: &[RecordId],
        batch: Option<&ReceivedBatch>,
        call: impl Fn(HandlerContext) -> F + Send + Sync,
    ) -> Outcome
    where
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let mut backoff = self.options.backoff();
        let mut tries = 0u32;
        loop {
            tries = tries.saturating_add(1);
            let at_work = Arc::new(AtomicBool::new(false));
            let scope = HandlerScope::new(&self.shared, &at_work);
            let context = HandlerContext {
                acker: Acker::new(&self.shared),
                stopping: self.shared.handlers.stopping.clone(),
                tries,
                scope: scope.clone(),
            };
            let result = {
                let _working = self.shared.handlers.begin_work();
                // Call inside the future: the handler may panic before it returns one.
                AssertUnwindSafe(scope.run(async { call(context).await })).catch_unwind().await
            };
            let is_declined = at_work.load(Ordering::Acquire);
            drop(at_work);
            if is_declined {
                return if tries == 1 { Outcome::Unseen } else { Outcome::Leave };
            }
            let mut failure = match result {
                Ok(Ok(())) => return Outcome::Acknowledge,
                Ok(Err(error)) => Failure::of_handler(&self.shared, ids, tries, error.into()),
                Err(panic) => Failure::of_panic(&self.shared, ids, tries, &*panic),
            };
            if batch.is_some_and(ReceivedBatch::is_known_unreadable) {
                failure.reason = FailureReason::Unreadable;
            }
            let action = self.decide(&failure, || backoff.next());
            if let Some(outcome) = self.follow(failure, action).await {
                return outcome;
            }
        }
    }

    /// Handles a permanent failure. It is retried only if the configured action says so.
    async fn give_up_on(&self, failure: Failure) -> Outcome {
        loop {
            let action = self.decide(&failure, || None);
            if let Some(outcome) = self.follow(failure.clone(), action).await {
                return outcome;
            }
        }
    }

    fn decide(&self, failure: &Failure, next_delay: impl FnOnce() -> Option<Duration>) -> FailureAction {
        self.shared.metrics.consumer_handler_failures.add(1);
        self.shared.handler_failures.fetch_add(1, Ordering::Relaxed);
        if let Some(decide) = &self.options.on_failure {
            return catch_unwind(AssertUnwindSafe(|| decide(failure))).unwrap_or(FailureAction::Stop);
        }
        let delay = match failure.reason {
            FailureReason::Error | FailureReason::Panic => next_delay(),
            FailureReason::Unreadable | FailureReason::UnexpectedKind | FailureReason::Invalid => None,
        };
        delay.map_or_else(|| self.options.last_action(failure.reason), FailureAction::Retry)
    }

    /// Applies a failure action. Returns `None` to retry.
    async fn follow(&self, failure: Failure, action: FailureAction) -> Option<Outcome> {
        let stopping = &self.shared.handlers.stopping;
        let error = &failure.error;
        match action {
            FailureAction::Retry(delay) => {
                tracing::debug!(subscription = %self.shared.subscription, %error, pause = ?delay, "retrying the handler");
                // Always yield, even with a zero delay.
                tokio::task::yield_now().await;
                tokio::select! {
                    biased;
                    () = stopping.cancelled() => Some(Outcome::Leave),
                    () = tokio::time::sleep(delay) => None,
                }
            }
            FailureAction::Skip => {
                tracing::warn!(subscription = %self.shared.subscription, %error, "handling failed; left unacknowledged");
                Some(Outcome::Leave)
            }
            FailureAction::Acknowledge => {
                tracing::warn!(subscription = %self.shared.subscription, %error, "handling failed; acknowledged anyway");
                Some(Outcome::Acknowledge)
            }
            FailureAction::Stop => Some(Outcome::Stop(failure.error)),
        }
    }

    /// Acknowledges `ids`, waiting while the pending-ack store is full. If the consumer has ended, the server
    /// redelivers the records.
    async fn acknowledge(&self, ids: &[RecordId]) {
        while let Err(error) = self.shared.ack(ids) {
            if error.kind() != ErrorKind::Overloaded {
                tracing::debug!(subscription = %self.shared.subscription, %error, "cannot acknowledge handled records");
                return;
            }
            tokio::time::sleep(ACKS_FULL_DELAY).await;
        }
    }
}

/// Records that are handled but not yet acknowledged.
#[derive(Default)]
struct UnackedRecords {
    ids: Vec<RecordId>,
    /// When records were last acknowledged.
    taken: Option<Instant>,
}

impl UnackedRecords {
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
