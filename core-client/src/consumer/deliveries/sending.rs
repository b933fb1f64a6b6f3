//! Builds the messages of a session: acknowledgements, reports, heartbeats and credit.

use super::credit::{Credit, Pace, Space};
use super::measurements::Outlook;
use super::redelivery::RedeliveryTracker;
use super::reports::Bundle;
use super::transit::Transit;
use super::{Deliveries, SessionTerms};
use crate::consumer::settings::DEFAULT_ACK_MAX_RECORDS;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::id_runs::{self, Run};
use hstreamdb_proto::leases::{LEASE_MS, LeaseDirective};
use hstreamdb_proto::workload::Workload;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of ids per message. 1,000 ids take about 25 KB.
const MAX_IDS_PER_MESSAGE: usize = 1000;
/// Maximum number of ids per message with run encoding, where a run takes at most two entries.
const MAX_SHORT_IDS_PER_MESSAGE: usize = 20_000;
/// Minimum interval between acknowledgement messages when `ack_max_age` is zero.
const MIN_ACK_MESSAGE_INTERVAL: Duration = Duration::from_millis(2);
/// Number of heartbeats per lease.
const HEARTBEATS_PER_LEASE: u32 = 4;
/// The interval of heartbeats under strict order while the application has records. The server lets an attempt time out
/// only if it has heard from the consumer recently.
const BUSY_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// Without `prefetch_batches`, the consumer prefetches the batches that its application takes in this many prefetch
/// periods. It is also the factor by which the credit grows per round trip.
const PREFETCHED_PERIODS: u64 = 4;
/// About the memory use of a buffered batch without its records. It bounds the number of batches.
const BATCH_OVERHEAD_BYTES: usize = 512;
/// A prefetch period is this time plus two round trips. On a shared subscription, the consumer prefetches the work of
/// one.
const PREFETCH_PERIOD: Duration = Duration::from_millis(50);

/// One `StreamingFetch` call.
#[derive(Debug)]
pub(super) struct Call {
    /// `None` until the server has responded.
    pub terms: Option<SessionTerms>,
    pub began: Instant,
    /// Batches delivered in this call.
    pub seen: RedeliveryTracker,
    /// Whether the server waits for the reports about earlier calls, which the first byte credit ends.
    pub is_resuming: bool,
    /// Whether the server has recalled records, and the application has not asked for any since.
    pub is_recalled: bool,
    pub batches: Credit,
    pub bytes: Credit,
    pub records: Credit,
    pub transit: Transit,
    pub outlook: Outlook,
    /// The bytes of the next batch that have arrived in pieces, and those that follow.
    pub piece_bytes: u64,
    pub awaited_bytes: u64,
    /// The message size that the server was last told.
    message_size: u64,
    pub taken_batches: Pace,
    pub taken_records: Pace,
    pub round_trip: Duration,
    /// The workload that the server was last told, and when.
    pub workload: Workload,
    pub workload_at: Option<Instant>,
    /// When the pending acknowledgements are due, and when the last ones were sent.
    acks_due: Option<Instant>,
    acked_at: Option<Instant>,
    heartbeat_at: Instant,
}

impl Call {
    pub fn prefetch_period(&self) -> Duration {
        PREFETCH_PERIOD + 2 * self.round_trip
    }

    pub fn count_bytes(&mut self, bytes: u64, now: Instant) {
        self.bytes.count(bytes);
        self.transit.received(self.bytes.received(), now);
    }
}

/// A message to the server.
#[derive(Debug, Default)]
pub(in crate::consumer) struct Message {
    pub ids: Vec<RecordId>,
    /// The reason for its nacks and rejections, if it has any.
    pub reason: Option<Arc<str>>,
    /// The number of acknowledged records.
    pub acks: u64,
}

