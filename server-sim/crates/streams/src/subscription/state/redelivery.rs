//! Schedules the parts that are due: their back-off, redelivery or move to the dead-letter stream.

use super::{Job, MAX_IN_FLIGHT, NEVER_SENT, READ_RETRY_DELAY, State};
use crate::subscription::ack_window::{Delivery, Part};
use crate::subscription::attempt::Stage;
use crate::subscription::delivery::Outgoing;
use crate::subscription::unacked::count;
use hstream_store::ShardId;
use hstreamdb_proto::directives::Directive;
use std::ops::Range;
use tokio::time::Instant;

impl State {
    /// Returns the next job of a shard. Parts that are due precede new records.
    pub(super) fn job_of(&mut self, id: ShardId, now: Instant) -> Option<Job> {
        let shard = self.shards.get_mut(&id)?;
        if shard.retry_at.is_some_and(|at| at > now) {
            return None;
        }
        shard.retry_at = None;
        shard.yields_until.take_if(|until| *until <= now);
        while let Some(part) = self.shards.get_mut(&id)?.window.first_due(now) {
            // Without a consumer the part stays due, and the next one gets it immediately.
            let owner_id = self.assignment.owner(id)?;
            let owner = self.consumers.get(&owner_id)?;
            let shard = self.shards.get_mut(&id)?;
            let (holder, message) = shard.window.last_delivery(part)?;
            let attempts = shard.window.attempts(part)?;
            if attempts.stage == Stage::Prefetched {
                self.prefetch_expired(id, part, holder, now);
                continue;
            }
            // The part is still in this consumer's outbox, so a redelivery would only duplicate it.
            if holder == owner_id && message != NEVER_SENT && !owner.outbox.took(message) {
                shard.window.postpone(part, now + self.rules.ack_timeout);
                continue;
            }
            if self.rules.max_deliveries > 0 && attempts.count >= self.rules.max_deliveries {
                let open = shard.window.open(part)?;
                return Some(Job::DeadLetter { shard: id, part, open, deliveries: attempts.count });
            }
            let (has_room, reports) = (owner.outbox.room().is_some(), owner.settings.reports);
            if self.back_off(id, part, attempts) {
                continue;
            }
            // Redeliveries precede new batches, so a full outbox holds back both.
            let wants = self.shares.wants(owner_id);
            if !has_room || wants == 0 {
                return None;
            }
            let mut open = self.shards.get(&id)?.window.open(part)?;
            if attempts.stage == Stage::Queued {
                keep_first(&mut open, u32::try_from(wants).unwrap_or(u32::MAX));
            } else if reports && self.in_flight < MAX_IN_FLIGHT {
                let portion = attempts.portion(count(&open), self.rules.max_deliveries);
                keep_first(&mut open, portion);
            }
            return Some(Job::Redeliver { shard: id, part, open });
        }
        self.send_new(id, now)
    }

    /// Takes the result of a [`Job::Redeliver`].
    pub(in crate::subscription) fn again(
        &mut self,
        id: ShardId,
        part: Part,
        mut outgoing: Outgoing,
        now: Instant,
    ) {
        let owner = self.assignment.owner(id);
        let Some(shard) = self.shards.get_mut(&id) else { return };
        // The part was acknowledged meanwhile, or the shard has no owner.
        let (Some(owner), Some(attempts)) = (owner, shard.window.attempts(part)) else { return };
        // A report has started, delayed or rejected the part meanwhile.
        if shard.window.deadline(part).is_none_or(|deadline| deadline > now) {
            return;
        }
        let Some(consumer) = self.consumers.get(&owner) else { return };
        let (records, end, reports) = (outgoing.records(), outgoing.end(), consumer.settings.reports);
        if shard.window.open(part).is_none_or(|open| open.first().is_none_or(|open| open.start >= end)) {
            return;
        }
        // Split only now: a batch that cannot be unpacked arrives whole and must stay one part.
        let parts = shard.window.parts();
        shard.window.portion(part, end, u32::try_from(records).unwrap_or(u32::MAX));
        self.in_flight += shard.window.parts() - parts;
        if let Some(warning) = attempts.warning(self.rules.max_deliveries).filter(|_| reports) {
            outgoing.add(warning);
        }
        if consumer.settings.counts && attempts.count > 0 {
            outgoing.add(Directive::Deliveries(attempts.count.saturating_add(1)));
        }
        if let Some(message) = consumer.outbox.push(outgoing.message, outgoing.bytes) {
            if attempts.stage != Stage::Queued {
                self.stats.resent(records);
            }
            let delivery = Delivery { consumer: owner, message, reports };
            let moved = shard.window.redeliver(part, delivery, now + self.rules.ack_timeout);
            if let Some((from, records)) = moved {
                self.shares.hand_over(from, owner, u64::from(records));
            }
        } else {
            self.stats.not_resent(records);
        }
        self.note(id);
    }

    /// Acknowledges a part that was dead-lettered or can no longer be read. Returns its number of open records.
    pub(in crate::subscription) fn gone(&mut self, id: ShardId, part: Part) -> u32 {
        if let Some(shard) = self.shards.get_mut(&id)
            && let Some(indexes) = shard.window.indexes(part)
            && let Some((holder, records)) = shard.window.drop_part(part)
        {
            shard.unblock_after(part.lsn, indexes);
            self.shares.give_back(holder, u64::from(records));
            self.in_flight -= 1;
            self.note(id);
            return records;
        }
        0
    }

    /// Postpones a part that could not be reread. New records can overtake it meanwhile.
    pub(in crate::subscription) fn postpone_redelivery(&mut self, id: ShardId, part: Part, now: Instant) {
        if let Some(shard) = self.shards.get_mut(&id)
            && shard.window.deadline(part).is_some_and(|deadline| deadline <= now)
        {
            shard.window.postpone(part, now + READ_RETRY_DELAY);
            self.note(id);
        }
    }
}

/// Shortens ranges to their first `records` indexes.
fn keep_first(ranges: &mut Vec<Range<u32>>, mut records: u32) {
    ranges.retain_mut(|range| {
        let kept = records.min(range.end - range.start);
        range.end = range.start + kept;
        records -= kept;
        kept > 0
    });
}
