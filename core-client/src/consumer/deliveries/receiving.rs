//! Applies what the server sends: the terms of a session, batches and directives. Also handles the loss of a session.

use super::buffer::Lane;
use super::call_clock::Handler;
use super::key_order::KeyOrder;
use super::occupied::Occupied;
use super::pending_acks::{Delivery, runs_of};
use super::ranges::Ranges;
use super::redelivery::RedeliveryTracker;
use super::reports::Kind;
use super::started::Started;
use super::{Deliveries, DeliveryId, Identity, JobKey, Lease, Notice};
use crate::record::{DecodeWatch, ReceivedBatch, RecordId};
use hstreamdb_proto::api;
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::leases::{self, LeaseDirective};
use hstreamdb_proto::sessions::SessionKind;
use std::sync::Weak;
use std::time::Duration;
use tokio::time::Instant;

/// Offered records start within this time, unless the application is blocked.
const MAX_START_DELAY: Duration = Duration::from_millis(250);

/// Half of the longest time that a new owner waits for a consumer that keeps no order.
const MAX_RECONNECT_DELAY: Duration = Duration::from_millis(2500);

/// The result of a session's negotiation.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::consumer) struct SessionTerms {
    pub kind: SessionKind,
    pub has_dead_letter_stream: bool,
    /// Whether record ids are run-encoded in both directions.
    pub has_short_ids: bool,
    /// Whether the server honours the credit in batches.
    pub counts_batches: bool,
    /// Whether the server sends one record of a key at a time.
    pub has_strict_order: bool,
    /// Whether the server sends several records of a key, and the consumer [keeps their order](super::key_order).
    pub keeps_key_order: bool,
    /// Whether the subscription's order is `none`.
    pub is_unordered: bool,
    /// Whether the subscription has a back-off. Only a session with a lease tells.
    pub has_backoff: bool,
    /// Whether all consumers share every shard.
    pub is_shared: bool,
    /// Whether the subscription is a job queue, whose started records move when the lease expires.
    pub is_job_queue: bool,
    /// Whether the server has everything that the earlier sessions had reported.
    pub is_continued: bool,
    /// Whether the server has waited for this consumer since a crash.
    pub is_awaited: bool,
    /// Whether the consumer asks for merged batches and pieces. A server that lacks them ignores that.
    pub sets_message_size: bool,
}

impl SessionTerms {
    /// Whether the later records of a key wait for a failed one.
    pub fn orders_keys(self) -> bool {
        self.has_strict_order || self.keeps_key_order
    }
}

/// Identifies a stored batch, even if its id is assigned again. Later batches are greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::consumer) struct NewestBatch {
    pub publish_time_ms: i64,
    pub batch_id: u64,
    pub shard_id: u64,
}

impl NewestBatch {
    /// Returns `None` for a batch without records or without a time.
    pub fn of(batch: &ReceivedBatch) -> Option<NewestBatch> {
        let &RecordId { shard_id, batch_id, .. } = batch.ids().first()?;
        let publish_time_ms = batch.publish_time_ms();
        (publish_time_ms != 0).then_some(NewestBatch { publish_time_ms, batch_id, shard_id })
    }
}

/// The directives that come with a batch.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::consumer) struct Arrival {
    warning: Option<Directive>,
    is_crashing: bool,
    delivery_count: Option<u32>,
    /// Whether the server has stated the count. It does for scheduled records, which later ones have overtaken.
    is_counted: bool,
    follows_incident: bool,
}