impl Deliveries {
    /// Begins a session. Returns its first message, and its credit in batches.
    ///
    /// The message carries pending acknowledgements to prevent redeliveries, but only if the server checks the
    /// incarnation, and if a crash cannot have made them void.
    pub fn begin_call(&mut self, now: Instant) -> (Message, u64) {
        // A credit of 0 would mean no limit.
        let batches = self.batch_space().free.max(1);
        (self.calls, self.max_deliveries) = (self.calls + 1, None);
        self.call = Some(Call {
            terms: None,
            began: now,
            seen: RedeliveryTracker::default(),
            is_resuming: false,
            is_recalled: false,
            batches: Credit::new(batches),
            bytes: Credit::default(),
            records: Credit::default(),
            transit: Transit::new(self.settings.lease.max(Duration::from_millis(*LEASE_MS.start()))),
            outlook: Outlook::default(),
            piece_bytes: 0,
            awaited_bytes: 0,
            message_size: 0,
            taken_batches: Pace::new(now),
            taken_records: Pace::new(now),
            round_trip: Duration::ZERO,
            workload: Workload::default(),
            workload_at: None,
            acks_due: None,
            acked_at: None,
            heartbeat_at: now,
        });
        let mut message = Message::default();
        if self.identity.incarnation.is_some() && !self.acks_follow_incident() {
            self.add_acks(&mut message, false);
        }
        (message, batches)
    }

    /// Returns the number of batches that keep the application busy however small they are, or 0 if the limit is fixed.
    fn paced_batches(&self) -> u64 {
        let Some(Call { taken_batches: pace, .. }) = &self.call else { return 0 };
        let max = if self.settings.prefetch_batches.is_some() { 0 } else { self.settings.prefetch_bytes };
        (PREFETCHED_PERIODS * pace.per_period.max(pace.current)).min((max / BATCH_OVERHEAD_BYTES) as u64)
    }

    fn batch_space(&self) -> Space {
        let least = self.settings.min_prefetch_batches() as u64;
        let paced = self.paced_batches();
        // Each demanded record may have been appended alone.
        let demanded = self.waits.limits.map_or(0, |_| self.demanded_records());
        let least = least.max(demanded.min((self.settings.prefetch_bytes / BATCH_OVERHEAD_BYTES) as u64));
        let wanted = least.saturating_mul(self.waits.reach as u64).max(paced);
        let free = wanted.saturating_sub(self.buffer.batches() as u64);
        Space { free: if self.is_closed { 0 } else { free }, limit: least.max(paced) }
    }

    /// Returns whether the buffer has enough space left for the credit to grow.
    pub(super) fn has_prefetch_space(&self) -> bool {
        let limit = self.settings.prefetch_bytes as u64;
        let bytes = Space { free: limit.saturating_sub(self.buffer.bytes() as u64), limit };
        [bytes, self.batch_space()].iter().all(|space| space.free >= space.step())
    }

    /// Returns whether the buffered records have used up any kind of credit.
    pub(super) fn is_buffer_full(&self) -> bool {
        let shared = self.call.as_ref().filter(|call| call.terms.is_some_and(|terms| terms.is_shared));
        !self.has_prefetch_space()
            || shared.map(|call| self.record_space(call)).is_some_and(|space| space.free < space.step())
    }

    fn byte_space(&self, call: &Call) -> Space {
        let limit = self.settings.prefetch_bytes as u64;
        let free = limit.saturating_sub(self.buffer.bytes() as u64 + call.piece_bytes);
        // A batch that has begun to arrive may exceed the buffer.
        let within_window = |bytes: u64| bytes.max(call.awaited_bytes).min(call.transit.window());
        // Credit for its rest is due however small that is.
        let limit = if call.awaited_bytes > call.bytes.left() {
            limit.min(call.awaited_bytes - call.bytes.left())
        } else {
            limit
        };
        Space { free: within_window(free), limit: limit.min(call.transit.window()) }
    }

    fn record_space(&self, call: &Call) -> Space {
        if let Some(free) = self.unprefetched_demand(call).filter(|_| !self.is_closed) {
            return Space { free, limit: 0 };
        }
        let limit = self.demanded_records().saturating_add(call.taken_records.per_period);
        // Records behind a busy key do not feed idle handlers.
        let free = limit.saturating_mul(self.waits.reach as u64).saturating_sub(self.buffer.records());
        Space { free: if self.is_closed || call.is_recalled { 0 } else { free.min(limit) }, limit }
    }

