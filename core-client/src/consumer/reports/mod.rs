//! Queues delivery reports, which tell the server which records the application has started, is still
//! handling, has nacked or rejected, or will not receive.
//!
//! Most records are acknowledged before their report is due, and are never reported. `docs/protocol.md`
//! describes the exchange.

use super::cursor::{Cursor, SampledCursor};
use super::pending_acks::runs_of;
use crate::lock::Mutex;
use crate::record::RecordId;
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs::Run;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Number of queued reports at which further nacks and rejections are refused.
const MAX_QUEUED_REPORTS: usize = 20_000;
/// Maximum number of reports per message. Each takes at most three entries.
const MAX_REPORTS_PER_MESSAGE: usize = directives::MAX_ENTRIES / 3;
/// Maximum wait for a receipt. After that, the application receives the records anyway.
const MAX_RECEIPT_WAIT: Duration = Duration::from_secs(2);

/// A directive and the records that it applies to, if any.
pub(super) type Report = (Directive, Option<Run>);

/// The reports for one message.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ReportMessage {
    pub reports: Vec<Report>,
    /// The reason for its nacks and rejections, if it has any.
    pub reason: Option<Arc<str>>,
    /// Whether more reports are queued.
    pub has_more: bool,
}

/// The reports that a server understands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Support {
    None,
    /// Version 1: starts and returns.
    Attempts,
    /// Version 2: also nacks, rejections, extensions and delivery counts.
    WorkQueues {
        has_dead_letter_stream: bool,
    },
}

impl Support {
    pub fn has_work_queues(self) -> bool {
        matches!(self, Support::WorkQueues { .. })
    }
}

/// The queue is full of unsent reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReportsFull;

/// How soon the session has to send reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    None,
    Soon,
    /// The application waits for a receipt, or has nacked or rejected records.
    Now,
}

/// A request for the server's confirmation of a report.
#[derive(Debug, Clone, Copy)]
pub(super) struct Receipt {
    number: u64,
    expires: Instant,
}

/// The shard, the batch id and the address of a cursor.
type CursorKey = (u64, u64, usize);

fn key_of(cursor: &Arc<Cursor>) -> CursorKey {
    let batch_id = cursor.batch.ids().first().map_or(0, |id| id.batch_id);
    (cursor.batch.shard_id(), batch_id, Arc::as_ptr(cursor).addr())
}

/// Reports in the order of their events. Nacks and rejections have a reason.
#[derive(Debug, Default)]
struct Queue(VecDeque<(Report, Option<Arc<str>>)>);

impl Queue {
    fn push(&mut self, directive: Directive, ids: &[RecordId], reason: Option<&Arc<str>>) {
        let run = |(shard_id, batch_id, first, last)| Run { shard_id, batch_id, first, last };
        self.0.extend(runs_of(ids).into_iter().map(|ends| ((directive, Some(run(ends))), reason.cloned())));
    }

    fn push_without_ids(&mut self, directive: Directive) {
        self.0.push_back(((directive, None), None));
    }

    /// Takes as many reports as one message holds. A message has either one reason, or requests for receipts,
    /// which travel with the acknowledgements.
    fn take(&mut self) -> ReportMessage {
        let (mut message, mut has_receipt) = (ReportMessage::default(), false);
        while message.reports.len() < MAX_REPORTS_PER_MESSAGE
            && let Some((report, reason)) = self.0.front()
        {
            has_receipt |= matches!(report.0, Directive::Receipt(_));
            let fits = match (&message.reason, reason) {
                (None, None) => true,
                (Some(one), Some(other)) => one == other,
                _ => !has_receipt,
            };
            if !fits {
                break;
            }
            message.reports.push(*report);
            message.reason = message.reason.or_else(|| reason.clone());
            self.0.pop_front();
        }
        message.has_more = !self.0.is_empty();
        message
    }
}

#[derive(Debug, Default)]
struct Pending {
    queue: Queue,
    cursors: BTreeMap<CursorKey, SampledCursor>,
    /// The reports that the last session's server understands. `None` before the first session.
    support: Option<Support>,
    /// Number of the last request for a receipt.
    requested: u64,
    is_urgent: bool,
    /// When the current session began, if its server supports reports.
    session_began: Option<Instant>,
    /// When the last such session was lost.
    session_lost: Option<Instant>,
}

impl Pending {
    fn is_enabled(&self) -> bool {
        self.support.is_some_and(|support| support != Support::None)
    }

    fn is_empty(&self) -> bool {
        !self.is_enabled() || (self.queue.0.is_empty() && self.cursors.is_empty())
    }

