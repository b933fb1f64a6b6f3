//! Schedules batches onto handlers.
//!
//! Batches stay in the prefetch buffer until a handler is free. The oldest batch of an idle shard goes first,
//! so one shard's backlog does not block the others. A record in its last attempt runs alone, so that a crash
//! can be attributed to it.

use super::Job;
use super::attempt::Outcome;
use super::options::RunOptions;
use crate::consumer::handover::Handover;
use crate::consumer::idle_probe::sleep_until;
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, Result};
use hstreamdb_proto::directives::Directive;
use std::collections::HashSet;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Runs jobs until the consumer ends or is stopped. If a job asks to stop, returns its error as `Some`.
///
/// # Errors
/// The error that ended the consumer.
pub(super) async fn run(
    shared: &Arc<ConsumerShared>,
    options: &RunOptions,
    job: &Job,
) -> Result<Option<Error>> {
    let run = Arc::new(shared.handlers.begin_run());
    // Shards with a running handler. Empty if `ordered` is off.
    let mut busy: HashSet<u64> = HashSet::new();
    let mut tasks: JoinSet<(u64, Outcome)> = JoinSet::new();
    let mut end: Option<Result<Option<Error>>> = None;
    // Deadline for running handlers, set when no `stop` call provides one.
    let mut until: Option<Instant> = None;
    // A last attempt that waits for the running handlers to finish.
    let mut parked: Option<Handover> = None;
    // No batch is taken before this instant, because a last attempt is waiting or running.
    let mut isolated_until: Option<Instant> = None;
    let start = |tasks: &mut JoinSet<(u64, Outcome)>, handover: Handover| {
        let shard = handover.batch().shard_id();
        // If the run is dropped, its tasks end later, and return their records then. A stop must wait for that, so
        // each task keeps the run open until its work is dropped.
        let task = (job(handover), Arc::clone(&run));
        tasks.spawn(async move {
            let mut task = task;
            (shard, task.0.as_mut().await)
        });
    };
    loop {
        if tasks.is_empty() {
            isolated_until = None;
        }
        if let Some(mut handover) = parked.take_if(|_| isolated_until.is_none())
            && end.is_none()
        {
            if tasks.is_empty() {
                handover.isolate();
                isolated_until = Some(Instant::now() + shared.isolation_limit());
            }
            start(&mut tasks, handover);
        }
        if tasks.is_empty()
            && let Some(end) = end.take()
        {
            return end;
        }
        let pull = end.is_none() && tasks.len() < options.concurrency && isolated_until.is_none();
        let limit = until;
        let mut ending = |new: Result<Option<Error>>| {
            shared.handlers.stopping.cancel();
            until = Some(Instant::now() + options.stop_timeout);
            // Keep the first reason.
            end.get_or_insert(new);
        };
        tokio::select! {
            biased;
            () = shared.handlers.given_up.cancelled() => return end.unwrap_or(Ok(None)),
            () = sleep_until(limit) => {
                shared.handlers.give_up();
                return end.unwrap_or(Ok(None));
            }
            () = sleep_until(isolated_until) => isolated_until = None,
            Some(done) = tasks.join_next(), if !tasks.is_empty() => match done {
                Ok((shard, outcome)) => {
                    busy.remove(&shard);
                    if let Outcome::Stop(error) = outcome {
                        ending(Ok(Some(error)));
                    }
                }
                // Handler panics are caught, so this means that the runtime is shutting down.
                Err(_) => return end.unwrap_or(Ok(None)),
            },
            next = shared.next_batch_of(|shard| !busy.contains(&shard), options.concurrency), if pull => match next {
                Ok(Some(batch)) => {
                    if options.ordered {
                        busy.insert(batch.shard_id());
                    }
                    let is_last_attempt = batch.warning() == Some(Directive::LastAttempt);
                    let handover = Handover::new(shared, batch, options.max_ack_extension);
                    if is_last_attempt {
                        parked = Some(handover);
                        isolated_until = Some(Instant::now() + shared.isolation_limit());
                    } else {
                        start(&mut tasks, handover);
                    }
                }
                Ok(None) => end = end.or(Some(Ok(None))),
                Err(error) => ending(Err(error)),
            },
        }
    }
}