    /// Returns whether the server should be told of more space in the buffer.
    pub(super) fn is_credit_due(&self) -> bool {
        let Some((call, terms)) = self.call.as_ref().and_then(|call| Some((call, call.terms?))) else {
            return false;
        };
        // A recall follows the rest of a batch.
        let wants_bytes = !self.is_closed || call.awaited_bytes > 0;
        (terms.counts_batches && call.batches.is_due(self.batch_space()))
            || (terms.kind.grants_credit() && wants_bytes && call.bytes.is_due(self.byte_space(call)))
            || (terms.kind.grants_credit() && terms.is_shared && call.records.is_due(self.record_space(call)))
    }

    /// Whether the session may read its next message.
    ///
    /// Directives must reach a consumer whose buffer is full. With a lease, the credit bounds all batches ahead of
    /// them.
    pub fn may_read(&self) -> bool {
        let Some(terms) = self.call.as_ref().and_then(|call| call.terms) else { return true };
        let has_bytes = !self.is_closed && self.buffer.bytes() < self.settings.prefetch_bytes;
        match terms.kind {
            kind if kind.grants_credit() => true,
            kind if kind.reports_starts() && terms.counts_batches => {
                has_bytes || self.reports.awaits_receipt()
            }
            _ => has_bytes && self.batch_space().free > 0,
        }
    }

    /// Returns whether the server understands reports and lacks some.
    pub fn has_unsent_reports(&self) -> bool {
        self.kind().reports_starts() && self.reports.has_unsent()
    }

    /// Returns whether acknowledged batches have not been delivered in this session, in one shard or in any. A
    /// restarted server may have ignored their acknowledgements.
    pub fn expects_redelivery(&self, shard: Option<u64>) -> bool {
        self.call.as_ref().is_some_and(|call| match shard {
            Some(shard) => self.pending_acks.reaches_beyond_in(shard, &call.seen),
            None => self.pending_acks.reaches_beyond(&call.seen),
        })
    }

    /// Returns whether the pending acknowledgements are due because of their number.
    pub(super) fn has_enough_acks(&self) -> bool {
        let unsent = self.pending_acks.unsent();
        let max = self.settings.ack_max_records;
        // By default, the next message follows within a moment anyway. Quick record handlers would otherwise spend much
        // of their time on messages. While they have a backlog, the server's ack window does not hold them up.
        let is_default = self.settings.ack_max_age.is_zero() && max.is_none();
        let has_backlog = self.waits.call_records == 1 && self.buffer.records() > unsent;
        unsent >= max.unwrap_or(DEFAULT_ACK_MAX_RECORDS) && !(is_default && has_backlog)
    }

    /// Returns when the pending acknowledgements are due. `is_urgent` skips their batching.
    fn acks_due(&mut self, is_urgent: bool, now: Instant) -> Option<Instant> {
        let is_urgent = is_urgent || self.has_enough_acks();
        let unsent = self.pending_acks.unsent();
        let age = self.settings.ack_max_age;
        let may_be_void = self.acks_follow_incident();
        let call = self.call.as_mut()?;
        // The server's response decides whether they count.
        if may_be_void && call.terms.is_none() {
            return None;
        }
        let apart = call.acked_at.filter(|_| age.is_zero()).map(|before| before + MIN_ACK_MESSAGE_INTERVAL);
        call.acks_due = (unsent > 0).then(|| call.acks_due.unwrap_or(apart.unwrap_or(now + age)));
        call.acks_due.map(|due| if is_urgent { now } else { due })
    }

    /// Returns when the next reports, or a heartbeat, are due.
    fn reports_due(&self, now: Instant) -> Option<Instant> {
        let call = self.call.as_ref()?;
        let terms = call.terms.filter(|terms| terms.kind.reports_starts())?;
        if call.is_resuming || (self.reports.is_due && !self.reports.is_empty()) {
            return Some(now);
        }
        let is_busy = terms.has_strict_order && !self.started.is_empty();
        let interval = terms.kind.lease()? / HEARTBEATS_PER_LEASE;
        Some(call.heartbeat_at + if is_busy { BUSY_HEARTBEAT_INTERVAL } else { interval })
    }

    /// Returns when the next message is due. `is_urgent` skips the batching of acknowledgements.
    pub fn next_message_at(&mut self, is_urgent: bool, now: Instant) -> Option<Instant> {
        let credit = (self.is_credit_due() || self.changed_outlook(now).is_some()).then_some(now);
        [self.acks_due(is_urgent, now), self.reports_due(now), self.workload_due(now), credit]
            .into_iter()
            .flatten()
            .min()
    }

