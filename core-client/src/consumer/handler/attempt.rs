//! Runs a handler on one job, with retries and failure actions.

use super::context::HandlerContext;
use super::deferred::Deferral;
use super::failure::{Failure, FailureAction, FailureReason};
use super::options::RunOptions;
use super::scope::HandlerScope;
use super::warnings::{self, Usage};
use crate::consumer::deliveries::{Begin, CallSignal, DeliveryId, Ending, Limit, Taken, Verdict};
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, Result};
use crate::record::{ReceivedBatch, ReceivedRecord};
use futures::FutureExt as _;
use std::error::Error as StdError;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;
use tokio::time::Instant;

/// The least time for which a retry waits for the end of an overdue call.
const MIN_END_WAIT: Duration = Duration::from_secs(1);

/// The outcome of a job.
#[derive(Debug)]
pub(super) enum Outcome {
    End(Ending),
    /// Leave the records unacknowledged, and stop the consumer.
    Stop(Error),
    /// Appends decide the outcome of the call with this number.
    Deferred(Deferral, u32),
}

/// The result of one call.
enum Called {
    Succeeded,
    /// The call was queued, and could not begin.
    Declined,
    Failed(Box<Failure>),
    Deferred(Deferral),
}

/// The argument of a handler: a batch or a record.
pub(super) trait Work: Sized + Send + 'static {
    const IS_SINGLE: bool;

    /// Returns the argument for a job, or the failure that keeps it from the handler.
    fn of(job: &Job<'_>, batch: &ReceivedBatch) -> Result<Self, Box<Failure>>;
}

impl Work for ReceivedBatch {
    const IS_SINGLE: bool = false;

    fn of(_: &Job<'_>, batch: &ReceivedBatch) -> Result<Self, Box<Failure>> {
        Ok(batch.clone())
    }
}

impl Work for ReceivedRecord {
    const IS_SINGLE: bool = true;

    fn of(job: &Job<'_>, batch: &ReceivedBatch) -> Result<Self, Box<Failure>> {
        let record = batch.record(job.taken.positions.start);
        record.map_err(|error| Failure::unreadable(job.shared, job.taken.ids(), error).into())
    }
}

/// A record as its batch and its position there.
impl Work for (ReceivedBatch, usize) {
    const IS_SINGLE: bool = true;

    fn of(job: &Job<'_>, batch: &ReceivedBatch) -> Result<Self, Box<Failure>> {
        let position = job.taken.positions.start;
        batch.content().map_err(|error| Failure::unreadable(job.shared, job.taken.ids(), error))?;
        Ok((batch.clone(), position))
    }
}

/// Records that a worker has taken.
pub(super) struct Job<'a> {
    pub shared: &'a Arc<ConsumerShared>,
    pub options: &'a RunOptions,
    pub taken: &'a Taken,
    /// The signal of the latest call.
    pub signal: Arc<CallSignal>,
    /// Set if the job is dropped while its attempt counts. Otherwise its records return to the server.
    pub has_failed: &'a AtomicBool,
    /// The error of a deferred job.
    pub failed_append: Option<Arc<Error>>,
}

