//! Restores the state from the store, and selects what has to be stored.

use super::State;
use super::key_tracking::begin_tracking;
use crate::subscription::ConsumerId;
use crate::subscription::key_order::{KeyOrder, KeyRule};
use crate::subscription::leases::StoredLeases;
use crate::subscription::part::{AckedAhead, Part};
use crate::subscription::record_state::{RecordState, Stage};
use crate::subscription::schedule::{ListUpdate, RestoredList, Schedule};
use crate::subscription::shard::Shard;
use crate::subscription::snapshot::{OpenRecords, Snapshot};
use crate::subscription::wall_clock::WallClock;
use hstream_store::{Lsn, ShardId};

/// A snapshot with more entries than this is not left in the store when it is obsolete.
const MAX_OBSOLETE_PARTS: usize = 100;

/// The position at which a shard resumes.
#[derive(Debug, Clone, Default)]
pub(in crate::subscription) struct Start {
    pub(in crate::subscription) shard: ShardId,
    /// Everything up to this LSN is acknowledged or skipped.
    pub(in crate::subscription) done: Lsn,
    /// The durable checkpoint, if there is one.
    pub(in crate::subscription) checkpoint: Option<Lsn>,
    /// Acknowledged records after the checkpoint.
    pub(in crate::subscription) acked: AckedAhead,
    pub(in crate::subscription) snapshot: Option<Snapshot>,
    /// The scheduled records of the snapshot.
    pub(in crate::subscription) scheduled: RestoredList,
}

/// The stored progress of a subscription, and the time at which it was read.
#[derive(Debug, Clone)]
pub(in crate::subscription) struct Restored {
    pub(in crate::subscription) starts: Vec<Start>,
    pub(in crate::subscription) leases: StoredLeases,
    pub(in crate::subscription) incarnation: u64,
    pub(in crate::subscription) clock: WallClock,
}

/// A snapshot that has to be stored.
#[derive(Debug)]
pub(in crate::subscription) struct UnsavedWindow {
    pub(in crate::subscription) shard: ShardId,
    pub(in crate::subscription) snapshot: Snapshot,
    pub(in crate::subscription) schedule: ListUpdate,
    /// The version of the window, and its checkpoint.
    version: u64,
    committed: Lsn,
}

impl State {
    pub(super) fn restore_shard(&mut self, start: Start) {
        let Start { shard: id, done, checkpoint, acked, snapshot, mut scheduled } = start;
        let mut shard = Shard::new(done, checkpoint);
        shard.has_former_holders = self.queue.strict_order || self.leases.follows_crash();
        shard.saved_list = scheduled.list;
        // A shard that is not shared reads its keys when it has an owner, and only if it needs them.
        let tracks_keys = self.queue.shared && self.queue.strict_order;
        if let Some(Snapshot { end, open, schedule }) = snapshot.and_then(|snapshot| snapshot.after(done)) {
            shard.saved_parts = open.len();
            for OpenRecords { lsn, indexes, attempts, due_ms, rejected, joined } in open {
                let due = self.clock.instant_at(due_ms);
                let stage = match (&rejected, due) {
                    (Some(_), _) => Stage::Rejected,
                    (None, Some(_)) => Stage::Delayed,
                    (None, None) if tracks_keys => Stage::Blocked,
                    (None, None) => Stage::Waiting,
                };
                if let Some(reason) = rejected {
                    self.rejections.push(
                        id,
                        lsn,
                        indexes.clone(),
                        (!reason.is_empty()).then(|| reason.into()),
                    );
                }
                shard.has_former_holders |= stage == Stage::Waiting;
                shard.window.pass(lsn - 1);
                if let Some(place) = joined {
                    shard.window.set_place(Part { lsn, first: indexes.start }, place);
                    shard.reordered_up_to =
                        if self.queue.has_key_order() { end.last_batch_before() } else { 0 };
                }
                shard.window.insert(
                    lsn,
                    indexes,
                    RecordState::new(stage, attempts, due).with_schedule(joined.is_some()),
                );
            }
            scheduled.records.retain(|one| one.rank.record.lsn > done);
            let released = schedule.map(|head| head.released).or(shard.window.last_joined());
            shard.window.schedule = Schedule::restore(&scheduled.records, released.unwrap_or_default());
            shard.resume_at(end);
            shard.window.note_history(end.last_batch_before());
            (shard.saved_version, shard.saved_committed) = (shard.window.version(), shard.window.committed());
        }
        if tracks_keys {
            begin_tracking(&mut shard, KeyOrder::new(KeyRule::Single, true));
        }
        let first_new = shard.first_new();
        acked.into_iter().for_each(|(lsn, records)| self.early.restore(id, lsn, records));
        self.early.forget(id, first_new.lsn, first_new.first);
        self.shards.insert(id, shard);
        self.update_due(id, self.due_clock.instant);
        self.note(id);
    }

    /// Checkpoints that are ahead of the durable ones.
    pub(in crate::subscription) fn unsaved(&self) -> Vec<(ShardId, Lsn)> {
        self.shards.iter().filter_map(|(id, shard)| Some((*id, shard.unsaved()?))).collect()
    }

