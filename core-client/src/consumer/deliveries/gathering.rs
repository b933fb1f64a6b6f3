//! Forms a batch within the application's limits from the buffered records, however they were appended.
//!
//! Records stay in the buffer until their batch is full or due, so the wait is no part of their attempt.

use super::Deliveries;
use super::buffer::{Candidate, Lane, Order};
use crate::record::{BatchLimits, BatchSpace, ReceivedBatch, Undecoded};
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::management::NO_DELIVERY_LIMIT;
use hstreamdb_proto::sessions::SessionKind;
use std::time::Duration;
use tokio::time::Instant;

/// The sizes of fewer records than this are too uncertain to raise the demand beyond it.
const MIN_SIZE_SAMPLE: usize = 8;

/// The next step towards a batch.
#[derive(Debug)]
pub(super) enum Gathered {
    /// The batch consists of this many records from each candidate.
    Parts(Vec<(Candidate, usize)>),
    Decode(Undecoded),
    /// More records may arrive until then.
    Wait(Instant),
}

/// Returns whether a batch may be merged with others. If not, its failure must affect no other record.
pub(super) fn is_mergeable(batch: &ReceivedBatch) -> bool {
    !batch.is_known_unreadable() && batch.warning() != Some(Directive::LastAttempt)
}

/// Returns the delivery count, or an estimate if the server has none.
fn attempt_of(batch: &ReceivedBatch) -> u32 {
    batch.delivery_count().unwrap_or(1 + u32::from(batch.is_redelivered()))
}

/// Returns the number of records to prefetch per call while their size is unknown.
pub(super) fn first_demand(stated: BatchLimits) -> usize {
    stated.resolve(usize::MAX).filter(|_| stated.bytes == 0).map_or(1, |limits| limits.records)
}

impl Deliveries {
    /// Records the limits of the caller that asks for records, which the credit then follows. A handler for single
    /// records has none.
    pub(super) fn state_limits(&mut self, own: Option<BatchLimits>) {
        let Some(stated) = own.map(|own| own.or(self.settings.batch_limits)) else {
            (self.waits.limits, self.waits.fill_wait) = (None, Duration::ZERO);
            (self.waits.batch_records, self.waits.call_records) = (1, 1);
            return;
        };
        let limits = stated.resolve(self.settings.prefetch_bytes);
        self.waits.call_records = limits.map_or(0, |limits| limits.records as u64);
        if std::mem::replace(&mut self.waits.limits, limits) != limits {
            self.waits.batch_records = first_demand(stated);
            self.wakes.session = true;
        }
        // The server takes a consumer for stalled whose records wait for the ack timeout.
        self.waits.fill_wait = self.ack_timeout.map_or(stated.wait, |timeout| stated.wait.min(timeout / 2));
    }

    /// Returns the number of buffered records that gives each handler its next batch. The extra half keeps a whole
    /// batch within the credit, which is raised in steps.
    pub(super) fn demanded_records(&self) -> u64 {
        let records = self.waits.batch_records as u64;
        records.saturating_mul(self.waits.handlers as u64).saturating_add(records / 2)
    }

    /// Whether a caller waits for the buffered records to become a full batch.
    pub(super) fn is_filling(&self) -> bool {
        !self.waits.fill_wait.is_zero()
            && self.waits.callers > 0
            && !self.is_paused
            && self.has_buffered_records()
    }

    /// Lets a caller wait for more records. It is not starved, because it has work.
    pub(super) fn fill_until(&mut self, due: Instant) {
        self.call.iter_mut().for_each(|call| call.is_recalled = false);
        self.waits.starved_since = None;
        if self.waits.order == Order::Shard && self.busy_handlers() > 0 {
            self.waits.reach = self.waits.handlers;
        }
        self.tick_by(due);
    }

    /// Ends a caller's wait for a full batch.
    pub(super) fn end_filling(&mut self, now: Instant) {
        if self.is_filling() {
            (self.waits.fill_ended_at, self.wakes.all_takers) = (Some(now), true);
        }
    }

    /// Chooses the records of the next batch.
    pub(super) fn gather(&mut self, limits: BatchLimits, order: Order, now: Instant) -> Gathered {
        let shards = self.buffer.free_shards();
        // A call occupies its shards, so the other idle handlers need their part of them.
        let calls = match order {
            Order::Shard => self.waits.handlers.saturating_sub(self.busy_handlers()).max(1),
            _ => 1,
        };
        let mut until = now + limits.wait;
        for shards in shards.chunks(shards.len().div_ceil(calls).max(1)) {
            match self.gather_from(shards, limits, now) {
                Some(Gathered::Wait(due)) => until = until.min(due),
                Some(step) => return step,
                None => {}
            }
        }
        Gathered::Wait(until)
    }

