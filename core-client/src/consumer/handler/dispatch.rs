//! Runs the workers that call a handler.
//!
//! Each worker ends its last job and takes the next one in one step, so a record costs no task. Records stay in the
//! buffer until a worker is free.

use super::attempt::{Job, Outcome, Work};
use super::context::HandlerContext;
use super::options::RunOptions;
use crate::consumer::deliveries::{CallSignal, Deliveries, Ending, HandlerDemand, JobKey, Take, Taken};
use crate::consumer::idle_probe::sleep_until;
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, Result};
use crate::runtime::CancelToken;
use futures::future::{AbortHandle, Abortable};
use std::error::Error as StdError;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Delay before retrying acknowledgements when the pending-ack store is full.
const ACKS_FULL_DELAY: Duration = Duration::from_millis(50);

/// A message from a worker to its run. Each worker sends at most three.
enum Notice {
    /// The worker has taken its first job, so another one may be needed.
    Busy,
    /// The run must end: with the error that stops the consumer, or with the one that has ended it.
    Ending(Result<Option<Error>>),
    Gone,
}

/// What the workers of a run share.
struct Run<H> {
    shared: Arc<ConsumerShared>,
    options: RunOptions,
    handler: H,
    /// Set when the workers must take no further job.
    is_ending: AtomicBool,
    /// Wakes the workers that wait for a job then.
    ending: CancelToken,
    notices: mpsc::UnboundedSender<Notice>,
}

/// Aborts the workers when their run is dropped.
struct Workers(Vec<AbortHandle>);

impl Drop for Workers {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

/// Calls `handler` until the consumer ends or is stopped. If a failure asks to stop, returns its error as `Some`.
///
/// # Errors
/// The error that ended the consumer.
pub(super) async fn run<W, H, F, E>(
    shared: &Arc<ConsumerShared>,
    options: RunOptions,
    handler: H,
) -> Result<Option<Error>>
where
    W: Work,
    H: Fn(W, HandlerContext) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
{
    // If the run is dropped, its workers end later, and return their records then. A stop must wait for that.
    let open = Arc::new(shared.handlers.begin_run());
    let (notices, mut inbox) = mpsc::unbounded_channel();
    let (is_ending, ending) = Default::default();
    let run = Arc::new(Run { shared: Arc::clone(shared), options, handler, is_ending, ending, notices });
    let (mut workers, mut alive) = (Workers(Vec::new()), 0);
    let mut end: Option<Result<Option<Error>>> = None;
    // Deadline for running handlers, set when no `stop` call provides one.
    let mut until: Option<Instant> = None;
    let mut notice = Notice::Busy;
    loop {
        match notice {
            Notice::Busy if workers.0.len() < run.options.concurrency => {
                let (handle, registration) = AbortHandle::new_pair();
                let worker = Worker {
                    run: Arc::clone(&run),
                    job: None,
                    has_failed: false.into(),
                    _open: Box::new(Arc::clone(&open)),
                };
                let work = async move { _ = Abortable::new(worker.work(), registration).await };
                match &run.options.spawner {
                    Some(spawn) => spawn(Box::pin(work)),
                    None => _ = tokio::spawn(work),
                }
                workers.0.push(handle);
                alive += 1;
            }
            Notice::Busy => {}
            Notice::Ending(reason) => {
                shared.handlers.stopping.cancel();
                run.ending.cancel();
                until.get_or_insert(Instant::now() + run.options.stop_timeout);
                // Keep the first reason.
                end.get_or_insert(reason);
            }
            Notice::Gone if alive == 1 => return end.unwrap_or(Ok(None)),
            Notice::Gone => alive -= 1,
        }
        notice = tokio::select! {
            biased;
            Some(notice) = inbox.recv() => notice,
            () = shared.handlers.given_up.cancelled() => return end.unwrap_or(Ok(None)),
            () = sleep_until(until) => {
                shared.handlers.give_up();
                return end.unwrap_or(Ok(None));
            }
        };
    }
}

/// Calls the handler for one job at a time.
struct Worker<H> {
    run: Arc<Run<H>>,
    /// The job that has not been finished, and its ending once that is known.
    job: Option<(JobKey, Option<Ending>)>,
    /// See [`Job::has_failed`].
    has_failed: AtomicBool,
    _open: Box<dyn Send + Sync>,
}

impl<H> Worker<H> {
    async fn work<W, F, E>(mut self)
    where
        W: Work,
        H: Fn(W, HandlerContext) -> F + Send + Sync,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<Box<dyn StdError + Send + Sync>> + Send,
    {
        let run = Arc::clone(&self.run);
        let (shared, options) = (&run.shared, &run.options);
        let (mut signal, mut is_first) = (CallSignal::new(&shared.handlers.stopping), true);
        while let Some(mut taken) = self.next(options.demand(W::IS_SINGLE), &mut signal).await {
            if std::mem::take(&mut is_first) {
                let _ = run.notices.send(Notice::Busy);
            }
            if !W::IS_SINGLE {
                (taken.batch, taken.positions) = (taken.to_batch(), 0..taken.positions.len());
            }
            *self.has_failed.get_mut() = false;
            self.job = Some((taken.key, None));
            let job = Job { shared, options, taken: &taken, signal: &signal, has_failed: &self.has_failed };
            let ending = match job.run(&run.handler).await {
                Outcome::End(ending) => ending,
                Outcome::Stop(error) => {
                    self.end_run(Ok(Some(error)));
                    Ending::Leave
                }
            };
            self.job = Some((taken.key, Some(ending)));
            // A handler that never waits must not starve the session.
            tokio::task::coop::consume_budget().await;
        }
    }

