//! Suspects that are held back from an application that pulls batches or has a sink.

use super::reports::{Receipt, Reports};
use crate::lock::Mutex;
use crate::record::ReceivedBatch;
use hstreamdb_proto::directives::Directive;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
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
    /// The last attempt that the application has, and until when other batches wait for it.
    pub isolated: Option<(ReceivedBatch, Instant)>,
    /// The application did not acknowledge a last attempt in time. It may collect records first, so it is not held up again.
    pub acks_late: bool,
}

impl Suspects {
    /// Makes waiting calls look again, after an acknowledgement or the end of a pause.
    pub fn look_again(&self) {
        if self.is_active.load(Ordering::SeqCst) {
            self.changed.notify_waiters();
        }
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
        if self.receipt.take().is_some()
            && let Some(batch) = self.batches.pop_front()
        {
            reports.add(Directive::Returned, batch.ids());
        }
    }
}