    /// Fills a batch from these shards, one after the other. Returns `None` if their oldest records must go alone.
    fn gather_from(&mut self, shards: &[u64], limits: BatchLimits, now: Instant) -> Option<Gathered> {
        let (_, oldest, since) =
            self.buffer.queued(*shards.first()?).next().filter(|(_, batch, _)| is_mergeable(batch))?;
        let mut space =
            BatchSpace::new(BatchLimits { records: self.max_merged(oldest, limits.records), ..limits });
        let due = since + limits.wait;
        let may_wait = now < due && self.waits.fill_ended_at < Some(since) && self.can_buffer_more();
        let (records, bytes) = self.buffer.queued_size(shards);
        if may_wait && records < space.records.min(self.waits.batch_records) && bytes < space.bytes {
            return Some(Gathered::Wait(due));
        }
        let mut parts = Vec::new();
        let mut undecoded = None::<Undecoded>;
        let is_shared = self.terms.is_some_and(|terms| terms.is_shared);
        for shard in shards {
            for (candidate, batch, _) in self.buffer.queued(*shard) {
                if space.is_full() || !is_mergeable(batch) {
                    break;
                }
                // A retry must not make other records fail. It may pass newer ones, but stays ahead of them in its
                // shard. If the keys have an order, the newer one may precede the retry in its key.
                let attempts = attempt_of(batch).cmp(&attempt_of(oldest));
                if (attempts.is_lt() && !self.keeps_key_order()) || (attempts.is_gt() && is_shared) {
                    continue;
                }
                if attempts.is_ne()
                    || batch.warning() != oldest.warning()
                    || batch.is_crashing() != oldest.is_crashing()
                {
                    break;
                }
                let Some(content) = batch.content_if_decoded() else {
                    match &mut undecoded {
                        Some(undecoded) => undecoded.further.push(batch.clone()),
                        None => undecoded = Some(Undecoded::new(batch.clone(), space.bytes)),
                    }
                    space.records = space.records.saturating_sub(batch.len() - candidate.position());
                    continue;
                };
                parts.push((candidate, space.fill(content, candidate.position())));
            }
        }
        if let Some(undecoded) = undecoded {
            return Some(Gathered::Decode(undecoded));
        }
        parts.retain(|(_, count)| *count > 0);
        let chosen: usize = parts.iter().map(|(_, count)| count).sum();
        // Credit for more records than fit into the bytes would only keep them from other consumers.
        let fitting = chosen.saturating_mul(limits.bytes) / (limits.bytes - space.bytes).max(1);
        let trusted =
            if chosen < MIN_SIZE_SAMPLE { self.waits.batch_records.max(MIN_SIZE_SAMPLE) } else { usize::MAX };
        self.waits.batch_records =
            fitting.saturating_add(1).min(trusted).min(self.waits.limits.unwrap_or(limits).records);
        if may_wait && !space.is_full() && chosen == records {
            return Some(Gathered::Wait(due));
        }
        Some(Gathered::Parts(parts))
    }

    /// Returns the maximum size of a batch that begins with `oldest`. Retries shrink, so that a bad record neither
    /// holds back the others nor takes them to the dead-letter stream.
    fn max_merged(&self, oldest: &ReceivedBatch, records: usize) -> usize {
        let attempt = attempt_of(oldest);
        let may_have_limit = self
            .terms
            .is_some_and(|terms| terms.has_dead_letter_stream || terms.kind == SessionKind::Reports);
        let seeks_record = self.retry_sizes.seeks_invalid || oldest.warning().is_some();
        let has_limit = |limit: u64| limit != 0 && limit != u64::from(NO_DELIVERY_LIMIT);
        match self.max_deliveries {
            _ if attempt <= 1 => records,
            // Without a delivery limit, there is time to repeat a failed batch once as it was.
            Some(limit) if attempt == 2 && !has_limit(limit) && !seeks_record => records,
            Some(last) if has_limit(last) && u64::from(attempt) >= last => 1,
            Some(_) => self.retry_sizes.limit(attempt, records),
            // This may be the last attempt, so the server's groups stay apart.
            None if may_have_limit => records.min(oldest.len()),
            None => records,
        }
    }

    /// Whether more records can arrive before any leave the buffer.
    fn can_buffer_more(&self) -> bool {
        !self.has_ended && self.buffer.records() < self.window && self.has_prefetch_space()
    }

    /// Takes gathered records as a new delivery, and occupies their shards. Returns `None` if all of them are
    /// acknowledged already.
    pub(super) fn take_parts(
        &mut self,
        parts: Vec<(Candidate, usize)>,
        order: Order,
        now: Instant,
    ) -> Option<(ReceivedBatch, Lane)> {
        let sources = parts
            .into_iter()
            .filter_map(|(candidate, count)| {
                let (batch, positions, _) = self.buffer.take(candidate, count, Order::None)?;
                Some(self.admit_records(batch, positions, now))
            })
            .collect();
        let batch = if self.has_scheduled {
            ReceivedBatch::merge_as_delivered(sources)
        } else {
            ReceivedBatch::merge(sources)
        }?;
        batch.set_delivery_number(self.released.deliver_merged(batch.ids()));
        let lane = match order {
            Order::Shard => self.buffer.occupy_shards(batch.last_ids().map(|id| id.shard_id)),
            _ => Lane::None,
        };
        Some((batch, lane))
    }
}
