//! Keeps the place of scheduled records after they have joined the window. Their ids do not tell it.

use super::{AckWindow, Queue, Slot};
use crate::subscription::key_order::KeyHash;
use crate::subscription::part::Part;
use crate::subscription::record_state::{RecordState, Stage};
use crate::subscription::schedule::{DueTally, Rank, ScheduledRecord};
use hstream_store::Lsn;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The approximate memory use of a record, besides its part.
const RECORD_BYTES: usize = 150;

/// The place of a scheduled record in the order of its shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::subscription) struct Joined {
    pub(in crate::subscription) due_ms: u64,
    /// It precedes the unscheduled records from this one on.
    pub(in crate::subscription) before: Part,
    pub(in crate::subscription) key: KeyHash,
}

#[derive(Debug, Default)]
pub(super) struct JoinedRecords {
    places: BTreeMap<Part, Joined>,
    ranks: BTreeSet<Rank>,
    /// The records of [`Queue::Joined`].
    waiting: BTreeSet<Rank>,
    /// The last record that has returned to the queue of its key, while those are rebuilt.
    pub(super) last_keyed: Rank,
}

impl JoinedRecords {
    pub(super) fn bytes(&self) -> usize {
        self.places.len() * RECORD_BYTES
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = &Part> {
        self.waiting.iter().map(|rank| &rank.record)
    }

    pub(super) fn set_waiting(&mut self, record: Part, waits: bool) {
        let Some(&Joined { due_ms, .. }) = self.places.get(&record) else { return };
        match waits {
            true => self.waiting.insert(Rank { due_ms, record }),
            false => self.waiting.remove(&Rank { due_ms, record }),
        };
    }

    pub(super) fn remove(&mut self, record: Part) {
        if let Some(Joined { due_ms, .. }) = self.places.remove(&record) {
            self.ranks.remove(&Rank { due_ms, record });
        }
    }

    /// Returns the place of a record, if it precedes the unscheduled record `other`, or if `other` is absent.
    fn ahead_of(&self, record: Part, other: Option<Part>) -> Option<Joined> {
        self.places.get(&record).copied().filter(|place| other.is_none_or(|other| place.before <= other))
    }
}

impl AckWindow {
    pub(in crate::subscription) fn place_of(&self, record: Part) -> Option<Joined> {
        self.joined.places.get(&record).copied()
    }

    pub(in crate::subscription) fn last_joined(&self) -> Option<Rank> {
        self.joined.ranks.last().copied()
    }

    /// Notes the place of a record that is about to be added.
    pub(in crate::subscription) fn set_place(&mut self, record: Part, place: Joined) {
        self.joined.places.insert(record, place);
        self.joined.ranks.insert(Rank { due_ms: place.due_ms, record });
    }

    /// Adds a record from the schedule, ahead of the new record `before`.
    pub(in crate::subscription) fn join(&mut self, scheduled: ScheduledRecord, before: Part) {
        let ScheduledRecord { rank: Rank { due_ms, record }, key } = scheduled;
        // An interrupted write of a snapshot can leave a record in both.
        if self.slots.contains_key(&record) {
            return;
        }
        self.set_place(record, Joined { due_ms, before, key });
        let stage = if self.enqueue(record, key) { Stage::Waiting } else { Stage::Blocked };
        let state = RecordState::new(stage, 0, None).with_schedule(true);
        let end = record.first + 1;
        self.count(record.lsn, state, 1, true);
        self.put(record, Slot { end, before: record.lsn.saturating_sub(1), state });
    }

    /// Returns the records of [`Queue::Joined`] that precede all of [`Queue::Others`].
    pub(super) fn joined_in_turn(&self) -> impl Iterator<Item = &Part> {
        self.joined
            .waiting()
            .take_while(|record| self.joined.ahead_of(**record, self.waiting.first().copied()).is_some())
    }

    /// Returns the first waiting record that is no retry, and its queue.
    pub(in crate::subscription) fn first_waiting(&self) -> Option<(Queue, Part)> {
        let joined = self.joined_in_turn().next().map(|first| (Queue::Joined, *first));
        joined.or_else(|| Some((Queue::Others, *self.waiting.first()?)))
    }

    /// Returns the batch of each part from the batch `first` on, except for scheduled records.
    pub(in crate::subscription) fn unscheduled_batches(&self, first: Lsn) -> impl Iterator<Item = Lsn> {
        self.parts_from(Part::start_of(first)).filter(|(.., state)| !state.was_scheduled).map(|(lsn, ..)| lsn)
    }

    /// While the queues of the keys are built, adds the scheduled records that precede `next`, or all the rest.
    pub(in crate::subscription) fn enqueue_joined(&mut self, next: Option<Part>) {
        while let Some(&rank) =
            self.joined.ranks.range((Bound::Excluded(self.joined.last_keyed), Bound::Unbounded)).next()
            && let Some(Joined { key, .. }) = self.joined.ahead_of(rank.record, next)
        {
            self.joined.last_keyed = rank;
            self.enqueue_existing(rank.record, Some(key));
        }
    }

    /// Counts the schedule. Its age includes the records that have joined the window.
    pub(in crate::subscription) fn due_tally(&self) -> DueTally {
        self.schedule.tally() + DueTally::since(self.joined.ranks.first().map(|rank| rank.due_ms))
    }
}
