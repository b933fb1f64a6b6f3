//! The life of a run: its start, the signal of a stop, and its end.

use super::attempt::Work;
use super::context::HandlerContext;
use super::dispatch::{Dispatcher, Tasks};
use super::options::RunOptions;
use super::warnings::{self, Usage};
use crate::consumer::deliveries::{Deliveries, RunSignals};
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, Result};
use crate::runtime::CancelToken;
use futures::future::OptionFuture;
use std::error::Error as StdError;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The interval at which a run checks why records wait. It warns of a cause that it finds twice in a row.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Aborts the tasks of a run when it is dropped.
struct RunGuard<'a> {
    shared: &'a ConsumerShared,
    signals: Arc<RunSignals>,
    tasks: Arc<Tasks>,
}

impl Drop for RunGuard<'_> {
    fn drop(&mut self) {
        self.signals.end();
        self.tasks.abort();
        // The grace period ends with the run.
        if self.shared.handlers.stopping.is_cancelled() {
            self.signals.stopping.cancel();
        }
    }
}

/// Calls `handler` until the consumer ends or is stopped, or `finished` resolves. If a failure asks to stop, returns
/// its error as `Some`.
///
/// # Errors
/// The error that ended the consumer, or that of `finished`.
pub(super) async fn run<W, H, F, E>(
    shared: &Arc<ConsumerShared>,
    options: RunOptions,
    handler: H,
    finished: impl Future<Output = Result<()>>,
) -> Result<Option<Error>>
where
    W: Work,
    H: Fn(W, HandlerContext) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
{
    if let Some(usage) = options.usage_of_limits(W::IS_SINGLE) {
        warnings::check(shared, usage);
    }
    let terms = shared.with(|deliveries| deliveries.terms());
    // The subscription is unknown before the first session.
    let may_be_queue = terms.is_none_or(|terms| terms.is_job_queue);
    let has_grace = options.stop_grace.map_or(may_be_queue, |grace| !grace.is_zero());
    let stopping = if has_grace { CancelToken::new() } else { shared.handlers.stopping.child() };
    let signals =
        RunSignals::new(&shared.subscription, options.limits, stopping, options.end_request.clone());
    let (endings, mut inbox) = mpsc::unbounded_channel();
    let tasks = Dispatcher::start(shared, options.clone(), handler, &signals, endings);
    let guard = RunGuard { shared, signals, tasks };
    let mut watch = pin!(async {
        tokio::join!(signal_stop(shared, &guard.signals, &options), warn_of_stalls(shared, &options))
    });
    let mut finished = pin!(finished);
    let mut outcome = None;
    let mut end: Option<Result<Option<Error>>> = None;
    // Deadline for running handlers, set when no `stop` call provides one.
    let mut until: Option<Instant> = None;
    loop {
        tokio::select! {
            biased;
            reason = inbox.recv() => {
                // The channel closes with the last task.
                let Some(reason) = reason else { break };
                let deadline = *until.get_or_insert(Instant::now() + options.stop_timeout);
                shared.handlers.begin_stopping(deadline);
                // Keep the first reason.
                end.get_or_insert(reason);
            }
            _ = &mut watch => {}
            result = &mut finished, if outcome.is_none() => {
                outcome = Some(result);
                guard.signals.end();
            }
            () = shared.handlers.given_up.cancelled() => break,
            Some(()) = OptionFuture::from(until.map(|at| shared.handlers_time_out(at))) => {
                break shared.handlers.give_up();
            }
        }
    }
    end.unwrap_or_else(|| outcome.transpose().map(|_| None))
}

/// Cancels the running calls after the grace period of a stop, or at once if the binding ends the run.
async fn signal_stop(shared: &ConsumerShared, signals: &RunSignals, options: &RunOptions) {
    let grace_ended = async {
        shared.handlers.stopping.cancelled().await;
        if options.stop_grace.is_none() && shared.with(|deliveries| deliveries.is_job_queue()) {
            shared.handlers.deadline_approaches().await;
        } else {
            tokio::time::sleep(options.stop_grace.unwrap_or_default()).await;
        }
    };
    tokio::select! {
        biased;
        () = signals.stopping.cancelled() => {}
        () = signals.end_requested() => {}
        () = grace_ended => {}
    }
    signals.stopping.cancel();
    shared.with(Deliveries::signal_stop);
}

/// Never returns.
async fn warn_of_stalls(shared: &ConsumerShared, options: &RunOptions) {
    let mut previous = None;
    loop {
        tokio::time::sleep(STALL_CHECK_INTERVAL).await;
        let cause = shared.with(|deliveries| {
            if deliveries.lacks_slot(options.concurrency, &options.limits) {
                return Some(Usage::NoSlot);
            }
            if deliveries.has_blocking_call() {
                return Some(Usage::BlockingCall);
            }
            if deliveries.overdue_calls() > 0 {
                return Some(Usage::UnendedCall);
            }
            let has_idle = (1..options.concurrency).contains(&deliveries.busy_handlers());
            (has_idle && deliveries.waits_for_shards()).then_some(Usage::IdleBehindShards)
        });
        if let Some(cause) = std::mem::replace(&mut previous, cause).filter(|earlier| Some(*earlier) == cause)
        {
            warnings::check(shared, cause);
        }
    }
}
