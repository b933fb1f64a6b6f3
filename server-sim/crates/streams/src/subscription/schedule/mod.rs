//! The scheduled records of one shard that were read and have not joined the ack window.
//!
//! They leave in the order of their [`Rank`], so one rank tells which of them have left. See
//! `docs/decisions/0081-scheduled-delivery.md`.
//!
//! | module | purpose |
//! | --- | --- |
//! | `list` | the stored form |
//! | `tally` | their numbers, for the lag and the status |
//! | `unread` | the same numbers for the batches that a subscription has not read |

mod list;
mod tally;
mod unread;

pub(super) use list::{ListHead, ListUpdate, RestoredList, StoredList};
pub(super) use tally::DueTally;
pub(super) use unread::{UndueBatches, UnreadTimes};

use super::key_order::KeyHash;
use super::part::{Part, WHOLE_BATCH};
use hstream_store::Lsn;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The approximate memory use of a record, including its stored form.
const RECORD_BYTES: usize = 160;
/// If the clock is this far behind the last released record, new records do not wait for that record's time.
const MAX_CLOCK_STEP_MS: u64 = 500;
/// The horizon moves this many times while the records before it are released.
const HORIZON_UPDATES: usize = 8;

/// The place of a record among the scheduled records of its shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Rank {
    /// The record is due when this millisecond has ended, because append times are rounded down.
    pub(super) due_ms: u64,
    pub(super) record: Part,
}

