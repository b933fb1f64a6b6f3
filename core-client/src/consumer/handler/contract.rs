//! The binding's side of the handler contract: it reports when the application's code begins and ends.
//!
//! By default, a call begins when the core invokes the handler, and ends when its future resolves. A binding reports
//! only the exceptions: a later begin with [`queue_call`], and a later end with [`keep_call`].

use super::context::HandlerContext;
use super::failure::{FailureAction, FailureReason, timeout_text};
use super::options::RunOptions;
use super::scope::HandlerScope;
use crate::consumer::deliveries::{Begin, DeliveryId, JobKey, Limit};
use crate::consumer::shared::Deadlines;
use crate::consumer::{Consumer, ConsumerBuilder};
use crate::error::{Error, ErrorKind};
use crate::record::RecordId;
use crate::runtime::{CancelToken, spawn_on};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::time::Instant;

pub use super::deferred::{Deferral, PendingAppends};
pub use super::failure::cause_chain;
pub use super::warnings::Usage;
pub use crate::consumer::deliveries::Cancellation;

/// Makes a run wait for the future of an overdue call instead of dropping it.
///
/// After [`Cancellation::Timeout`], the binding resolves the future, after [`keep_call`] if the code still runs. Its
/// error becomes the source of the failure.
pub fn with_reported_calls(mut options: RunOptions) -> RunOptions {
    options.limits.is_end_reported = true;
    options
}

/// Declares that the binding cannot end the code of a call. `blocks_run` is whether its run waits for that code anyway.
///
/// With `stop_waits_for_calls`, a call keeps its records beyond the timeout of a stop, and the run returns after it.
/// In a job queue or with a lease, `blocks_run` is enough.
pub fn with_lasting_calls(mut options: RunOptions, blocks_run: bool) -> RunOptions {
    options.limits.lasting_blocks_run = Some(blocks_run);
    options
}

/// Exempts one call from [`with_lasting_calls`], because the binding can end its code.
pub fn mark_endable(context: &HandlerContext) {
    context.scope.signal.set_endable();
}

/// Makes `end` end the run without stopping the consumer. No further call begins, and the running ones are cancelled.
/// The run returns when they have ended, and acknowledges those that succeed.
pub fn with_run_end(mut options: RunOptions, end: CancelToken) -> RunOptions {
    options.end_request = Some(end);
    options
}

/// Reports that the application's code begins only at [`begin_call`]. Call it as soon as the core has invoked the
/// handler.
pub fn queue_call(context: &HandlerContext) {
    let HandlerScope { consumer, signal } = &context.scope;
    let Some(shared) =
        consumer.upgrade().filter(|_| !signal.is_resolved() && context.failed_append.is_none())
    else {
        return;
    };
    shared.with(|deliveries| {
        shared.handlers.add_working(signal.set_queued(true));
        if context.tries == 1 {
            deliveries.queue(context.job);
        }
    });
}

/// Begins a queued call, and returns whether its code may run. If not, resolve its future with any result.
pub fn begin_call(context: &HandlerContext) -> bool {
    let HandlerScope { consumer, signal } = &context.scope;
    let Some(shared) = consumer.upgrade() else { return false };
    let is_open = !shared.handlers.is_stop_requested() && !signal.run.is_ending();
    shared.with(|deliveries| {
        if signal.is_resolved() {
            return false;
        }
        let begins = is_open && deliveries.begin(context.job, signal, None, Instant::now()) == Begin::Now;
        shared.handlers.add_working(signal.set_queued(!begins));
        begins
    })
}

/// Returns why a call should give up. Each change wakes its worker; poll that first.
pub fn cancellation(context: &HandlerContext) -> Option<Cancellation> {
    context.scope.signal.cancellation()
}

/// Returns the name of the option whose limit an overdue call has exceeded.
pub fn exceeded_limit(context: &HandlerContext) -> &'static str {
    context.scope.signal.exceeded().unwrap_or(Limit::Job).option()
}

/// Returns the error with which an overdue call fails.
pub fn timeout_error(context: &HandlerContext) -> Error {
    let signal = &context.scope.signal;
    Error::new(ErrorKind::Timeout, "handle records").with_resource(context.subscription()).with_message(
        timeout_text(context.ids(), signal.exceeded().unwrap_or(Limit::Job), &signal.run.limits),
    )
}

/// Returns the error that this call only has to report; see [`Deferral`]. Such a call is never queued.
pub fn failed_append(context: &HandlerContext) -> Option<&Error> {
    context.failed_append.as_deref()
}

/// Reports that the code of a call runs until the result is dropped. Call it before its future resolves or is dropped.
pub fn keep_call(context: &HandlerContext) -> UnendedCall {
    let HandlerScope { consumer, signal } = &context.scope;
    UnendedCall(consumer.upgrade().and_then(|shared| {
        shared.with(|deliveries| {
            (signal.is_running() && !signal.is_kept()).then(|| {
                shared.handlers.add_working(signal.set_kept(true));
                deliveries.keep_call(context.job, context.ids(), &shared.handlers);
                (context.scope.clone(), context.job)
            })
        })
    }))
}

