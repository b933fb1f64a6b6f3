//! Jobs whose call has ended, and whose outcome depends on appends that are still in flight.
//!
//! Their worker goes on with the next job, so that the appends of many calls share a batch. It settles them in order,
//! between its calls.

use crate::consumer::deliveries::{CallSignal, Ending, Limit, Taken};
use crate::consumer::shared::ConsumerShared;
use crate::error::{ErrorKind, Result};
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

/// The deferred jobs that the workers of a run may have together.
const MAX_JOBS: usize = 2048;

/// Appends that a handler has returned.
pub trait PendingAppends: Send + Sync {
    /// Returns their first error once all are resolved. With a `waker`, the worker waits for them, so they must not
    /// linger.
    fn poll(&mut self, waker: Option<&Waker>) -> Poll<Result<()>>;
}

/// The error with which a binding ends a call whose appends decide its outcome.
///
/// If they fail, the core invokes the handler once more. The binding then reports
/// [`failed_append`](super::contract::failed_append) instead of calling the application's code. No retry follows: the
/// producer has retried, and later records of the key have run.
pub struct Deferral(pub Box<dyn PendingAppends>);

impl fmt::Debug for Deferral {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Deferral").finish_non_exhaustive()
    }
}

impl fmt::Display for Deferral {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the handler's appends are in flight")
    }
}

impl std::error::Error for Deferral {}

pub(super) struct DeferredJob {
    pub taken: Taken,
    pub signal: Arc<CallSignal>,
    pub appends: Deferral,
    pub tries: u32,
}

impl DeferredJob {
    /// Returns its share of its batch.
    fn bytes(&self) -> usize {
        let Taken { batch, positions, .. } = &self.taken;
        batch.encoded_bytes() / batch.len().max(1) * positions.len()
    }

    fn poll(&mut self, shared: &ConsumerShared, waker: Option<&Waker>) -> Poll<Result<()>> {
        waker.into_iter().for_each(|waker| self.signal.register(waker));
        match self.appends.0.poll(waker) {
            Poll::Pending if self.signal.exceeded() == Some(Limit::Job) => Poll::Ready(Err(shared
                .error(ErrorKind::Timeout, "handle records")
                .with_message("the appends that the handler returned exceeded max_ack_extension_ms"))),
            polled => polled,
        }
    }
}

/// The deferred jobs of one worker, oldest first.
pub(super) struct DeferredJobs {
    shared: Arc<ConsumerShared>,
    jobs: VecDeque<DeferredJob>,
    bytes: usize,
}

impl DeferredJobs {
    pub fn new(shared: &Arc<ConsumerShared>) -> Self {
        DeferredJobs { shared: Arc::clone(shared), jobs: VecDeque::new(), bytes: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub fn is_full(&self, workers: usize) -> bool {
        self.jobs.len().saturating_mul(workers) >= MAX_JOBS
            || self.bytes.saturating_mul(workers) >= self.shared.settings.prefetch_bytes
    }

    pub fn push(&mut self, job: DeferredJob) {
        self.shared.with(|deliveries| deliveries.defer(job.taken.key));
        self.bytes += job.bytes();
        self.jobs.push_back(job);
    }

    /// Acknowledges the oldest jobs as far as their appends are stored, after waiting for the first if `waits` is set.
    /// Returns the next job if its appends have failed; the caller must finish it.
    pub async fn settle(&mut self, waits: bool) -> Option<(DeferredJob, crate::error::Error)> {
        let first = self.jobs.front_mut()?;
        let mut polled = match waits {
            true => Poll::Ready(poll_fn(|task| first.poll(&self.shared, Some(task.waker()))).await),
            false => first.poll(&self.shared, None),
        };
        while let Poll::Ready(result) = polled {
            let job = self.pop(result.is_ok().then_some(Ending::Acknowledge))?;
            if let Err(error) = result {
                return Some((job, error));
            }
            polled = self.jobs.front_mut()?.poll(&self.shared, None);
        }
        None
    }

    /// Settles the jobs of a run that was dropped. Those that fail return to the server.
    pub async fn settle_all(mut self) {
        while !self.is_empty() {
            if let Some((job, error)) = self.settle(true).await {
                tracing::warn!(target: "hstreamdb::handler", "an append that a handler returned has failed: {error}");
                self.shared.with(|deliveries| deliveries.finish_or_leave(job.taken.key, Ending::Return));
            }
        }
    }

    fn pop(&mut self, ending: Option<Ending>) -> Option<DeferredJob> {
        let job = self.jobs.pop_front()?;
        self.bytes -= job.bytes();
        self.shared.with(|deliveries| deliveries.end_deferral(job.taken.key, ending));
        Some(job)
    }
}

impl Drop for DeferredJobs {
    fn drop(&mut self) {
        while self.pop(Some(Ending::Return)).is_some() {}
    }
}