impl Rank {
    fn first_at(due_ms: u64) -> Rank {
        Rank { due_ms, record: Part::default() }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ScheduledRecord {
    pub(super) rank: Rank,
    pub(super) key: KeyHash,
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The due time and the key of each record.
    records: BTreeMap<Part, (u64, KeyHash)>,
    ranks: BTreeSet<Rank>,
    /// Due records that a consumer of the previous owner has acknowledged.
    acked: BTreeSet<Part>,
    /// The last released record. All records of the schedule follow it.
    released: Rank,
    /// How often `released` has moved back.
    rewinds: u64,
    now_ms: u64,
    /// The number of records that are due at `now_ms`.
    due: usize,
    /// The first record that is not due soon, and the number of records that were added or removed since it was chosen.
    horizon: Option<Rank>,
    horizon_age: usize,
}

impl Schedule {
    pub(super) fn restore(records: &[ScheduledRecord], released: Rank) -> Self {
        Schedule {
            records: records.iter().map(|one| (one.rank.record, (one.rank.due_ms, one.key))).collect(),
            ranks: records.iter().map(|one| one.rank).collect(),
            released,
            horizon_age: records.len(),
            ..Schedule::default()
        }
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the approximate memory use.
    pub(super) fn bytes(&self) -> usize {
        self.len() * RECORD_BYTES
    }

    pub(super) fn contains(&self, record: Part) -> bool {
        self.records.contains_key(&record)
    }

    pub(super) fn is_open(&self, record: Part) -> bool {
        self.contains(record) && !self.acked.contains(&record)
    }

    /// Returns the records from `first` on, in record order.
    pub(super) fn records_from(&self, first: Part) -> impl Iterator<Item = ScheduledRecord> {
        let records = self.records.range(first..);
        records.map(|(&record, &(due_ms, key))| ScheduledRecord { rank: Rank { due_ms, record }, key })
    }

    fn among(&self, lsn: Lsn, indexes: Range<u32>) -> impl Iterator<Item = Rank> {
        let ranks = self.records_from(Part { lsn, first: indexes.start }).map(|one| one.rank);
        ranks.take_while(move |rank| rank.record < Part { lsn, first: indexes.end })
    }

    /// Returns the record that was appended first.
    pub(super) fn oldest(&self) -> Option<Rank> {
        self.records.first_key_value().map(|(&record, &(due_ms, _))| Rank { due_ms, record })
    }

    /// Returns the record that is due last.
    pub(super) fn latest(&self) -> Option<Rank> {
        self.ranks.last().copied()
    }

    pub(super) fn last_batch(&self) -> Option<Lsn> {
        self.records.last_key_value().map(|(record, _)| record.lsn)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Sets the time, which may step back.
    pub(super) fn set_time(&mut self, now_ms: u64) {
        let before = std::mem::replace(&mut self.now_ms, now_ms);
        let passed =
            self.ranks.range(Rank::first_at(before.min(now_ms))..Rank::first_at(before.max(now_ms))).count();
        self.due = if now_ms > before { self.due + passed } else { self.due - passed };
        if self.released.due_ms > now_ms.saturating_add(MAX_CLOCK_STEP_MS) {
            (self.released, self.rewinds) = (Rank::default(), self.rewinds + 1);
        }
    }

    /// Returns whether a record is due, and was already due at `time_ms`.
    pub(super) fn has_due_before(&self, time_ms: u64) -> bool {
        self.due > 0 && self.ranks.first().is_some_and(|first| first.due_ms < time_ms)
    }

    /// Returns the time of the first record that is not due.
    pub(super) fn next_due_ms(&self) -> Option<u64> {
        self.ranks.range(Rank::first_at(self.now_ms)..).next().map(|rank| rank.due_ms)
    }

    pub(super) fn tally(&self) -> DueTally {
        DueTally {
            due: self.due.saturating_sub(self.acked.len()) as u64,
            due_since_ms: self.ranks.first().filter(|_| self.due > 0).map(|first| first.due_ms),
            undue: (self.len() - self.due) as u64,
            next_due_ms: self.next_due_ms(),
        }
    }

    /// Makes about the next `count` records count as due soon.
    pub(super) fn look_ahead(&mut self, count: usize) {
        if self.horizon_age >= count / HORIZON_UPDATES {
            (self.horizon, self.horizon_age) = (self.ranks.iter().nth(count).copied(), 0);
        }
    }

    /// Returns the indexes of a batch's records that are due soon.
    pub(super) fn soon_due(&self, lsn: Lsn) -> impl Iterator<Item = u32> {
        let is_soon = |rank: &Rank| self.horizon.is_none_or(|horizon| *rank < horizon);
        self.among(lsn, WHOLE_BATCH).filter(is_soon).map(|rank| rank.record.first)
    }

    /// Adds a record, which must follow all earlier ones in the shard.
    pub(super) fn insert(&mut self, record: Part, due_ms: u64, key: KeyHash) {
        let due_ms = due_ms.max(self.released.due_ms);
        self.records.insert(record, (due_ms, key));
        self.ranks.insert(Rank { due_ms, record });
        self.horizon_age += 1;
        self.due += usize::from(due_ms < self.now_ms);
    }

    /// Marks the due records among `indexes` as acknowledged.
    pub(super) fn ack(&mut self, lsn: Lsn, indexes: Range<u32>) {
        if self.due > 0 {
            let due = self.among(lsn, indexes).filter(|rank| rank.due_ms < self.now_ms);
            let due: Vec<Part> = due.map(|rank| rank.record).collect();
            self.acked.extend(due);
        }
    }

    /// Removes the first record if it was due at `time_ms`. Returns it, and whether it is acknowledged.
    pub(super) fn release(&mut self, time_ms: u64) -> Option<(ScheduledRecord, bool)> {
        self.released = *self.ranks.first().filter(|_| self.has_due_before(time_ms))?;
        self.remove(self.released)
    }

    /// Removes the records before the batch `first`. Returns the number of those that were not acknowledged.
    pub(super) fn trim(&mut self, first: Lsn) -> u64 {
        let remove = || self.remove(self.oldest().filter(|oldest| oldest.record.lsn < first)?);
        std::iter::from_fn(remove).filter(|(_, is_acked)| !is_acked).count() as u64
    }

    /// Removes a cancelled record, and returns whether it was there. The stored list keeps it.
    pub(super) fn discard(&mut self, record: Part) -> bool {
        let rank = self.records.get(&record).map(|&(due_ms, _)| Rank { due_ms, record });
        rank.and_then(|rank| self.remove(rank)).is_some()
    }

    fn remove(&mut self, rank: Rank) -> Option<(ScheduledRecord, bool)> {
        self.ranks.remove(&rank);
        self.horizon_age += 1;
        self.due -= usize::from(rank.due_ms < self.now_ms);
        let (_, key) = self.records.remove(&rank.record)?;
        Some((ScheduledRecord { rank, key }, self.acked.remove(&rank.record)))
    }
}