impl Job<'_> {
    fn delivery(&self) -> Option<DeliveryId> {
        DeliveryId::of(&self.taken.batch)
    }

    /// Returns the ending of a failed job whose retry a stop prevents. It must not become a dead letter without its
    /// last call.
    fn ending_without_retry(&self) -> Ending {
        if self.taken.batch.is_last_attempt() && !self.signal.is_kept() {
            Ending::Return
        } else {
            Ending::Leave
        }
    }

    /// Returns the job's batch for a call of the last attempt, if a retry follows that call.
    fn before_last_try(&self, tries: u32) -> Option<ReceivedBatch> {
        let batch = &self.taken.batch;
        (tries <= self.options.retries && batch.is_last_attempt()).then(|| batch.before_last_try())
    }

    /// Calls the handler until it succeeds or no retry is left. Unless the job `is_queued`, it has begun.
    ///
    /// The rare steps are boxed, to keep the future of every call small.
    pub async fn run<W, F, E>(
        &mut self,
        handler: &(impl Fn(W, HandlerContext) -> F + Sync),
        is_queued: bool,
    ) -> Outcome
    where
        W: Work,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let mut tries = 1;
        let mut backoff = None;
        let mut last_failure = None;
        let mut has_begun = match is_queued {
            true => Box::pin(self.begin(&self.signal)).await,
            false => !self.shared.handlers.is_stop_requested(),
        };
        while has_begun {
            let early_try = self.before_last_try(tries);
            let batch = early_try.as_ref().unwrap_or(&self.taken.batch);
            let work = match W::of(self, batch) {
                Ok(work) => work,
                Err(failure) => return Box::pin(self.give_up_on(*failure)).await,
            };
            match self.call(handler, work, batch, tries).await {
                Called::Succeeded => return Outcome::End(Ending::Acknowledge),
                Called::Deferred(appends) => return Outcome::Deferred(appends, tries),
                Called::Declined => {}
                Called::Failed(mut failure) => {
                    let delays = backoff.get_or_insert_with(|| self.options.backoff());
                    if let Some(outcome) = Box::pin(self.fail(&mut failure, || delays.next())).await {
                        return outcome;
                    }
                    (tries, last_failure) = (tries.saturating_add(1), Some(failure));
                }
            }
            let next = CallSignal::new(&self.signal.run);
            has_begun = Box::pin(self.begin(&next)).await;
            if has_begun {
                self.signal = next;
            }
        }
        Box::pin(self.end_without_call(last_failure.as_deref())).await
    }

    /// Lets the binding report `failed_append`, and applies the action for it.
    pub async fn report_failed_append<W, F, E>(
        &mut self,
        handler: &(impl Fn(W, HandlerContext) -> F + Sync),
        tries: u32,
    ) -> Outcome
    where
        W: Work,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let Ok(work) = W::of(self, &self.taken.batch) else { return Outcome::End(Ending::Leave) };
        let is_lost = self.signal.is_lost();
        self.signal = CallSignal::new(&self.signal.run);
        if is_lost {
            self.signal.decide_interruption(true);
        }
        let Called::Failed(mut failure) = self.call(handler, work, &self.taken.batch, tries).await else {
            return Outcome::End(Ending::Leave);
        };
        self.fail(&mut failure, || None).await.unwrap_or(Outcome::End(Ending::Leave))
    }

    /// Waits until the call with `signal` begins. Returns false if it never may.
    async fn begin(&self, signal: &Arc<CallSignal>) -> bool {
        let begun = self.shared.when_ready(|deliveries, now| {
            match self.shared.handlers.is_stop_requested() || signal.run.is_ending() {
                true => Begin::Never,
                false => deliveries.begin(self.taken.key, signal, self.taken.receipt, now),
            }
        });
        tokio::select! {
            biased;
            has_begun = begun => has_begun,
            () = signal.run.ending.cancelled() => false,
        }
    }

    async fn call<W, F, E>(
        &self,
        handler: &(impl Fn(W, HandlerContext) -> F + Sync),
        work: W,
        batch: &ReceivedBatch,
        tries: u32,
    ) -> Called
    where
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let shared = self.shared;
        let ids = self.taken.ids();
        let signal = &self.signal;
        let limits = &self.options.limits;
        let scope = HandlerScope { consumer: Arc::downgrade(shared), signal: Arc::clone(signal) };
        let context = HandlerContext {
            acker: OnceLock::new(),
            job: self.taken.key,
            tries,
            has_retry: tries <= self.options.retries && self.failed_append.is_none(),
            on_error: self.options.rule(FailureReason::Error),
            batch: batch.clone(),
            positions: self.taken.positions.clone(),
            scope: scope.clone(),
            failed_append: self.failed_append.clone(),
        };
        let mut awaited = AwaitedCall::new(self);
        let result = {
            // Call inside the future: the handler may panic before it returns one.
            let call = pin!(async { handler(work, context).await });
            let mut call = pin!(AssertUnwindSafe(scope.run(call)).catch_unwind());
            poll_fn(|task| {
                let seen = signal.fired();
                if !limits.is_end_reported && signal.is_timed_out() {
                    return Poll::Ready(None);
                }
                let polled = call.as_mut().poll(task).map(Some);
                if polled.is_pending() {
                    signal.register(task.waker());
                    // A signal during the poll may have found no waker.
                    if signal.fired() != seen {
                        task.waker().wake_by_ref();
                    } else if signal.exceeded().is_some() && !signal.is_timed_out() {
                        shared.with(|deliveries| deliveries.time_out(self.taken.key, Instant::now()));
                    }
                }
                polled
            })
            .await
        };
        if matches!(result, Some(Ok(Err(_)))) {
            signal.decide_interruption(signal.run.is_stopping() || signal.is_lost());
        }
        awaited.has_result = true;
        drop(awaited);
        let timeout =
            || Failure::of_timeout(shared, ids, tries, signal.exceeded().unwrap_or(Limit::Job), limits);
        let is_late = limits.is_end_reported && signal.is_timed_out();
        Called::Failed(Box::new(match result {
            _ if signal.is_queued() => return Called::Declined,
            Some(Ok(Ok(()))) if !is_late => return Called::Succeeded,
            None | Some(Ok(Ok(()))) => timeout(),
            Some(Ok(Err(error))) if is_late => timeout().reported_as(error.into()),
            Some(Ok(Err(error))) => match error.into().downcast::<Deferral>() {
                Ok(appends) => return Called::Deferred(*appends),
                Err(error) => Failure::of_handler(shared, ids, tries, error),
            },
            Some(Err(panic)) => Failure::of_panic(shared, ids, tries, &*panic),
        }))
    }

    /// Ends a job whose next call cannot begin.
    async fn end_without_call(&self, last_failure: Option<&Failure>) -> Outcome {
        let Some(last) = last_failure.filter(|_| !self.signal.is_lost()) else {
            return Outcome::End(Ending::Return);
        };
        if !self.is_out_of_time() {
            return Outcome::End(self.ending_without_retry());
        }
        let mut failure = last.out_of_time(self.shared, &self.options.limits);
        self.fail(&mut failure, || None).await.unwrap_or(Outcome::End(Ending::Leave))
    }

    fn is_out_of_time(&self) -> bool {
        self.signal.exceeded() == Some(Limit::Job)
    }

    /// Handles a permanent failure. It is retried only if the configured action says so.
    async fn give_up_on(&self, mut failure: Failure) -> Outcome {
        // No call is running, so `call_timeout` does not apply.
        self.signal.resolve();
        // A series of such records must not block the event loop that polls the worker.
        tokio::task::yield_now().await;
        loop {
            if let Some(outcome) = self.fail(&mut failure, || None).await {
                return outcome;
            }
            if self.is_out_of_time() {
                return self.end_without_call(Some(&failure)).await;
            }
        }
    }

    /// Handles a failure of any kind: chooses its action, reports it and applies the action. Returns `None` to retry.
    async fn fail(
        &self,
        failure: &mut Failure,
        next_delay: impl FnOnce() -> Option<Duration>,
    ) -> Option<Outcome> {
        self.has_failed.store(true, Ordering::Relaxed);
        failure.delivery_count = self.taken.batch.delivery_count();
        if self.taken.batch.is_known_unreadable() && failure.reason != FailureReason::Timeout {
            failure.reason = FailureReason::Unreadable;
        }
        if failure.reason == FailureReason::Error && self.signal.decide_interruption(false) {
            // The interruption may not be the cause, so the error is still reported.
            self.report(failure, FailureAction::Skip);
            return Some(Outcome::End(Ending::Return));
        }
        // The handler's own nack or rejection takes precedence over the options.
        let is_open = self
            .shared
            .with(|deliveries| self.taken.ids().iter().any(|id| deliveries.may_ack(id, self.delivery())));
        if is_open {
            let positions = self.taken.positions.clone();
            failure.times =
                self.shared.with(|deliveries| deliveries.retry_times(&self.taken.batch, positions));
        }
        failure.stops_to_catch_up = failure.reason != FailureReason::Unreadable
            && self.options.rule(failure.reason).stops_to_catch_up();
        let action = if is_open { self.decide(failure, next_delay) } else { FailureAction::Skip };
        self.shared.metrics.consumer_handler_failures.add(1);
        self.shared.handler_failures.fetch_add(1, Ordering::Relaxed);
        self.report(failure, action);
        Some(match action {
            FailureAction::Retry(delay) => return self.wait_for_retry(failure, delay).await,
            FailureAction::Acknowledge => Outcome::End(Ending::Acknowledge),
            FailureAction::Stop => Outcome::Stop(failure.final_error()),
            FailureAction::Skip | FailureAction::Default => Outcome::End(Ending::Leave),
            FailureAction::Nack(delay) => self.release(failure, false, delay),
            FailureAction::Reject => self.release(failure, true, None),
        })
    }

    fn decide(&self, failure: &Failure, next_delay: impl FnOnce() -> Option<Duration>) -> FailureAction {
        use FailureReason::{Error, Panic, Timeout};
        let may_retry = self.failed_append.is_none() && (failure.reason != Timeout || !self.is_out_of_time());
        let mut action = self.options.on_failure.as_ref().map_or(FailureAction::Default, |decide| {
            catch_unwind(AssertUnwindSafe(|| decide(failure))).unwrap_or(FailureAction::Stop)
        });
        if action == FailureAction::Default {
            let may_pass = may_retry && matches!(failure.reason, Error | Panic | Timeout);
            let delay = if may_pass { next_delay() } else { None };
            action = delay.map_or_else(|| self.final_action(failure), FailureAction::Retry);
        }
        if matches!(action, FailureAction::Retry(_)) && !may_retry {
            FailureAction::Nack(None)
        } else {
            action
        }
    }

    fn final_action(&self, failure: &Failure) -> FailureAction {
        let terms = self.shared.with(|deliveries| deliveries.terms()).unwrap_or_default();
        let (action, usage) =
            self.options.rule(failure.reason).apply(failure.reason, failure.ids.len(), terms);
        usage.into_iter().for_each(|usage| warnings::check(self.shared, usage));
        if failure.reason == FailureReason::Invalid && terms.has_dead_letter_stream {
            self.shared.with(|deliveries| deliveries.retry_sizes.seeks_invalid = true);
        }
        action
    }

    fn report(&self, failure: &Failure, action: FailureAction) {
        let report = self.options.report_failures.as_ref();
        if report.is_none_or(|report| catch_unwind(AssertUnwindSafe(|| report(failure, action))).is_err()) {
            failure.log(action);
        }
    }

    /// Waits for `delay`, and for the end of an overdue call. Returns the job's outcome if no retry follows.
    async fn wait_for_retry(&self, failure: &Failure, delay: Duration) -> Option<Outcome> {
        // Always yield, even with a zero delay.
        tokio::task::yield_now().await;
        let waited = async {
            tokio::time::sleep(delay).await;
            let ended =
                self.shared.when_ready(|_, _| if self.signal.is_kept() { Begin::Later } else { Begin::Now });
            let _ = tokio::time::timeout(MIN_END_WAIT.saturating_sub(delay), ended).await;
        };
        let signalled = poll_fn(|task| {
            self.signal.register(task.waker());
            if self.signal.is_lost() || self.is_out_of_time() { Poll::Ready(()) } else { Poll::Pending }
        });
        let is_ending = tokio::select! {
            biased;
            () = self.shared.handlers.stopping.cancelled() => true,
            () = self.signal.run.ending.cancelled() => true,
            () = signalled => false,
            () = waited => false,
        };
        match (self.signal.is_lost(), is_ending) {
            (true, _) => Some(Outcome::End(Ending::Return)),
            (false, true) => Some(Outcome::End(self.ending_without_retry())),
            // The worker cannot wait for a call that may never end, so the server schedules the retry.
            (false, false) => self.signal.is_kept().then(|| self.release(failure, false, None)),
        }
    }

    /// Nacks or rejects the records that have no outcome.
    fn release(&self, failure: &Failure, is_rejection: bool, delay: Option<Duration>) -> Outcome {
        let shared = self.shared;
        let operation = if is_rejection { "reject" } else { "nack" };
        if !is_rejection && delay.is_none() && failure.reason != FailureReason::Timeout {
            warnings::check(shared, Usage::Nack);
        }
        let apply = || {
            is_rejection.then(|| shared.check_reject()).transpose()?;
            let delay_ms = delay.map(|delay| shared.delay_ms(operation, delay)).transpose()?;
            let verdict =
                Verdict { is_rejection, delay_ms, reason: failure.cause(), delivery: self.delivery() };
            let failed = shared.with(|deliveries| deliveries.fail(self.taken.key, self.taken.ids(), verdict));
            failed.map_err(|refusal| shared.refused(operation, refusal))
        };
        if let Err(refusal) = apply() {
            failure.log_refusal(&refusal);
        }
        Outcome::End(Ending::Leave)
    }
}

/// A call for which its worker waits. If it is dropped with its run, its records return to the server.
struct AwaitedCall<'a> {
    job: &'a Job<'a>,
    has_result: bool,
}

impl<'a> AwaitedCall<'a> {
    fn new(job: &'a Job<'a>) -> Self {
        job.shared.handlers.add_working(1);
        AwaitedCall { job, has_result: false }
    }
}

impl Drop for AwaitedCall<'_> {
    fn drop(&mut self) {
        let Job { shared, signal, has_failed, .. } = self.job;
        if !self.has_result && !signal.is_queued() {
            // A handler that outlasts its limit or the timeout of a stop may hang on its record, so its attempt counts.
            let is_late = shared.handlers.given_up.is_cancelled() || signal.is_timed_out();
            has_failed.store(is_late || !signal.decide_interruption(true), Ordering::Relaxed);
            signal.cancel();
        }
        shared.handlers.add_working(signal.resolve());
    }
}