    /// Records that a checkpoint is durable, and confirms it to the consumers that asked.
    pub(in crate::subscription) fn saved(&mut self, id: ShardId, lsn: Lsn) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        shard.persisted = shard.persisted.max(Some(lsn));
        for consumer in self.consumers.values().filter(|consumer| consumer.settings.confirm) {
            consumer.outbox.confirm(id, lsn);
        }
    }

    /// The durable checkpoint of every shard, 0 where there is none.
    pub(in crate::subscription) fn checkpoints(&self) -> Vec<(ShardId, Lsn)> {
        self.shards.iter().map(|(id, shard)| (*id, shard.persisted.unwrap_or(0))).collect()
    }

    /// Returns the shards whose checkpoint and stored snapshot lack something. Once delivery has ended, that includes
    /// the records that consumers hold.
    fn unsaved_shards(&self) -> impl Iterator<Item = (ShardId, &Shard)> {
        let is_unsaved = |shard: &Shard| {
            let has_content =
                shard.window.has_history() || (self.ended.is_some() && shard.window.parts() > 0);
            // A large snapshot is replaced even if the checkpoint has passed it, to free its space.
            (has_content || shard.saved_parts > MAX_OBSOLETE_PARTS || !shard.saved_list.is_empty())
                && shard.window.version() != shard.saved_version
        };
        self.shards.iter().filter(move |(_, shard)| is_unsaved(shard)).map(|(id, shard)| (*id, shard))
    }

    /// Returns the size of the snapshots that have to be stored, or `None` if there is none.
    pub(in crate::subscription) fn unsaved_parts(&self) -> Option<u32> {
        let parts =
            self.unsaved_shards().map(|(_, shard)| shard.window.parts()).reduce(usize::saturating_add);
        parts.map(|parts| u32::try_from(parts).unwrap_or(u32::MAX))
    }

    /// Takes the snapshots that have to be stored.
    pub(in crate::subscription) fn unsaved_windows(&self) -> Vec<UnsavedWindow> {
        let reasons = self.rejections.reasons();
        let snapshot_of = |(id, shard): (ShardId, &Shard)| {
            let (head, schedule) = shard.saved_list.update(&shard.window.schedule, shard.first_new());
            let mut snapshot = Snapshot { end: shard.first_new(), open: Vec::new(), schedule: head };
            for (lsn, indexes, state) in shard.window.parts_from(Part::default()) {
                let delayed_until = state.deadline.filter(|_| state.stage == Stage::Delayed);
                // Rounded up, so that no delay ends early.
                let due_ms = delayed_until.map_or(0, |at| self.clock.ms_at(at) + 1);
                let joined = shard.window.place_of(Part { lsn, first: indexes.start });
                let open = |indexes, rejected| OpenRecords {
                    lsn,
                    indexes,
                    attempts: state.attempts,
                    due_ms,
                    rejected,
                    joined,
                };
                if state.stage != Stage::Rejected {
                    snapshot.push(open(indexes, None));
                    continue;
                }
                // One part can have several rejections, each with its own reason.
                let key = |first| (id, Part { lsn, first });
                let later =
                    reasons.range(key(indexes.start + 1)..key(indexes.end)).map(|((_, at), _)| at.first);
                let mut start = indexes.start;
                for end in later.chain([indexes.end]) {
                    let reason = reasons.range(..=key(start)).next_back().map_or("", |(_, reason)| reason);
                    snapshot.push(open(start..end, Some(reason.to_owned())));
                    start = end;
                }
            }
            UnsavedWindow {
                shard: id,
                snapshot,
                schedule,
                version: shard.window.version(),
                committed: shard.window.committed(),
            }
        };
        self.unsaved_shards().map(snapshot_of).collect()
    }

    /// Records that a snapshot is durable.
    pub(in crate::subscription) fn saved_window(&mut self, window: &UnsavedWindow) {
        if let Some(shard) = self.shards.get_mut(&window.shard) {
            (shard.saved_version, shard.saved_parts) = (window.version, window.snapshot.open.len());
            (shard.saved_committed, shard.saved_list) = (window.committed, window.schedule.list.clone());
            self.must_save |= window.committed < shard.reordered_up_to && shard.unsaved().is_some();
        }
    }

    /// Returns whether a consumer may be waiting for its lease to be stored.
    pub(in crate::subscription) fn awaits_saved_leases(&self) -> bool {
        self.consumers.keys().any(|id| self.awaits_saved_lease(*id))
    }

    /// Returns whether a consumer gets no records, because the next owner would not wait for it.
    ///
    /// Only strict order waits for a store that fails. Otherwise a full or broken disk could not be drained.
    pub(super) fn awaits_saved_lease(&self, id: ConsumerId) -> bool {
        let Some(lease) = self.leases.get(id).filter(|lease| !lease.is_stored) else { return false };
        self.queue.strict_order || (lease.keeps_key_order && !self.leases.is_unwritable)
    }

    pub(in crate::subscription) fn note_failed_save(&mut self) {
        self.leases.is_unwritable = true;
    }

    /// Returns the leases if they have to be stored. Store them after the snapshots.
    pub(in crate::subscription) fn unsaved_leases(&mut self) -> Option<StoredLeases> {
        let keeps_calls = !self.rules.redeliver_on_disconnect;
        self.leases.unsaved(
            self.queue.strict_order,
            keeps_calls,
            self.ended.as_ref().map(|_| self.incarnation),
        )
    }

    /// Records that the leases are durable.
    pub(in crate::subscription) fn saved_leases(&mut self, stored: StoredLeases) {
        self.leases.saved(stored);
    }
}