impl Deliveries {
    /// Applies the server's response to a call. Returns whether work of earlier sessions has become void.
    pub fn opened(&mut self, terms: SessionTerms, now: Instant) -> bool {
        let Some(call) = &mut self.call else { return false };
        (call.terms, call.is_resuming) = (Some(terms), terms.kind.resumes());
        let until = self.lease.map_or(call.began, |earlier| earlier.until);
        self.signal_if_lapsed(now);
        (self.terms, self.lease) =
            (Some(terms), terms.kind.lease().map(|duration| Lease { duration, until }));
        self.wakes.all_takers = true;
        self.reports.retain(|kind| match kind {
            Kind::Postpone(_) => terms.kind.can_postpone(),
            Kind::Left => terms.keeps_key_order,
            // Each session begins with the whole list.
            Kind::Occupied | Kind::Vacated => false,
            Kind::Plain(Directive::Nack(_) | Directive::Reject) => terms.kind.reports_failures(),
            Kind::Plain(Directive::Extend) => terms.kind.extends_deadlines(),
            // Without a lease, the server redelivers at once, and a start from an earlier session would race with that.
            Kind::Plain(Directive::Started) => terms.kind.resumes(),
            Kind::Plain(_) => terms.kind.reports_starts(),
        });
        let can_catch_up = terms.is_awaited && !self.acks_follow_incident();
        let is_void = self.is_fenced() && !terms.is_continued && !can_catch_up && self.newest.is_some();
        let had_work =
            !self.started.is_empty() || self.pending_acks.unsent() + self.pending_acks.unconfirmed() > 0;
        if is_void {
            self.occupy_started();
            self.void_deliveries();
        }
        if terms.kind.drops_unstarted_with_session() {
            self.drop_unstarted(None);
        }
        if !terms.kind.numbers_reports() {
            self.reports.forget_sent();
        }
        self.claim_started(now);
        self.claim_occupied();
        self.resume_key_order();
        // The other consumers may have prefetched every record.
        self.waits.owes_ready |= terms.is_shared;
        is_void && had_work
    }

    /// Tells a new session's server which records the application still has.
    fn claim_started(&mut self, now: Instant) {
        let kind = self.kind();
        for (_, job) in self.started.all().filter(|(_, job)| kind.extends_deadlines() && !job.is_offered) {
            if !std::mem::replace(&mut job.is_reported, true) {
                self.reports.push(Kind::Plain(Directive::Started), job.open.runs(), None);
            } else if kind.resumes() || now < job.since + job.max_extension {
                self.reports.push(Kind::Plain(Directive::Extend), job.open.runs(), None);
            }
        }
        self.reports.is_due = true;
    }

    /// Handles the end of a session. With a lease, its unstarted records end with it.
    pub fn session_lost(&mut self, now: Instant) {
        let Some(call) = self.call.take() else { return };
        self.pending_acks.session_lost();
        let kind = call.terms.unwrap_or_default().kind;
        if kind.drops_unstarted_with_session() {
            self.drop_unstarted(None);
        } else if kind.reports_starts() {
            self.lost_at = Some(now);
        }
        self.reports.session_lost();
        self.wakes.all_takers = true;
    }

    /// Returns the longest delay before a reconnect, while the application has records. A new owner waits for one
    /// lease.
    pub fn max_reconnect_delay(&self) -> Option<Duration> {
        let has_records = !self.started.is_empty() || self.occupied.has_pulled();
        self.kind().lease().filter(|_| has_records).map(|lease| (lease / 2).min(MAX_RECONNECT_DELAY))
    }

    /// Returns when the session counts as lost because the lease has lapsed, given when data last arrived.
    pub fn lapses_at(&self, heard_at: Instant) -> Option<Instant> {
        self.call.as_ref()?.terms?.kind.lease()?;
        self.lease.map(|lease| lease.until.max(heard_at + lease.duration))
    }

    /// Records the subscription's identity. Returns true if it has changed, which makes all deliveries void.
    pub fn note_identity(&mut self, seen: Identity) -> bool {
        let has_changed = self.identity.note(seen);
        if has_changed {
            self.start_over();
        }
        has_changed
    }

    /// Forgets everything about a subscription that was recreated, moved by a seek, or restored to an earlier state.
    pub fn start_over(&mut self) {
        self.void_deliveries();
        self.occupied = Occupied::default();
        self.seen.clear();
        self.waits.taken.clear();
    }

    /// Ensures that no earlier delivery starts or has an outcome. Running handlers are signalled.
    fn void_deliveries(&mut self) {
        self.drop_unstarted(None);
        for job in self.started.handled.values_mut() {
            job.open.clear();
            job.handler.iter().for_each(|handler| handler.signal.lose());
        }
        self.key_order = KeyOrder::default();
        for (key, job) in self.started.remove_pulled(|_| true) {
            self.retire(key, &job);
        }
        self.pending_acks.clear();
        self.released.end_all_deliveries();
        self.reports.retain(|_| false);
        self.reports.forget_sent();
        (self.handed, self.newest) = (Some(RedeliveryTracker::default()), None);
    }

