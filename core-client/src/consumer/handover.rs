//! Hands a batch to the application, as a whole or record by record, and reports how far that got.

use super::reports::Cursor;
use super::shared::ConsumerShared;
use crate::record::ReceivedBatch;
use hstreamdb_proto::directives::Directive;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A batch between the buffer and the application. Dropping it returns the records to the server that the application did not get.
pub(crate) struct Handover {
    shared: Arc<ConsumerShared>,
    batch: ReceivedBatch,
    /// Records that the application has got.
    handed: usize,
    cursor: Option<Arc<Cursor>>,
    /// The application works on no other record meanwhile.
    alone: bool,
    /// The start of its records has to be reported in advance.
    announces: bool,
}

impl Handover {
    pub(super) fn new(shared: &Arc<ConsumerShared>, batch: ReceivedBatch) -> Self {
        let announces = batch.warning().is_some();
        Handover { shared: Arc::clone(shared), batch, handed: 0, cursor: None, alone: false, announces }
    }

    /// For a batch that was pulled: if it is a suspect, the server has counted its attempt.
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

    /// Notes that no other handler runs beside this one.
    pub(super) fn isolate(&mut self) {
        self.alone = true;
    }

    pub(super) fn batch(&self) -> &ReceivedBatch {
        &self.batch
    }

    /// Starts the attempt of the next `count` records. False if the application must not get them: the consumer is stopping, or the
    /// server has revoked them. Waits only for suspects, until the server has counted the attempt.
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

    /// The application did not get the last `count` records after all, and gets no further ones.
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
