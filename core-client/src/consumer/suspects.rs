//! Suspects that are held back from an application that pulls batches or has a sink.

use super::reports::{Receipt, Reports};
use crate::lock::Mutex;
use crate::record::ReceivedBatch;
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
    /// A suspect, and batches that concurrent calls took after it: at most one per call.
    pub batches: VecDeque<ReceivedBatch>,
    /// For the first of them, once its start is reported.
    pub receipt: Option<Receipt>,
    /// When that start is taken back, because the call that asked for the batch was dropped and no other one came.
    pub returns_at: Option<Instant>,
    /// The last attempt that the application has, and until when other batches wait for it.
    pub isolated: Option<(ReceivedBatch, Instant)>,
    /// The application did not acknowledge a last attempt in time. It may collect records first, so it is not held up again.
    pub acks_late: bool,
}

impl Suspects {
    /// Makes waiting calls look again, after an acknowledgement or the end of a pause.
    pub fn wake_waiters(&self) {
        if self.is_active.load(Ordering::SeqCst) {
            self.changed.notify_waiters();
        }
    }

    /// Returns a suspect to the server whose attempt has been counted for `limit` while the application has not asked for it again.
    /// The result is the time of the next check.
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
    /// Takes back the start of a suspect that the application does not get now.
    pub fn return_announced(&mut self, reports: &Reports) {
        self.returns_at = None;
        if self.receipt.take().is_some()
            && let Some(batch) = self.batches.pop_front()
        {
            reports.add(Directive::Returned, batch.ids());
        }
    }
}