    fn end_run(&self, reason: Result<Option<Error>>) {
        self.run.is_ending.store(true, Ordering::Release);
        let _ = self.run.notices.send(Notice::Ending(reason));
    }

    /// Finishes the last job, and waits for the next one. Returns `None` at the end of the run.
    async fn next(&mut self, demand: HandlerDemand, signal: &mut Arc<CallSignal>) -> Option<Taken> {
        let Worker { run, job, .. } = self;
        let shared = &run.shared;
        // Returns `None` while the acknowledgements do not fit.
        let mut step = |deliveries: &mut Deliveries, now| {
            if let Some((key, Some(ending))) = *job {
                deliveries.finish(key, ending).ok()?;
                *job = None;
            }
            if signal.is_lost() || signal.is_timed_out() {
                *signal = CallSignal::new(&shared.handlers.stopping);
            }
            Some(if run.is_ending.load(Ordering::Acquire) {
                Take::End(None)
            } else {
                deliveries.take(demand, signal, now)
            })
        };
        let taken = loop {
            match shared.with(|deliveries| step(deliveries, Instant::now())) {
                None => Box::pin(tokio::time::sleep(ACKS_FULL_DELAY)).await,
                Some(Take::Ready(taken)) => break Ok(Some(taken)),
                Some(Take::Decode(batch)) => _ = batch.content(),
                Some(Take::End(error)) => break error.map_or(Ok(None), Err),
                Some(Take::Wait) => {
                    break tokio::select! {
                        biased;
                        taken = shared.take(|deliveries, now| step(deliveries, now).unwrap_or(Take::Wait)) => taken,
                        () = run.ending.cancelled() => Ok(None),
                    };
                }
            }
        };
        taken.unwrap_or_else(|error| {
            self.end_run(Err(error));
            None
        })
    }
}

impl<H> Drop for Worker<H> {
    fn drop(&mut self) {
        if let Some((key, ending)) = self.job {
            let dropped = if *self.has_failed.get_mut() { Ending::Leave } else { Ending::Return };
            self.run.shared.with(|deliveries| {
                // If the acknowledgements do not fit, the server redelivers the records.
                let _ = deliveries
                    .finish(key, ending.unwrap_or(dropped))
                    .or_else(|_| deliveries.finish(key, Ending::Leave));
            });
        }
        let _ = self.run.notices.send(Notice::Gone);
    }
}
