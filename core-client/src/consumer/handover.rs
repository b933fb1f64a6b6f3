//! Passes a batch to the application, whole or record by record, and reports the progress to the server.

use super::reports::Cursor;
use super::shared::ConsumerShared;
use crate::record::ReceivedBatch;
use hstreamdb_proto::directives::Directive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A batch on its way from the buffer to the application. Dropping it returns the undelivered records to the
/// server.
pub(crate) struct Handover {
    shared: Arc<ConsumerShared>,
    batch: ReceivedBatch,
    /// Number of records passed to the application.
    handed: usize,
    cursor: Option<Arc<Cursor>>,
    /// Whether the application handles no other record at the same time.
    alone: bool,
    /// Whether the start of its records must be reported in advance.
    announces: bool,
}

impl Handover {
    pub(super) fn new(shared: &Arc<ConsumerShared>, batch: ReceivedBatch) -> Self {
        let announces = batch.warning().is_some();
        Handover { shared: Arc::clone(shared), batch, handed: 0, cursor: None, alone: false, announces }
    }

    /// Wraps a pulled batch. If it is a suspect, the server has already counted the attempt.
    pub(super) fn announced(shared: &Arc<ConsumerShared>, batch: ReceivedBatch) -> Self {
        Handover {
            shared: Arc::clone(shared),
            batch,
            handed: 0,
            cursor: None,
            alone: false,
            announces: false,
        }
    }

    /// Records that no other handler runs concurrently.
    pub(super) fn isolate(&mut self) {
        self.alone = true;
    }

    pub(super) fn batch(&self) -> &ReceivedBatch {
        &self.batch
    }

    /// Starts the attempt of the next `count` records. Returns false if the consumer is stopping or the
    /// server has revoked them. For suspects, waits until the server has counted the attempt.
    pub(crate) async fn begin(&mut self, count: usize) -> bool {
        let (reports, handlers) = (&self.shared.reports, &self.shared.handlers);
        let end = self.handed + count;
        let ids = self.batch.ids().get(self.handed..end).unwrap_or_default();
        if self.announces && !self.is_over() {
            tokio::select! {
                () = reports.received(reports.announce(ids, self.alone)) => {}
                () = handlers.stopping.cancelled() => {}
            }
        }
        if self.is_over() {
            return false;
        }
        if count < self.batch.len() {
            let cursor = self.cursor.get_or_insert_with(|| reports.open(&self.batch));
            cursor.handed.store(end, Ordering::Relaxed);
        } else if !self.announces {
            reports.add(Directive::Started, ids);
        }
        self.handed = end;
        true
    }

    /// Marks the last `count` records as undelivered and ends the handover.
    pub(super) fn withdraw(mut self, count: usize) {
        self.handed = self.handed.saturating_sub(count);
    }

    fn is_over(&self) -> bool {
        self.shared.handlers.is_stop_requested() || self.is_revoked()
    }

    fn is_revoked(&self) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.revoked.load(Ordering::Relaxed))
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        if let Some(cursor) = &self.cursor {
            self.shared.reports.close(cursor);
        }
        if !self.is_revoked() {
            let unseen = self.batch.ids().get(self.handed..).unwrap_or_default();
            self.shared.reports.add(Directive::Returned, unseen);
        }
    }
}