    /// Drops the buffered and offered records of a shard, or of all shards.
    fn drop_unstarted(&mut self, shard: Option<u64>) {
        self.buffer.remove(shard);
        self.drop_offers(shard, false);
    }

    /// Takes back offered records. Those whose start was announced are returned to the server, and with `returns_all`
    /// the others too.
    pub(super) fn drop_offers(&mut self, shard: Option<u64>, returns_all: bool) {
        let is_ordered =
            !self.is_closed && !self.is_paused && !self.terms.is_some_and(|terms| terms.is_shared);
        let is_selected = |job: &Started| match (shard, &job.open.shards()[..]) {
            (None, _) => true,
            // A merged batch that is about to start keeps its place in its other shards.
            (_, [_, _, ..]) if is_ordered && job.since.elapsed() < MAX_START_DELAY => false,
            (Some(shard), shards) => shards.contains(&shard),
        };
        let offered = self.started.all().filter(|(_, job)| job.is_offered && is_selected(job));
        for key in offered.map(|(key, _)| *key).collect::<Vec<JobKey>>() {
            self.read_keys(|_| true);
            let Some(job) = self.started.remove(key) else { continue };
            let is_other = |other: &u64| shard.is_some_and(|shard| shard != *other);
            if job.is_reported || returns_all || job.open.shards().iter().any(is_other) {
                self.report(Kind::Plain(Directive::Returned), job.open.runs(), None);
                self.return_buffered(job.open.shards().into_iter().filter(is_other));
            }
            self.fail_keys(job.open.ids());
            self.retire(key, &job);
            self.wakes.all_takers = true;
        }
    }

    /// Gives up the unstarted records of a shard. With a lease they are returned; otherwise the server has taken them.
    fn revoke(&mut self, shard: u64, now: Instant) {
        let must_return = self.kind().returns_revoked();
        // Credit for the free space would bring the records back to this consumer.
        self.call.iter_mut().for_each(|call| call.is_recalled = true);
        self.drop_offers(Some(shard), must_return);
        for (ids, since) in self.buffer.remove(Some(shard)) {
            let is_overdue = self.ack_timeout.is_some_and(|timeout| now >= since + timeout.mul_f64(0.9));
            self.overdue += if is_overdue || !must_return { ids.len() as u64 } else { 0 };
            if must_return {
                self.report(Kind::Plain(Directive::Returned), runs_of(&ids), None);
            }
        }
        // The server must not take running records for unstarted ones.
        self.report_starts();
        (self.reports.is_due, self.waits.owes_ready, self.wakes.all_takers) = (true, true, true);
    }

    /// Applies the directives of a message. Returns those that concern its batch.
    pub fn apply_directives(&mut self, entries: &[api::RecordId], now: Instant) -> Arrival {
        let mut arrival =
            Arrival { delivery_count: self.kind().counts_deliveries().then_some(1), ..Arrival::default() };
        for (directive, ids) in directives::parse(entries) {
            match directive {
                Directive::Suspect | Directive::LastAttempt => arrival.warning = Some(directive),
                Directive::Deliveries(count) => {
                    (arrival.delivery_count, arrival.is_counted) = (Some(count), true)
                }
                Directive::Receipt(number) => self.confirm(number, now),
                Directive::Revoked => ids.iter().for_each(|id| self.revoke(id.shard_id, now)),
                _ => {}
            }
        }
        for (directive, ids) in leases::parse(entries) {
            match (directive, &mut self.terms) {
                (LeaseDirective::LostWorkers(lost), _) => {
                    arrival.is_crashing = lost >= u64::from(leases::CRASHING_LOSSES)
                }
                (LeaseDirective::Applied(number), _) => self.buffer.applied = number,
                (LeaseDirective::AfterIncident, _) => arrival.follows_incident = true,
                (LeaseDirective::Recall, _) => self.recall(now),
                (LeaseDirective::Reclaimed, _) => {
                    self.workload.was_limited = true;
                    // These records have not waited for a stalled application.
                    let overdue = self.overdue;
                    ids.iter().for_each(|id| self.revoke(id.shard_id, now));
                    self.overdue = overdue;
                }
                (LeaseDirective::AckTimeout(ms), _) => {
                    self.set_ack_timeout(Duration::from_millis(ms.min(u64::from(u32::MAX) * 1000)))
                }
                (LeaseDirective::MaxDeliveries(limit), _) => self.max_deliveries = Some(limit),
                (LeaseDirective::BackoffBase(ms), Some(terms)) => {
                    (self.backoff.base, terms.has_backoff) = (Duration::from_millis(ms), ms > 0);
                }
                (LeaseDirective::BackoffMax(ms), _) => self.backoff.max = Duration::from_millis(ms),
                (LeaseDirective::RemovedUnread(records), _) => self.notice(Notice::RemovedUnread(records)),
                (LeaseDirective::StartsAfter(records), _) if self.calls == 1 => {
                    self.notices.before_start = Some(records)
                }
                (LeaseDirective::NoShard, _) => self.notice_once(Notice::NoShard),
                (LeaseDirective::Stuck, _) => self.notice_once(Notice::Stuck),
                (LeaseDirective::HasDeadLetterStream(has_dead_letter_stream), Some(terms)) => {
                    terms.has_dead_letter_stream = has_dead_letter_stream;
                }
                _ => {}
            }
        }
        arrival
    }

