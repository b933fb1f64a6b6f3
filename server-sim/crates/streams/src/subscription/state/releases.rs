//! Moves scheduled records into the ack window, as if they had been appended at their due times.

use super::admission::MAX_ADMITTED;
use super::{Job, State, WallClock};
use crate::subscription::shard::NewRecords;
use hstream_store::ShardId;
use tokio::time::Instant;

/// At the memory limit, due records join a window until it has this fraction of the size of its schedule.
const WINDOW_FRACTION: usize = 16;
/// The cache keeps a scheduled record of a batch that was read if it is among this many next ones of its subscription.
const MAX_CACHED_SCHEDULED: usize = 32_768;

impl State {
    /// Follows the system's clock, which can step while records wait for days.
    pub(in crate::subscription) fn set_due_clock(&mut self, clock: WallClock) {
        self.due_clock = clock;
        if self.scheduled == 0 {
            self.has_reported_limit = false;
            return;
        }
        for id in self.unsettled_shards() {
            self.update_due(id, clock.instant);
            self.note(id);
        }
        if !self.memory.has_room() && !std::mem::replace(&mut self.has_reported_limit, true) {
            tracing::warn!(
                subscription = self.rules.subscription,
                scheduled_records = self.scheduled,
                "the subscription has reached its memory limit, and reads further records only as earlier ones are acknowledged"
            );
        }
    }

    /// Finds the scheduled records of a shard that have become due. Call [`State::note`] afterwards.
    pub(super) fn update_due(&mut self, id: ShardId, now: Instant) {
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.window.schedule.set_time(self.due_clock.ms_at(now));
        }
    }

    /// Releases the records that were due before the shard's next batch was appended, under the rules for new records.
    pub(super) fn release_due(&mut self, id: ShardId) -> Option<Job> {
        let shard =
            self.shards.get(&id).filter(|shard| shard.has_due_records() && shard.unkeyed.is_none())?;
        let schedule = &shard.window.schedule;
        // At the memory limit, the next batch waits until these records have freed their memory.
        let is_window_small = shard.window.bytes() - schedule.bytes() <= schedule.bytes() / WINDOW_FRACTION;
        let time_ms = if self.memory.has_room() {
            shard.next_append_ms()
        } else {
            is_window_small.then_some(u64::MAX)?
        };
        let (to, room) = self.receiver_of_new(id).filter(|_| schedule.has_due_before(time_ms))?;
        let uses_keys = self.reads_keys(id);
        let count = match uses_keys {
            true => self.may_admit(id, to).then_some(MAX_ADMITTED.into())?,
            false => room.records.min(MAX_ADMITTED.into()),
        };
        let cached = MAX_CACHED_SCHEDULED / self.shards.len();
        let shard = self.shards.get_mut(&id)?;
        shard.window.schedule.look_ahead(cached);
        let before = shard.first_new();
        for _ in 0..count {
            match shard.window.schedule.release(time_ms) {
                Some((record, false)) => shard.window.join(record, before),
                Some((_, true)) => self.must_save = true,
                None => break,
            }
        }
        shard.window.note_history(before.last_batch_before());
        if self.queue.has_key_order() {
            shard.reordered_up_to = before.last_batch_before();
        }
        self.adopt_claims(id, &NewRecords { lsn: before.lsn, indexes: 0..before.first });
        Some(Job::Yield)
    }
}
