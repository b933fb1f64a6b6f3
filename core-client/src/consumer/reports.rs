//! Queues delivery reports, which tell the server which records the application has started or will not
//! receive.
//!
//! Most records are acknowledged before their report is due, and are never reported. `docs/protocol.md`
//! describes the exchange.

use super::pending_acks::runs_of;
use crate::lock::Mutex;
use crate::record::{ReceivedBatch, RecordId};
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs::Run;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Maximum number of reports per message. Each takes at most three entries.
const MAX_REPORTS_PER_MESSAGE: usize = directives::MAX_ENTRIES / 3;
/// Maximum wait for a receipt. After that, the application receives the records anyway.
const MAX_RECEIPT_WAIT: Duration = Duration::from_secs(2);

/// A directive and the records that it applies to, if any.
pub(super) type Report = (Directive, Option<Run>);

/// How soon the session has to send reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    None,
    Soon,
    /// The application waits for a receipt.
    Now,
}

/// A request for the server's confirmation of a report.
#[derive(Debug, Clone, Copy)]
pub(super) struct Receipt {
    number: u64,
    expires: Instant,
}

/// The application's progress through a batch that it receives record by record. The session samples it.
#[derive(Debug)]
pub(super) struct Cursor {
    batch: ReceivedBatch,
    /// Number of records passed to the application.
    pub handed: AtomicUsize,
    /// Whether the server has reassigned the remaining records to another consumer.
    pub revoked: AtomicBool,
}

#[derive(Debug, Default)]
struct Pending {
    reports: VecDeque<Report>,
    /// Open cursors, each with the number of records already reported.
    cursors: Vec<(Arc<Cursor>, usize)>,
    /// Number of the last request for a receipt.
    requested: u64,
    is_urgent: bool,
    /// When the current session began, if its server supports reports.
    session_began: Option<Instant>,
    /// When the last such session was lost.
    session_lost: Option<Instant>,
}

impl Pending {
    fn is_empty(&self) -> bool {
        self.reports.is_empty() && self.cursors.is_empty()
    }

    fn push(&mut self, directive: Directive, ids: &[RecordId]) {
        let run = |(shard_id, batch_id, first, last)| Run { shard_id, batch_id, first, last };
        self.reports.extend(runs_of(ids).into_iter().map(|ends| (directive, Some(run(ends)))));
    }

    /// Reports the records that the cursor at index `index` has passed since the last call.
    fn sample(&mut self, index: usize) {
        let Some((cursor, reported)) = self.cursors.get_mut(index) else { return };
        let (batch, handed) = (cursor.batch.clone(), cursor.handed.load(Ordering::Relaxed));
        let from = std::mem::replace(reported, handed.max(*reported));
        self.push(Directive::Started, batch.ids().get(from..handed).unwrap_or_default());
    }
}

/// The reports of one consumer, across its sessions.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pending: Mutex<Pending>,
    /// Whether the last session's server supports reports. If not, none are queued.
    is_enabled: AtomicBool,
    /// Whether the server has revoked records and waits for a `Ready` report.
    owes_ready: AtomicBool,
    /// Number of the last receipt.
    confirmed: watch::Sender<u64>,
    /// Wakes the session when the urgency has risen.
    pub changed: Notify,
}

impl Reports {
    fn change(&self, change: impl FnOnce(&mut Pending)) {
        let mut pending = self.pending.lock();
        let was_empty = pending.is_empty();
        change(&mut pending);
        let wakes = was_empty || pending.is_urgent;
        drop(pending);
        if wakes {
            self.changed.notify_one();
        }
    }

    /// Queues a report about records of one batch.
    pub fn add(&self, directive: Directive, ids: &[RecordId]) {
        if !ids.is_empty() && self.is_enabled.load(Ordering::Acquire) {
            self.change(|pending| pending.push(directive, ids));
        }
    }

    /// Reports a start in advance. The application receives the records only after
    /// [`received`](Self::received), so the attempt counts even if they crash the process.
    pub fn announce(&self, ids: &[RecordId], alone: bool) -> Receipt {
        self.add(if alone { Directive::StartedAlone } else { Directive::Started }, ids);
        let mut number = 0;
        self.change(|pending| {
            if pending.session_began.is_some() {
                pending.requested += 1;
                number = pending.requested;
                pending.reports.push_back((Directive::Receipt(number), None));
                pending.is_urgent = true;
            }
        });
        Receipt { number, expires: Instant::now() + MAX_RECEIPT_WAIT }
    }

    /// Whether the receipt has arrived or timed out.
    pub fn has_received(&self, receipt: Receipt) -> bool {
        *self.confirmed.borrow() >= receipt.number || receipt.expires <= Instant::now()
    }

    /// Resolves when [`has_received`](Self::has_received) holds.
    pub async fn received(&self, receipt: Receipt) {
        let mut confirmed = self.confirmed.subscribe();
        let arrived = confirmed.wait_for(|confirmed| *confirmed >= receipt.number);
        let _ = tokio::time::timeout_at(receipt.expires, arrived).await;
    }

    /// Records a receipt from the server.
    pub fn confirm(&self, number: u64) {
        let number = number.min(self.pending.lock().requested);
        self.confirmed.send_modify(|confirmed| *confirmed = number.max(*confirmed));
    }

    pub fn awaits_receipt(&self) -> bool {
        let requested = self.pending.lock().requested;
        requested > *self.confirmed.borrow()
    }