    /// Makes the queued reports due.
    pub fn flush_reports(&mut self) {
        self.reports.is_due = true;
    }

    /// Builds the next message. It is empty if nothing is due.
    pub fn take_message(&mut self, is_urgent: bool, now: Instant) -> Message {
        let mut message = Message::default();
        let has_reports = self.reports_due(now).is_some_and(|due| due <= now);
        let Some((terms, is_resuming)) = self.call.as_ref().map(|call| (call.terms, call.is_resuming)) else {
            return message;
        };
        // A suspect may crash the process. Earlier records are acknowledged with its start, so that they are not
        // blamed.
        let is_urgent =
            is_urgent || is_resuming || self.reports.awaits_receipt() || self.settings.ack_max_age.is_zero();
        if self.acks_due(is_urgent, now).is_some_and(|due| due <= now) {
            self.add_acks(&mut message, terms.is_some_and(|terms| terms.has_short_ids));
            if let Some(call) = &mut self.call {
                // Acknowledgements that did not fit in the message are due immediately.
                (call.acked_at, call.acks_due) = (Some(now), (self.pending_acks.unsent() > 0).then_some(now));
            }
        }
        let Some(terms) = terms else { return message };
        let space = self.batch_space();
        if let Some(allowed) =
            self.call.as_mut().filter(|_| terms.counts_batches).and_then(|call| call.batches.raise(space))
        {
            // No shard has the id 0.
            message.ids.push(RecordId { shard_id: 0, batch_id: allowed, batch_index: 0 });
        }
        let resent = is_resuming.then(|| self.reports.resend(now)).flatten();
        let is_complete = !is_resuming || (resent.is_none() && self.pending_acks.unsent() == 0);
        if has_reports {
            let acks = &self.pending_acks;
            let is_acked = |run: Run| acks.has_run(run.shard_id, run.batch_id, run.first, run.last);
            let Bundle { entries, reason } =
                resent.unwrap_or_else(|| self.reports.take(terms.kind.numbers_reports(), is_acked, now));
            message.ids.extend(entries);
            message.reason = reason;
            self.call.iter_mut().for_each(|call| call.heartbeat_at = now);
        }
        if terms.kind.grants_credit() && is_complete && !(is_resuming && self.reports.has_unsent()) {
            self.add_lease_credit(&mut message, terms, now);
            self.add_outlook(&mut message, now);
        }
        self.add_workload(&mut message, now);
        message
    }

    fn add_acks(&mut self, message: &mut Message, has_short_ids: bool) {
        let max = if has_short_ids { MAX_SHORT_IDS_PER_MESSAGE } else { MAX_IDS_PER_MESSAGE };
        self.pending_acks
            .take_unsent_runs(max)
            .into_iter()
            .for_each(|run| id_runs::push(&mut message.ids, run));
        message.acks = id_runs::count(&message.ids) as u64;
        if !has_short_ids {
            message.ids = id_runs::expanded(std::mem::take(&mut message.ids));
        }
    }

    fn add_lease_credit(&mut self, message: &mut Message, terms: SessionTerms, now: Instant) {
        let Some((bytes, records)) =
            self.call.as_ref().map(|call| (self.byte_space(call), self.record_space(call)))
        else {
            return;
        };
        let Some(call) = &mut self.call else { return };
        let is_first = std::mem::take(&mut call.is_resuming);
        if is_first {
            message.ids.extend([LeaseDirective::Listen.entry(), LeaseDirective::RedeliverOnLeaseEnd.entry()]);
        }
        if terms.is_shared {
            let records = call.records.raise(records).or(is_first.then_some(0));
            message.ids.extend(records.map(|total| LeaseDirective::RecordCredit(total).entry()));
        }
        let size = call.transit.message_size();
        if terms.sets_message_size && std::mem::replace(&mut call.message_size, size) != size {
            message.ids.push(LeaseDirective::MessageSize(size).entry());
        }
        let raised = call.bytes.raise(bytes);
        if let Some(allowed) = raised {
            call.transit.granted(call.bytes.received(), allowed, now);
        }
        let bytes = raised.or(is_first.then_some(0));
        message.ids.extend(bytes.map(|total| LeaseDirective::ByteCredit(total).entry()));
    }
}