    /// Calls `visit` for each open cursor of the batches of `ids`, with the ids in its batch. First reports
    /// the cursor's progress, because the start of a record must precede other reports about it.
    fn visit_cursors(&mut self, ids: &[RecordId], visit: impl Fn(&Cursor, &[RecordId])) {
        let (now, is_enabled) = (Instant::now(), self.is_enabled());
        for ids in ids.chunk_by(|one, next| (one.shard_id, one.batch_id) == (next.shard_id, next.batch_id)) {
            let Some(&RecordId { shard_id, batch_id, .. }) = ids.first() else { continue };
            let of_batch = (shard_id, batch_id, 0)..=(shard_id, batch_id, usize::MAX);
            for (_, sampled) in self.cursors.range_mut(of_batch) {
                if is_enabled {
                    self.queue.push(Directive::Started, sampled.started(now), None);
                }
                visit(&sampled.cursor, ids);
            }
        }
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
        let wakes = (was_empty && !pending.is_empty()) || pending.is_urgent;
        drop(pending);
        if wakes {
            self.changed.notify_one();
        }
    }

    /// Queues a report about records of one batch.
    pub fn add(&self, directive: Directive, ids: &[RecordId]) {
        if !ids.is_empty() && self.is_enabled.load(Ordering::Acquire) {
            self.change(|pending| {
                if directive == Directive::Returned {
                    pending.visit_cursors(ids, |_, _| {});
                }
                pending.queue.push(directive, ids, None);
            });
        }
    }

    /// Queues a nack or a rejection if the server understands it. In any case, the ack deadline of the
    /// records is no longer extended.
    pub fn release(&self, directive: Directive, ids: &[RecordId], reason: &str) -> Result<(), ReportsFull> {
        let mut result = Ok(());
        self.change(|pending| {
            pending.visit_cursors(ids, Cursor::release);
            if pending.queue.0.len() >= MAX_QUEUED_REPORTS {
                result = Err(ReportsFull);
            } else if !ids.is_empty() && pending.support.is_some_and(Support::has_work_queues) {
                pending.queue.push(directive, ids, Some(&directives::reason(reason).into()));
                pending.is_urgent = true;
            }
        });
        result
    }

    /// Returns the reports that the last session's server understands, or `None` before the first session.
    pub fn support(&self) -> Option<Support> {
        self.pending.lock().support
    }

    /// Drops the reports about records, which belong to a subscription that has been replaced.
    pub fn clear(&self) {
        self.pending.lock().queue.0.retain(|((_, run), _)| run.is_none());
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
                pending.queue.push_without_ids(Directive::Receipt(number));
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

    /// Starts sampling a cursor, until [`close`](Self::close).
    pub fn open(&self, cursor: &Arc<Cursor>) {
        let sampled = SampledCursor::new(Arc::clone(cursor));
        self.change(|pending| _ = pending.cursors.insert(key_of(cursor), sampled));
    }

    pub fn close(&self, cursor: &Arc<Cursor>) {
        let mut pending = self.pending.lock();
        if let Some(mut sampled) = pending.cursors.remove(&key_of(cursor))
            && pending.is_enabled()
        {
            pending.queue.push(Directive::Started, sampled.started(Instant::now()), None);
        }
    }

    /// Handles the server's revocation of a shard's unstarted records.
    pub fn revoke(&self, shard: u64) {
        for (_, sampled) in self.pending.lock().cursors.range((shard, 0, 0)..=(shard, u64::MAX, usize::MAX)) {
            sampled.cursor.revoked.store(true, Ordering::Relaxed);
        }
        self.owes_ready.store(true, Ordering::Release);
    }

    /// Records that the application is asking for records.
    pub fn note_demand(&self) {
        if self.owes_ready.load(Ordering::Acquire) && self.owes_ready.swap(false, Ordering::AcqRel) {
            self.change(|pending| pending.queue.push_without_ids(Directive::Ready));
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

    /// Takes the reports for one message. The ack deadline of running records is extended every
    /// `extension_interval`.
    pub fn take(&self, extension_interval: Duration) -> ReportMessage {
        let (pending, now) = (&mut *self.pending.lock(), Instant::now());
        let extends = pending.support.is_some_and(Support::has_work_queues);
        for sampled in pending.cursors.values_mut() {
            pending.queue.push(Directive::Started, sampled.started(now), None);
            if extends {
                let due = sampled.due_for_extension(now, extension_interval);
                pending.queue.push(Directive::Extend, &due, None);
            }
        }
        let message = pending.queue.take();
        pending.is_urgent &= message.has_more;
        message
    }

    /// Records the start of a session, and the reports that its server understands.
    pub fn session_began(&self, support: Support) {
        let takes_reports = support != Support::None;
        self.is_enabled.store(takes_reports, Ordering::Release);
        let mut pending = self.pending.lock();
        pending.support = Some(support);
        pending.session_began = takes_reports.then(Instant::now);
        pending.cursors.values_mut().for_each(|sampled| sampled.extended_at = None);
        pending.queue.0.retain(|((directive, _), _)| match directive {
            Directive::Nack(_) | Directive::Reject | Directive::Extend => support.has_work_queues(),
            _ => takes_reports,
        });
        pending.is_urgent &= !pending.queue.0.is_empty();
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
mod tests;