    /// Applies a receipt, which renews the lease from the time at which its message was sent.
    fn confirm(&mut self, number: u64, now: Instant) {
        self.wakes.all_takers |= self.reports.awaits_receipt() || self.has_lapsed(now);
        let Some(sent_at) = self.reports.confirm(number) else { return };
        self.signal_if_lapsed(now);
        if let Some(call) = &mut self.call {
            call.round_trip = now - sent_at;
            call.transit.renewed(call.round_trip);
        }
        if let Some(lease) = &mut self.lease {
            // The margin covers a faster clock of the server, and the time from this check to the handler.
            lease.until = lease.until.max(sent_at + lease.duration - lease.duration / 10);
        }
    }

    /// Counts a piece of the next batch, of which `rest` bytes follow.
    pub fn receive_piece(&mut self, bytes: u64, rest: u64, now: Instant) {
        let Some(call) = &mut self.call else { return };
        (call.piece_bytes, call.awaited_bytes) = (call.piece_bytes + bytes, rest);
        call.count_bytes(bytes, now);
        call.outlook.piece_arrived(now);
    }

    /// Adds the records of a batch to the buffer, except those that the consumer already has or has acknowledged.
    ///
    /// For a redelivery, returns the number of records that were already acknowledged.
    pub fn receive(
        &mut self,
        batch: ReceivedBatch,
        arrival: Arrival,
        watch: Weak<dyn DecodeWatch>,
        now: Instant,
    ) -> Option<u64> {
        let call = self.call.as_mut()?;
        let ids = batch.ids();
        let &RecordId { shard_id, batch_id, .. } = ids.first()?;
        call.batches.count(1);
        call.outlook.batch_arrived(now);
        call.count_bytes((batch.buffered_bytes() as u64).saturating_sub(call.piece_bytes), now);
        (call.piece_bytes, call.awaited_bytes) = (0, 0);
        call.records.count(ids.len() as u64);
        let is_behind = self.seen.note(ids);
        let is_behind_in_call = call.seen.note(ids);
        let terms = call.terms.unwrap_or_default();
        self.notice_arrival(ids[0], arrival.delivery_count, now);
        self.has_scheduled |= arrival.is_counted && arrival.delivery_count == Some(1);
        self.newest = self.newest.max(NewestBatch::of(&batch));
        if arrival.follows_incident {
            self.workload.was_limited = true;
            self.pending_acks.note_incident(shard_id, batch_id);
            self.pending_acks.forget(ids);
        }
        let acked = match self.pending_acks.delivered(ids) {
            Delivery::Fresh => 0,
            Delivery::Partly(records) | Delivery::Known(records) => records,
        };
        let keeps_buffer = !terms.kind.drops_unstarted_with_session();
        // With a strict order or other consumers on the shard, first deliveries are not in id order either. Nor is a
        // record repeated that was dropped unstarted.
        let is_repeated = is_behind && keeps_buffer && !(terms.has_strict_order && is_behind_in_call);
        let was_handed = !keeps_buffer
            && !terms.has_strict_order
            && !terms.is_shared
            && !self.workload.was_limited
            && self.waits.taken.covers(shard_id, batch_id, ids[0].batch_index);
        let again = ((is_repeated || was_handed) && !arrival.is_counted)
            || acked > 0
            || self.released.contains_any(ids)
            || arrival.delivery_count.is_some_and(|count| count > 1);
        let mut known = self.merge_with_started(ids, now);
        if is_behind && keeps_buffer {
            known.absorb(&mut self.buffer.renew(shard_id, batch_id, now));
        }
        let mut batch = batch
            .delivered(again, arrival.delivery_count, arrival.warning, watch)
            .at_risk(arrival.is_crashing, self.is_last_attempt(arrival.delivery_count));
        if acked > 0 || !known.is_empty() {
            batch = batch
                .select(|id| !known.contains(id.batch_index) && (acked == 0 || !self.pending_acks.has(id)));
        }
        if !self.is_closed || terms.kind.returns_revoked() {
            self.buffer_batch(batch, now);
        }
        self.waits.owes_ready |= terms.kind.returns_revoked() && (terms.is_shared || terms.has_strict_order);
        if self.waits.owes_ready && (terms.is_shared || self.waits.starved_since.is_some()) {
            self.tick_soon(now);
        }
        again.then_some(acked)
    }

