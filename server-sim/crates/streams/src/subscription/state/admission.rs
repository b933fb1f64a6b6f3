//! Adds records to the ack window before they are sent, if their key or their time decides when they are due.

use super::{Job, State};
use crate::subscription::ConsumerId;
use crate::subscription::key_order::{KeyHash, KeyRule};
use crate::subscription::part::{Part, WHOLE_BATCH};
use crate::subscription::record_state::{RecordState, Stage};
use crate::subscription::shard::NewRecords;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::workload::Activity;
use std::ops::Range;

/// Maximum number of records that one step admits.
pub(super) const MAX_ADMITTED: u32 = 4096;
/// The shards together hold back up to this many records, or `maxUnackedRecords`, even if no consumer is idle.
const MAX_ROUTINELY_BLOCKED: u64 = 100_000;
/// A shard stops searching for unblocked keys when it holds back this many records.
const MAX_BLOCKED: u64 = 1_250_000;
/// Maximum number of restored batches whose keys one step reads.
pub(super) const MAX_RESTORED_BATCHES: u64 = 100;

impl State {
    /// Returns whether a shard may read further records for a consumer, although it holds others back.
    pub(super) fn may_admit(&self, id: ShardId, to: ConsumerId) -> bool {
        let blocked = self.shards.get(&id).map_or(0, |shard| shard.window.records_in(Stage::Blocked));
        let share = self.rules.max_unacked.min(MAX_ROUTINELY_BLOCKED) / self.shards.len().max(1) as u64;
        let is_filling =
            self.consumers.get(&to).is_some_and(|consumer| consumer.workload.activity == Activity::Filling);
        let is_idle = is_filling || self.idle.contains(&to) || self.shares.holds_nothing(to);
        // Neither a stalled or paced key nor retries ever leave a consumer without records.
        let searches = is_idle || self.key_rule(to) != Some(KeyRule::Single) || self.retry_allowance(to) == 0;
        blocked < share.max(1) || (searches && blocked < MAX_BLOCKED && self.memory.has_room_to_search())
    }

    /// Plans the admission of a shard's next records.
    pub(super) fn begin_admission(&mut self, id: ShardId, next: NewRecords) -> Option<Job> {
        self.turns.begin_job()?;
        let end = next.indexes.start + next.count().min(MAX_ADMITTED);
        let stored = self.shards.get_mut(&id)?.begin_parts();
        self.ahead_bytes -= stored.as_ref().map_or(0, |batch| batch.bytes.len());
        Some(Job::Keys {
            shard: id,
            records: NewRecords { lsn: next.lsn, indexes: next.indexes.start..end },
            stored,
        })
    }

    /// Takes the result of a [`Job::Keys`] for a batch that cannot be unpacked. It is delivered whole, in no key order,
    /// when all of its records are due.
    pub(in crate::subscription) fn admit_whole(&mut self, id: ShardId, lsn: Lsn) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        if let Some(rest) = shard.upcoming().filter(|rest| rest.lsn == lsn) {
            let last_due_ms = shard.rest_due_ms.iter().copied().max().unwrap_or(0);
            shard.rest_due_ms.fill(last_due_ms);
            self.admit(id, &rest, &[]);
        }
    }

    /// Takes the result of a [`Job::Keys`]. Records without an entry in `keys` wait for no other record.
    pub(in crate::subscription) fn admit(&mut self, id: ShardId, records: &NewRecords, keys: &[KeyHash]) {
        let lsn = records.lsn;
        let Some(shard) = self.shards.get_mut(&id).filter(|shard| shard.continues(lsn)) else { return };
        let mut acked = self.early.among(id, lsn, &records.indexes).into_iter().flatten().peekable();
        // Consecutive records in the same stage enter the window together.
        let mut parts: Vec<(Range<u32>, Stage)> = Vec::new();
        for (offset, first) in records.indexes.clone().enumerate() {
            if acked.next_if_eq(&first).is_some() || shard.window.cancelled.contains(Part { lsn, first }) {
                shard.window.note_history(lsn);
                self.must_save = true;
                continue;
            }
            let record = Part { lsn, first };
            let key = keys.get(offset).copied();
            if let Some(due_ms @ 1..) = shard.rest_due_ms.get(first as usize).copied() {
                let unique_key = lsn.rotate_left(32) ^ u64::from(first);
                shard.window.schedule.insert(record, due_ms, key.unwrap_or(unique_key));
                shard.window.note_history(lsn);
                self.must_save = true;
                continue;
            }
            let is_released = key.is_none_or(|key| shard.window.enqueue(record, key));
            let stage = if is_released { Stage::Waiting } else { Stage::Blocked };
            match parts.last_mut() {
                Some((indexes, last)) if indexes.end == first && *last == stage => indexes.end += 1,
                _ => parts.push((record.indexes(), stage)),
            }
        }
        for (indexes, stage) in parts {
            shard.window.insert(lsn, indexes, RecordState::new(stage, 0, None));
        }
        shard.went_up_to(records.indexes.end);
        self.early.forget(id, lsn, records.indexes.end);
        self.adopt_claims(id, records);
        self.note(id);
    }

    /// Plans the reading of the next restored keys, if a shard has any left.
    pub(super) fn next_unkeyed(&mut self, id: ShardId) -> Option<Job> {
        let from = self.shards.get(&id)?.unkeyed?;
        let shard = self.shards.get_mut(&id)?;
        // The consumers of the previous owner have yet to say which of these records they have.
        if !self.queue.shared && shard.has_former_holders && self.leases.awaits_former() {
            return None;
        }
        let mut restored = shard.window.unscheduled_batches(from).peekable();
        let first = restored.peek().copied();
        let is_near = |lsn: &Lsn| first.is_some_and(|first| lsn - first < MAX_RESTORED_BATCHES);
        let mut batches: Vec<Lsn> = restored.take_while(is_near).collect();
        batches.dedup();
        shard.unkeyed = first;
        if first.is_none() {
            shard.window.enqueue_joined(None);
        }
        // Due records may have waited for the last keys.
        self.sent |= first.is_none();
        first.and_then(|_| self.turns.begin_job()).map(|()| Job::RestoreKeys { shard: id, batches })
    }

    /// Ends a [`Job::RestoreKeys`] whose first batch is no longer stored. Returns the number of settled records.
    pub(in crate::subscription) fn keys_gone(&mut self, id: ShardId, lsn: Lsn) -> u64 {
        let settled = self.gone(id, lsn, WHOLE_BATCH);
        // The records that a consumer holds remain, and their keys must not be asked for again.
        self.restore_keys(id, lsn, &[]);
        settled
    }

    /// Takes a result of a [`Job::RestoreKeys`]: the keys of all records of a batch, or none if it cannot be unpacked.
    pub(in crate::subscription) fn restore_keys(&mut self, id: ShardId, lsn: Lsn, keys: &[KeyHash]) {
        self.occupy_claimed_keys(id, lsn, keys);
        let Some(shard) = self.shards.get_mut(&id) else { return };
        let is_next = |from| shard.window.unscheduled_batches(from).next() == Some(lsn);
        if !shard.unkeyed.is_some_and(is_next) {
            return;
        }
        let parts = shard.window.among(lsn, WHOLE_BATCH).filter(|(_, state)| !state.was_scheduled);
        let records: Vec<u32> = parts.flat_map(|(indexes, _)| indexes).collect();
        for first in records {
            let record = Part { lsn, first };
            shard.window.enqueue_joined(Some(record));
            shard.window.enqueue_existing(record, keys.get(first as usize).copied());
        }
        shard.unkeyed = Some(lsn.saturating_add(1));
        self.note(id);
    }
}
