//! Delivers records to a sink, as far as its demand in batches or records allows.

use super::deliveries::{Begin, Deliveries};
use super::event::{ConsumerSink, StopReport};
use super::shared::ConsumerShared;
use crate::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;
use tokio::sync::watch;

/// The numbers of batches and records that the sink may still receive. `u64::MAX` means no limit.
#[derive(Debug, Default)]
pub(super) struct Credits {
    batches: AtomicU64,
    records: AtomicU64,
    changed: Notify,
}

impl Credits {
    pub fn add(&self, batches: u64) {
        self.raise(&self.batches, batches);
    }

    pub fn add_records(&self, records: u64) {
        self.raise(&self.records, records);
    }

    fn raise(&self, credit: &AtomicU64, by: u64) {
        // Saturate: wrapping would lose granted credits.
        let _ =
            credit.fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| Some(left.saturating_add(by)));
        self.changed.notify_one();
    }

    /// Replaces the remaining credits. `None` means no limit.
    pub fn set(&self, batches: Option<u64>) {
        self.records.store(0, Ordering::Release);
        self.batches.store(batches.unwrap_or(u64::MAX), Ordering::Release);
        self.changed.notify_one();
    }

    /// Returns the largest number of records that the next delivery may have.
    fn allowance(&self) -> usize {
        if self.batches.load(Ordering::Acquire) > 0 {
            return usize::MAX;
        }
        usize::try_from(self.records.load(Ordering::Acquire)).unwrap_or(usize::MAX)
    }

    /// Waits until the allowance satisfies `is_met`. Supports one waiting task.
    async fn until(&self, is_met: impl Fn(usize) -> bool) {
        while !is_met(self.allowance()) {
            self.changed.notified().await;
        }
    }

    /// Accounts for one delivery of `records` records.
    fn spend(&self, records: usize) {
        let lower = |credit: &AtomicU64, by: u64| {
            credit.fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| match left {
                0 => None,
                u64::MAX => Some(left),
                _ => Some(left.saturating_sub(by)),
            })
        };
        let _ = lower(&self.batches, 1).or_else(|_| lower(&self.records, records as u64));
    }
}

/// Moves records to the sink on demand, and calls `closed` once at the end.
pub(super) async fn pump(shared: Arc<ConsumerShared>, credits: Arc<Credits>, sink: Arc<dyn ConsumerSink>) {
    let mut closing = Closing { sink, reason: None };
    let mut report = shared.report.subscribe();
    loop {
        tokio::select! {
            biased;
            () = credits.until(|allowed| allowed > 0) => {}
            // Reporting the end needs no credit, unless batches are still buffered.
            () = ended(&shared, &mut report) => break,
        }
        let next = tokio::select! {
            biased;
            // The credits were withdrawn.
            () = credits.until(|allowed| allowed == 0) => continue,
            next = shared.pull(|| credits.allowance()) => next,
        };
        match next {
            Ok(Some(taken)) => {
                credits.spend(taken.positions.len());
                match taken.positions.len() == taken.batch.len() {
                    true => closing.sink.batch(taken.batch),
                    false => closing.sink.part(taken.batch, taken.positions),
                }
            }
            Ok(None) => break,
            Err(error) => {
                closing.reason = Some(error);
                return;
            }
        }
    }
    closing.reason = shared.with(Deliveries::take_error);
}

/// Waits until the consumer has ended and its buffer is empty or discarded.
async fn ended(shared: &ConsumerShared, report: &mut watch::Receiver<Option<StopReport>>) {
    let _ = report.wait_for(Option::is_some).await.map(drop);
    shared
        .when_ready(|deliveries, _| if deliveries.has_buffered_records() { Begin::Later } else { Begin::Now })
        .await;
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