    /// Buffers records. Those whose earlier delivery has ended while its handler still runs wait for that handler.
    fn buffer_batch(&mut self, mut batch: ReceivedBatch, now: Instant) {
        let Some(&RecordId { shard_id, batch_id, .. }) = batch.ids().first() else { return };
        batch = self.without_occupied(batch, now);
        for (key, job) in self.started.of_batch(shard_id, batch_id) {
            // A lane keeps the two deliveries apart by itself, until its call is overdue.
            if !job.handler.as_ref().is_some_and(|handler| handler.lane == Lane::None || handler.is_overdue())
            {
                continue;
            }
            let is_running = |id: &RecordId| job.open.spans(id);
            if batch.ids().iter().any(is_running) {
                self.buffer.hold(*key, batch.select(is_running), now);
                batch = batch.select(|id| !is_running(id));
            }
        }
        let batch = self.without_barred(batch, now);
        if !batch.is_empty() {
            self.buffer.push(batch, now);
            self.note_buffered();
            self.wakes.one_taker = true;
        }
    }

    /// Returns the indexes among `ids` that the application still has. Their running attempt continues as this one.
    fn merge_with_started(&mut self, ids: &[RecordId], now: Instant) -> Ranges {
        let mut known = Ranges::default();
        let mut merged = Vec::new();
        let Some(&RecordId { shard_id, batch_id, .. }) = ids.first() else { return known };
        let timeout = self.pulled_timeout();
        let resumes = self.kind().resumes();
        for (key, job) in self.started.of_batch(shard_id, batch_id) {
            if job.handler.as_ref().is_some_and(Handler::is_abandoned) {
                // The handler blocks its worker. Its attempt has failed, and its late outcome must not end the next
                // one.
                let failed: Vec<_> = ids.iter().filter(|id| job.open.contains(id)).copied().collect();
                self.released.release(&failed, DeliveryId::new(key.delivery, ids), true);
                continue;
            }
            // Pulled records return to the application after their ack timeout, but not merely after a restart.
            let continues = job.handler.is_some()
                || (resumes && job.call != self.calls && !job.has_expired(timeout, now));
            for id in ids {
                if continues && job.open.contains(id) {
                    known.insert(id.batch_index, id.batch_index);
                    // A queued call reports its start when it begins.
                    merged.extend(Some(*id).filter(|_| job.is_reported || !job.is_offered));
                    (job.extended_at, job.redelivered) = (now, job.redelivered + 1);
                }
            }
            if job.redelivered >= job.open.total() {
                (job.call, job.redelivered) = (self.calls, 0);
            }
        }
        if !merged.is_empty() {
            self.report(Kind::Plain(Directive::Started), runs_of(&merged), None);
            self.reports.is_due = true;
        }
        known
    }
}