    /// Starts sampling a batch that the application receives record by record, until [`close`](Self::close).
    pub fn open(&self, batch: &ReceivedBatch) -> Arc<Cursor> {
        let cursor = Arc::new(Cursor { batch: batch.clone(), handed: 0.into(), revoked: false.into() });
        if self.is_enabled.load(Ordering::Acquire) {
            self.change(|pending| pending.cursors.push((Arc::clone(&cursor), 0)));
        }
        cursor
    }

    pub fn close(&self, cursor: &Arc<Cursor>) {
        let mut pending = self.pending.lock();
        if let Some(index) = pending.cursors.iter().position(|(open, _)| Arc::ptr_eq(open, cursor)) {
            pending.sample(index);
            pending.cursors.swap_remove(index);
        }
    }

    /// Handles the server's revocation of a shard's unstarted records.
    pub fn revoke(&self, shard: u64) {
        for (cursor, _) in
            self.pending.lock().cursors.iter().filter(|(open, _)| open.batch.shard_id() == shard)
        {
            cursor.revoked.store(true, Ordering::Relaxed);
        }
        self.owes_ready.store(true, Ordering::Release);
    }

    /// Records that the application is asking for records.
    pub fn note_demand(&self) {
        if self.owes_ready.load(Ordering::Acquire) && self.owes_ready.swap(false, Ordering::AcqRel) {
            self.change(|pending| pending.reports.push_back((Directive::Ready, None)));
        }
    }

    pub fn urgency(&self) -> Urgency {
        let pending = self.pending.lock();
        match (pending.is_urgent, pending.is_empty()) {
            (true, _) => Urgency::Now,
            (false, false) => Urgency::Soon,
            (false, true) => Urgency::None,
        }
    }

    /// Takes the reports for one message, and returns whether more are queued.
    pub fn take(&self) -> (Vec<Report>, bool) {
        let mut pending = self.pending.lock();
        (0..pending.cursors.len()).for_each(|index| pending.sample(index));
        let count = pending.reports.len().min(MAX_REPORTS_PER_MESSAGE);
        let taken = pending.reports.drain(..count).collect();
        let more = !pending.reports.is_empty();
        pending.is_urgent &= more;
        (taken, more)
    }

    /// Records the start of a session, and whether its server supports reports.
    pub fn session_began(&self, takes_reports: bool) {
        self.is_enabled.store(takes_reports, Ordering::Release);
        let mut pending = self.pending.lock();
        pending.session_began = takes_reports.then(Instant::now);
        if !takes_reports {
            pending.reports.clear();
            pending.cursors.clear();
        }
    }

    /// Records the loss of the session, and releases all waits for receipts.
    pub fn session_lost(&self) {
        let mut pending = self.pending.lock();
        if pending.session_began.take().is_some() {
            pending.session_lost = Some(Instant::now());
        }
        drop(pending);
        self.confirm(u64::MAX);
    }

    /// Returns when the server's ack timeout started for a buffered batch that arrived at `arrived`, or
    /// `None` while the server reserves the batch for this consumer.
    pub fn timeout_began(&self, arrived: Instant) -> Option<Instant> {
        let pending = self.pending.lock();
        let is_kept = pending.session_began.is_some_and(|began| began <= arrived);
        (!is_kept).then(|| pending.session_lost.map_or(arrived, |lost| lost.max(arrived)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use hstreamdb_proto::api;

    fn batch(records: u32) -> ReceivedBatch {
        let id = |batch_index| api::RecordId { shard_id: 1, batch_id: 5, batch_index };
        ReceivedBatch::without_content((0..records).map(id).collect())
    }

    fn started(first: u32, last: u32) -> Report {
        (Directive::Started, Some(Run { shard_id: 1, batch_id: 5, first, last }))
    }

    #[tokio::test(start_paused = true)]
    async fn a_cursor_is_reported_in_runs_and_each_record_once() {
        let reports = Reports::default();
        reports.session_began(true);
        let cursor = reports.open(&batch(1000));
        cursor.handed.store(400, Ordering::Relaxed);
        assert_eq!(reports.take(), (vec![started(0, 399)], false));
        assert_eq!((reports.take().0, reports.urgency()), (vec![], Urgency::Soon));
        cursor.handed.store(1000, Ordering::Relaxed);
        reports.close(&cursor);
        assert_eq!((reports.take().0, reports.urgency()), (vec![started(400, 999)], Urgency::None));
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_kept_or_awaited_for_a_server_that_takes_no_reports() {
        let reports = Reports::default();
        reports.session_began(true);
        reports.add(Directive::Started, batch(1).ids());
        reports.session_lost();
        reports.session_began(false);
        let _cursor = reports.open(&batch(2));
        assert!(reports.has_received(reports.announce(batch(1).ids(), false)));
        assert_eq!(reports.urgency(), Urgency::None);
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_a_receipt_ends_with_the_receipt_the_session_or_the_time() {
        let reports = Reports::default();
        reports.session_began(true);
        let first = reports.announce(batch(1).ids(), false);
        assert_eq!(reports.urgency(), Urgency::Now);
        assert_eq!(reports.take().0, [started(0, 0), (Directive::Receipt(1), None)]);
        assert!(reports.received(first).now_or_never().is_none());
        reports.confirm(1);
        assert!(reports.has_received(first) && !reports.awaits_receipt());

        let (second, began) = (reports.announce(batch(1).ids(), false), Instant::now());
        reports.received(second).await;
        assert_eq!(began.elapsed(), MAX_RECEIPT_WAIT);

        let third = reports.announce(batch(1).ids(), false);
        reports.session_lost();
        assert!(reports.has_received(third));
    }
}
