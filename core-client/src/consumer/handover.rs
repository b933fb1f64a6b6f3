//! Passes a batch to the application, whole or record by record, and reports the progress to the server.

use super::cursor::Cursor;
use super::released::DeliveryId;
use super::shared::ConsumerShared;
use crate::record::{ReceivedBatch, RecordId};
use hstreamdb_proto::directives::Directive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A batch on its way from the buffer to the application. Dropping it returns the undelivered records to the
/// server.
pub(crate) struct Handover {
    shared: Arc<ConsumerShared>,
    /// Number of records passed to the application.
    handed: usize,
    cursor: Arc<Cursor>,
    /// Whether the application handles no other record at the same time.
    alone: bool,
    /// Whether the start of its records must be reported in advance.
    announces: bool,
    /// Whether the running records go back to the server without counting as an attempt.
    is_withdrawn: AtomicBool,
}

impl Handover {
    /// Wraps a batch for a handler. The ack deadline of running records is extended for up to `max_extension`.
    pub(super) fn new(shared: &Arc<ConsumerShared>, batch: ReceivedBatch, max_extension: Duration) -> Self {
        let announces = batch.warning().is_some();
        let cursor = Arc::new(Cursor::new(batch, max_extension));
        shared.reports.open(&cursor);
        Handover {
            shared: Arc::clone(shared),
            handed: 0,
            cursor,
            alone: false,
            announces,
            is_withdrawn: false.into(),
        }
    }

    /// Wraps a pulled batch. If it is a suspect, the server has already counted the attempt.
    pub(super) fn announced(shared: &Arc<ConsumerShared>, batch: ReceivedBatch) -> Self {
        let mut handover = Handover::new(shared, batch, Duration::ZERO);
        handover.announces = false;
        handover
    }

    /// Records that no other handler runs concurrently.
    pub(super) fn isolate(&mut self) {
        self.alone = true;
    }

    pub(super) fn batch(&self) -> &ReceivedBatch {
        &self.cursor.batch
    }

    pub(super) fn delivery(&self) -> Option<DeliveryId> {
        DeliveryId::of(self.batch())
    }

    /// Starts the attempt of the next `count` records. Returns false if the consumer is stopping or the
    /// server has revoked them. Waits while the consumer is paused, and for suspects until the server has
    /// counted the attempt.
    pub(crate) async fn begin(&mut self, count: usize) -> bool {
        self.cursor.finish();
        if !self.shared.resumed().await {
            return false;
        }
        let (reports, handlers) = (&self.shared.reports, &self.shared.handlers);
        let end = self.handed + count;
        if self.announces && !self.is_over() {
            let ids = self.batch().ids().get(self.handed..end).unwrap_or_default();
            tokio::select! {
                () = reports.received(reports.announce(ids, self.alone)) => {}
                () = handlers.stopping.cancelled() => {}
            }
        }
        if self.is_over() {
            return false;
        }
        self.cursor.handed.store(end, Ordering::Relaxed);
        self.handed = end;
        true
    }

    /// Returns the running `ids` that the application has not nacked or rejected, or `None` if that is all of
    /// them.
    pub(super) fn unreleased(&self, ids: &[RecordId]) -> Option<Vec<RecordId>> {
        self.cursor.unreleased(ids)
    }

    /// Marks the running records as undelivered. The handover must end after this.
    pub(super) fn withdraw(&self) {
        self.is_withdrawn.store(true, Ordering::Relaxed);
    }

    fn is_over(&self) -> bool {
        self.shared.handlers.is_stop_requested() || self.is_revoked()
    }

    fn is_revoked(&self) -> bool {
        self.cursor.revoked.load(Ordering::Relaxed)
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        self.shared.reports.close(&self.cursor);
        let mut returned = Vec::new();
        if *self.is_withdrawn.get_mut() {
            let running = self.cursor.running();
            returned = self.unreleased(running).unwrap_or_else(|| running.to_vec());
        }
        // The server has taken back the revoked records that had not started.
        if !self.is_revoked() {
            returned.extend(self.batch().ids().get(self.handed..).unwrap_or_default());
        }
        self.shared.reports.add(Directive::Returned, &returned);
    }
}
