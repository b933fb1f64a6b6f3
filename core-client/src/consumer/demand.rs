//! Demand by credits: batches into a sink, as many as were granted.

use super::event::{ConsumerSink, StopReport};
use super::shared::{ConsumerShared, Control};
use crate::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;
use tokio::sync::watch;

/// How many batches the sink may still get; the largest number is without limit.
#[derive(Debug, Default)]
pub(super) struct Credits {
    left: AtomicU64,
    changed: Notify,
}

impl Credits {
    pub fn add(&self, batches: u64) {
        // Saturating: a wrap would take away what was granted.
        let _ = self
            .left
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| Some(left.saturating_add(batches)));
        self.changed.notify_one();
    }

    /// What may still come, whatever was granted before.
    pub fn set(&self, batches: Option<u64>) {
        self.left.store(batches.unwrap_or(u64::MAX), Ordering::Release);
        self.changed.notify_one();
    }

    /// Resolves when there is a credit, or when there is none; for one task only.
    async fn until(&self, is_there: bool) {
        while (self.left.load(Ordering::Acquire) > 0) != is_there {
            self.changed.notified().await;
        }
    }

    fn use_one(&self) {
        let _ = self.left.fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| {
            if left == u64::MAX { None } else { left.checked_sub(1) }
        });
    }
}

/// Moves batches into the sink, one per credit, and says once that it is over.
pub(super) async fn pump(shared: Arc<ConsumerShared>, credits: Arc<Credits>, sink: Arc<dyn ConsumerSink>) {
    let mut closing = Closing { sink, reason: None };
    let mut report = shared.report.subscribe();
    loop {
        tokio::select! {
            () = credits.until(true) => {}
            // The end is told without a credit, unless batches are still to be had.
            _ = ended(&shared, &mut report) => {
                closing.reason = shared.prefetch.take_error();
                return;
            }
        }
        let next = tokio::select! {
            next = shared.pull() => next,
            // They were taken back.
            () = credits.until(false) => continue,
        };
        match next {
            Ok(Some(batch)) => {
                credits.use_one();
                shared.note_pulled(&batch);
                closing.sink.batch(batch);
            }
            Ok(None) => {
                closing.reason = shared.prefetch.take_error();
                return;
            }
            Err(error) => {
                closing.reason = Some(error);
                return;
            }
        }
    }
}

/// Resolves when the consumer is over and nothing is left in its buffer, be it that the rest was thrown away.
async fn ended(shared: &ConsumerShared, report: &mut watch::Receiver<Option<StopReport>>) {
    if report.wait_for(Option::is_some).await.is_ok() && shared.prefetch.buffered().0 > 0 {
        let mut control = shared.control.subscribe();
        tokio::select! {
            _ = control.wait_for(|control| matches!(control, Control::Stop(_))) => {}
            () = shared.prefetch.closed() => {}
        }
    }
}

/// Calls the sink's `closed` exactly once, also when the task is dropped with its runtime.
struct Closing {
    sink: Arc<dyn ConsumerSink>,
    reason: Option<Error>,
}

impl Drop for Closing {
    fn drop(&mut self) {
        self.sink.closed(self.reason.take());
    }
}
