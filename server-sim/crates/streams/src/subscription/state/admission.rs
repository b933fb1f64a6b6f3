//! Adds records to the ack window before they are sent, if their key or their history decides when they are due.
//!
//! This applies to all records of a subscription with strict order, and to those of a restored [`Retries`] snapshot.
//! Admitted records are delivered like redeliveries.

use super::{Job, State};
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::{Due, Part};
use crate::subscription::attempt::{Attempts, Stage};
use crate::subscription::key_order::KeyHash;
use crate::subscription::queue_settings::QueueSettings;
use crate::subscription::retries::Retries;
use crate::subscription::shard::{NewRecords, Shard};
use hstream_store::ShardId;
use hstreamdb_proto::directives::MAX_DELAY_MS;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of records that one step admits.
const MAX_ADMITTED: u64 = 4096;
/// Maximum number of records that a subscription keeps in key order, at about 200 bytes each.
const MAX_ORDERED: u64 = 100_000;
/// Maximum number of entries in the snapshot of one shard, at up to 100 bytes each.
const MAX_SNAPSHOT_ENTRIES: usize = 1000;
/// The number of entries that the snapshots of all shards share.
const MAX_SHARED_ENTRIES: usize = 10_000;
/// The number of entries that a snapshot may have, however many shards have one.
const MIN_SNAPSHOT_ENTRIES: usize = 16;

/// Converts between instants and milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub(in crate::subscription) struct WallClock {
    pub(in crate::subscription) instant: Instant,
    pub(in crate::subscription) ms: u64,
}

impl WallClock {
    fn ms_at(self, at: Instant) -> u64 {
        let elapsed = at.saturating_duration_since(self.instant).as_millis();
        self.ms.saturating_add(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }

    /// The limit guards against a previous owner whose clock was far ahead.
    fn instant_at(self, ms: u64) -> Instant {
        self.instant + Duration::from_millis(ms.saturating_sub(self.ms).min(MAX_DELAY_MS))
    }
}

impl State {
    /// Sets the queue settings and the stored snapshots of a new state.
    pub(in crate::subscription) fn resuming(
        mut self,
        queue: QueueSettings,
        snapshots: BTreeMap<ShardId, Retries>,
        clock: WallClock,
    ) -> Self {
        for (id, snapshot) in snapshots {
            if let Some(shard) = self.shards.get_mut(&id) {
                shard.restored = Some(snapshot);
            }
        }
        State { queue, clock, ..self }
    }

    /// Applies a new back-off. Running delays keep their deadlines.
    pub(in crate::subscription) fn set_backoff(&mut self, settings: QueueSettings) {
        self.queue = QueueSettings { strict_order: self.queue.strict_order, ..settings };
    }

    pub(in crate::subscription) fn has_strict_order(&self) -> bool {
        self.queue.strict_order
    }

    /// Skips the batches that a shard's snapshot shows as acknowledged, and drops the snapshot at its end.
    pub(super) fn skip_acknowledged(&mut self, id: ShardId) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        let Some(snapshot) = &shard.restored else { return };
        let (end, next_open) = (snapshot.end, snapshot.next_open(shard.first_new().lsn));
        let buffered = shard.ahead_bytes();
        if shard.skip_to(next_open) {
            self.ahead_bytes -= buffered - shard.ahead_bytes();
            self.early.forget(id, next_open, 0);
            self.must_save = true;
        }
        let Part { lsn, first } = shard.first_new();
        if (lsn, first) >= end {
            shard.restored = None;
        }
    }

    /// Plans the admission of a shard's next records.
    pub(super) fn begin_admission(&mut self, id: ShardId, next: NewRecords) -> Option<Job> {
        let mut room = self.shares.free().min(MAX_ADMITTED).min(u64::from(next.count()));
        // Each shard has an equal share, so that the records behind a failing one do not stop the other shards.
        let share = (self.rules.max_unacked.min(MAX_ORDERED) / self.shards.len().max(1) as u64).max(1);
        let shard = self.shards.get_mut(&id)?;
        if self.queue.strict_order {
            room = room.min(share.saturating_sub(shard.order.records()));
        }
        if room == 0 && next.count() > 0 {
            return None;
        }
        let end = next.indexes.start + u32::try_from(room).ok()?;
        let records = NewRecords { lsn: next.lsn, indexes: next.indexes.start..end };
        let stored = shard.begin_parts();
        self.ahead_bytes -= stored.as_ref().map_or(0, |batch| batch.bytes.len());
        if self.queue.strict_order {
            return Some(Job::Keys { shard: id, records, stored });
        }
        self.admit(id, &records, &[]);
        self.sent = true;
        None
    }

