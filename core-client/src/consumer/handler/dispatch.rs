//! Which batch goes to a handler when.
//!
//! Batches wait in the consumer's buffer until a handler can take them: the oldest one whose shard is free. So a shard
//! with a long backlog holds up no other. A record in its last attempt runs alone, so that a crash is certainly its own.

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

/// Runs jobs until the consumer ends, is stopped, or one of them says so: that one's error is returned as `Some`.
///
/// # Errors
/// What ended the consumer.
pub(super) async fn run(
    shared: &Arc<ConsumerShared>,
    options: &RunOptions,
    job: &Job,
) -> Result<Option<Error>> {
    let _run = shared.handlers.begin_run();
    // Shards whose next batch has to wait; none without order.
    let mut busy: HashSet<u64> = HashSet::new();
    let mut tasks: JoinSet<(u64, Outcome)> = JoinSet::new();
    let mut end: Option<Result<Option<Error>>> = None;
    // Set when no caller of `stop` bounds how long handlers are waited for.
    let mut until: Option<Instant> = None;
    // A last attempt that waits for the handlers at work.
    let mut parked: Option<Handover> = None;
    // Until then no batch is taken, because a last attempt waits or runs.
    let mut isolated_until: Option<Instant> = None;
    let start = |tasks: &mut JoinSet<(u64, Outcome)>, handover: Handover| {
        let (shard, work) = (handover.batch().shard_id(), job(handover));
        tasks.spawn(async move { (shard, work.await) });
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
            // The first reason counts.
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
                Ok((shard, verdict)) => {
                    busy.remove(&shard);
                    if let Outcome::Stop(error) = verdict {
                        ending(Ok(Some(error)));
                    }
                }
                // Handlers' panics are caught; only a runtime that ends does this.
                Err(_) => return end.unwrap_or(Ok(None)),
            },
            next = shared.next_batch_of(|shard| !busy.contains(&shard), options.concurrency), if pull => match next {
                Ok(Some(batch)) => {
                    if options.ordered {
                        busy.insert(batch.shard_id());
                    }
                    let is_last_attempt = batch.warning() == Some(Directive::LastAttempt);
                    let handover = Handover::new(shared, batch);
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