/// A call whose code is still running. Dropping this ends the call.
#[derive(Debug)]
#[must_use = "the call ends when this is dropped"]
pub struct UnendedCall(Option<(HandlerScope, JobKey)>);

impl Drop for UnendedCall {
    fn drop(&mut self) {
        let Some((HandlerScope { consumer, signal }, job)) = &self.0 else { return };
        let Some(shared) = consumer.upgrade() else { return };
        shared.with(|deliveries| {
            shared.handlers.add_working(signal.set_kept(false));
            deliveries.end_call(*job);
        });
    }
}

/// Stops consumers without waiting for their handlers, because the process exits. Blocks for at most `timeout`.
///
/// The server redelivers their records at once. The attempt of a running call counts, because it may be the cause.
pub fn leave_at_exit(consumers: &[Consumer], timeout: Duration) {
    let (leaving, all_left) = mpsc::channel::<()>();
    for Consumer(handle) in consumers {
        let (shared, leaving) = (Arc::clone(&handle.shared), leaving.clone());
        shared.handlers.give_up();
        shared.request_stop(Deadlines::after(timeout.min(crate::consumer::MAX_WAIT)));
        spawn_on(&handle.runtime, async move {
            shared.left_if_stopping().await;
            drop(leaving);
        });
    }
    drop(leaving);
    let _ = all_left.recv_timeout(timeout);
}

/// Announces that the process exits after `timeout`, even if the stop that follows has a longer one. Only the default
/// grace period on a job queue depends on it.
pub fn expect_exit(consumer: &Consumer, timeout: Duration) {
    let deadlines = Deadlines::after(timeout.min(crate::consumer::MAX_WAIT));
    consumer.0.shared.handlers.note_deadline(deadlines.handlers);
}

/// Warns once if a usage does not suit the consumer's subscription. A run does this itself.
pub fn warn_of(consumer: &Consumer, usage: Usage) {
    super::warnings::check(&consumer.0.shared, usage);
}

/// Returns whether the subscription of the latest session is a job queue.
pub fn is_job_queue(consumer: &Consumer) -> bool {
    consumer.0.shared.with(|deliveries| deliveries.is_job_queue())
}

/// Returns the delay that the consumer's `nack_backoff_ms` gives after this many deliveries, unless the option is 0.
pub fn nack_delay(consumer: &Consumer, delivery_count: u32) -> Option<Duration> {
    consumer.0.shared.settings.nack_delay(delivery_count)
}

/// Says what happens next if this call fails, for a binding that logs the exception itself. `chosen` is the result of
/// the application's `on_failure`, or `Default`. Returns `None` if no failure action applies.
pub fn next_step(context: &HandlerContext, reason: FailureReason, chosen: FailureAction) -> Option<String> {
    let HandlerContext { batch, scope: HandlerScope { consumer, signal }, .. } = context;
    if batch.is_known_unreadable()
        || signal.cancellation().is_some_and(|cause| cause != Cancellation::Timeout)
    {
        return None;
    }
    let (terms, times) = consumer.upgrade()?.with(|deliveries| {
        let is_open = context.ids().iter().any(|id| deliveries.may_ack(id, DeliveryId::of(batch)));
        Some((
            deliveries.terms().filter(|_| is_open)?,
            deliveries.retry_times(batch, context.positions.clone()),
        ))
    })?;
    let may_pass = reason != FailureReason::Invalid && signal.exceeded() != Some(Limit::Job);
    let is_retried = may_pass && context.has_retry;
    Some(match chosen {
        FailureAction::Default if is_retried => "retrying".to_owned(),
        _ => {
            let action = chosen.or(context.on_error.apply(reason, context.ids().len(), terms).0);
            action.consequence(times, context.on_error.stops_to_catch_up())
        }
    })
}

/// Returns how often a run retries a failed call.
pub fn retries(options: &RunOptions) -> u32 {
    options.retries
}

/// Makes the records that a sink receives wait for [`begin_record`]. Until then they do not time out, and a stop
/// returns them without an attempt.
pub fn with_queued_sink(mut builder: ConsumerBuilder) -> ConsumerBuilder {
    builder.settings.is_queued = true;
    builder
}

/// Begins the attempt of a queued record, and its `auto_extend`. Call it once for each delivery.
pub fn begin_record(consumer: &Consumer, id: RecordId) {
    consumer.0.shared.with(|deliveries| deliveries.begin_record(id, Instant::now()));
}

/// Returns whether an application that runs records concurrently must run those of one key one at a time.
pub fn needs_key_lanes(consumer: &Consumer) -> bool {
    consumer.0.shared.with(|deliveries| deliveries.needs_lanes())
}