    /// Takes the result of a [`Job::Keys`] for a batch that cannot be unpacked. It is delivered whole, in no key order.
    pub(in crate::subscription) fn admit_whole(&mut self, id: ShardId) {
        if let Some(rest) = self.shards.get(&id).and_then(Shard::upcoming) {
            self.admit(id, &rest, &[]);
        }
    }

    /// Takes the result of a [`Job::Keys`]. Records without an entry in `keys` wait for no other record.
    pub(in crate::subscription) fn admit(&mut self, id: ShardId, records: &NewRecords, keys: &[KeyHash]) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        let (lsn, unacked, parts) = (records.lsn, shard.window.unacked(), shard.window.parts());
        let mut acked = self.early.among(id, lsn, &records.indexes).into_iter().flatten().peekable();
        // A restored record gets at least one more attempt, because its last one may have been cut short.
        let max_attempts = self.rules.max_deliveries.checked_sub(1).unwrap_or(u32::MAX);
        let mut groups: Vec<(Range<u32>, Attempts, Due)> = Vec::new();
        for (offset, index) in records.indexes.clone().enumerate() {
            let record = Part { lsn, first: index };
            let history = shard.restored.as_ref().map_or(Some((0, 0)), |snapshot| snapshot.history(record));
            let (None, Some((count, due_ms))) = (acked.next_if_eq(&index), history) else {
                self.must_save = true;
                continue;
            };
            let (stage, due) = if keys.get(offset).is_some_and(|key| !shard.order.push(record, *key)) {
                (Stage::Blocked, Due::Never)
            } else if count > 0 {
                shard.last_delayed = lsn;
                (Stage::Delayed, Due::At(self.clock.instant_at(due_ms)))
            } else {
                (Stage::Queued, Due::Now)
            };
            let attempts = Attempts::unsent(count.min(max_attempts), stage);
            match groups.last_mut() {
                // A blocked record is a part of its own, because it becomes due on its own.
                Some((group, same, at))
                    if (group.end, *same, *at) == (index, attempts, due) && due != Due::Never =>
                {
                    group.end += 1;
                }
                _ => groups.push((index..index + 1, attempts, due)),
            }
        }
        for (indexes, attempts, due) in groups {
            shard.window.admit(lsn, indexes, attempts, due);
        }
        shard.went_up_to(records.indexes.end);
        self.early.forget(id, lsn, records.indexes.end);
        self.shares.take(ConsumerId::NONE, shard.window.unacked() - unacked);
        self.in_flight += shard.window.parts() - parts;
        self.skip_acknowledged(id);
        self.note(id);
    }

    /// Returns whether a delayed record holds back a checkpoint.
    pub(in crate::subscription) fn has_retries(&self) -> bool {
        self.shards.values().any(Shard::has_retries)
    }

    /// Returns the snapshots that differ from the stored ones.
    pub(in crate::subscription) fn unsaved_retries(&self) -> Vec<(ShardId, Retries)> {
        // A snapshot that is still being restored has more information than the window.
        let shards =
            || self.shards.iter().filter(|(_, shard)| shard.has_retries() && shard.restored.is_none());
        let max =
            (MAX_SHARED_ENTRIES / shards().count().max(1)).clamp(MIN_SNAPSHOT_ENTRIES, MAX_SNAPSHOT_ENTRIES);
        let changed = shards().filter_map(|(id, shard)| {
            let snapshot = Retries::of(&shard.window, shard.first_new(), max, |at| self.clock.ms_at(at));
            (shard.saved_retries.as_ref() != Some(&snapshot)).then_some((*id, snapshot))
        });
        changed.collect()
    }

    /// Records that a snapshot is durable.
    pub(in crate::subscription) fn saved_retries(&mut self, id: ShardId, snapshot: Retries) {
        if let Some(shard) = self.shards.get_mut(&id) {
            shard.saved_retries = Some(snapshot);
        }
    }
}
