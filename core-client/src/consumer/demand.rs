//! Delivers batches to a sink, one per granted credit.

use super::event::{ConsumerSink, StopReport};
use super::shared::{ConsumerShared, Control};
use crate::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;
use tokio::sync::watch;

/// The number of batches that the sink may still receive. `u64::MAX` means no limit.
#[derive(Debug, Default)]
pub(super) struct Credits {
    left: AtomicU64,
    changed: Notify,
}

impl Credits {
    pub fn add(&self, batches: u64) {
        // Saturate: wrapping would lose granted credits.
        let _ = self
            .left
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| Some(left.saturating_add(batches)));
        self.changed.notify_one();
    }

    /// Replaces the remaining credits. `None` means no limit.
    pub fn set(&self, batches: Option<u64>) {
        self.left.store(batches.unwrap_or(u64::MAX), Ordering::Release);
        self.changed.notify_one();
    }

    /// Waits until a credit is available (`true`) or none is left (`false`). Supports one waiting task.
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

/// Moves batches to the sink, one per credit, and calls `closed` once at the end.
pub(super) async fn pump(shared: Arc<ConsumerShared>, credits: Arc<Credits>, sink: Arc<dyn ConsumerSink>) {
    let mut closing = Closing { sink, reason: None };
    let mut report = shared.report.subscribe();
    loop {
        tokio::select! {
            () = credits.until(true) => {}
            // Reporting the end needs no credit, unless batches are still buffered.
            _ = ended(&shared, &mut report) => {
                closing.reason = shared.prefetch.take_error();
                return;
            }
        }
        let next = tokio::select! {
            next = shared.pull() => next,
            // The credits were withdrawn.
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

/// Waits until the consumer has ended and its buffer is empty or discarded.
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
