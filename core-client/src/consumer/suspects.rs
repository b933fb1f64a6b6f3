//! Holds back suspects, records that the server links to an earlier consumer crash, from an application that
//! pulls batches or has a sink.

use super::reports::{Receipt, Reports};
use crate::lock::Mutex;
use crate::record::{ReceivedBatch, RecordId};
use hstreamdb_proto::directives::Directive;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Batches that were taken from the buffer and are held back.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    pub held: Mutex<Held>,
    /// Whether batches have to pass through `held`.
    pub is_active: AtomicBool,
    pub changed: Notify,
}

#[derive(Debug, Default)]
pub(super) struct Held {
    /// A suspect, followed by at most one batch per concurrent call.
    pub batches: VecDeque<ReceivedBatch>,
    /// The receipt for the first batch, once its start is reported.
    pub receipt: Option<Receipt>,
    /// When to withdraw that start, if the requesting call was dropped and no other call follows.
    pub returns_at: Option<Instant>,
    /// The last attempt that the application is handling, and the time until which other batches wait for it.
    pub isolated: Option<(ReceivedBatch, Instant)>,
    /// Set if the application did not acknowledge a last attempt in time. It may batch its records, so it is
    /// not blocked again.
    pub acks_late: bool,
}

impl Suspects {
    /// Wakes waiting calls after an acknowledgement or a resume.
    pub fn wake_waiters(&self) {
        if self.is_active.load(Ordering::SeqCst) {
            self.changed.notify_waiters();
        }
    }

    /// Ends the isolation of a last attempt that the application has nacked or rejected.
    pub fn release(&self, ids: &[RecordId]) {
        if self.is_active.load(Ordering::SeqCst) {
            self.held.lock().isolated.take_if(|(batch, _)| batch.ids().iter().all(|id| ids.contains(id)));
            self.changed.notify_waiters();
        }
    }

    /// Returns a suspect to the server if its attempt was counted `limit` ago and the application has not
    /// asked for it since. The result is the time of the next check.
    pub fn return_unclaimed(&self, reports: &Reports, limit: Duration, now: Instant) -> Option<Instant> {
        let mut held = self.is_active.load(Ordering::SeqCst).then(|| self.held.lock())?;
        held.receipt.filter(|receipt| reports.has_received(*receipt))?;
        if *held.returns_at.get_or_insert(now + limit) <= now {
            held.return_announced(reports);
        }
        held.returns_at
    }

    /// Drops the batches that are held back, when delivery has ended.
    pub fn close(&self, reports: &Reports) {
        let mut held = self.held.lock();
        held.return_announced(reports);
        *held = Held::default();
        if self.is_active.swap(false, Ordering::SeqCst) {
            self.changed.notify_waiters();
        }
    }
}

impl Held {
    /// Withdraws the reported start of a suspect that is not delivered now.
    pub fn return_announced(&mut self, reports: &Reports) {
        self.returns_at = None;
        if self.receipt.take().is_some()
            && let Some(batch) = self.batches.pop_front()
        {
            reports.add(Directive::Returned, batch.ids());
        }
    }
}
