//! The rows and partitions of an operator, and their stored entries. The format must never change.
//!
//! | Key | State |
//! | --- | --- |
//! | `0` | The format version, whether partitions have times, the number of arrivals, and the operator's own data. |
//! | `1`, the index of a function, a page key | A page of a running aggregate. |
//! | `2`, a slot | A partition: its length-prefixed key, its time, its serial number, and the operator's own data. |
//! | `3`, a slot | A [row](super::row). |

use super::row::{NewRow, Row, Stage};
use super::slab::Slab;
use super::slot_index::SlotIndex;
use crate::state::changes::Changes;
use crate::state::state_codec::{signed, sized, write_signed, write_sized};
use crate::values::struct_codec::{varint, write_varint};
use hstream_query::engine::{Cause, SqlError};
use hstream_query::part_of;
use smallvec::SmallVec;
use std::collections::BTreeSet;

const HEADER: u8 = 0;
pub(super) const PAGE: u8 = 1;
const PARTITION: u8 = 2;
const ROW: u8 = 3;
const VERSION: u8 = 1;

/// The allocator's overhead for a row, and its slot in a partition's list.
const ROW_OVERHEAD_BYTES: usize = 24;
/// Maximum number of partitions that expire in one step.
pub(super) const MAX_EXPIRED: usize = if cfg!(test) { 3 } else { 64 << 10 };

#[derive(Debug, Default)]
pub(super) struct Partition<T> {
    pub(super) key: SmallVec<[u8; 16]>,
    /// The latest time of its rows in milliseconds, if partitions are queued.
    pub(super) time: i64,
    /// Its time in the queue, which is updated only when the partition is at the front.
    queued: i64,
    /// Orders partitions with the same time. Slots cannot, because they depend on restarts.
    serial: u64,
    pub(super) state: T,
}

/// The entries that an operator stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Journal {
    Off,
    /// The partitions can be rebuilt from the rows.
    Rows,
    RowsAndPartitions,
}

/// A restored entry, and the part of it that the operator decodes.
#[derive(Debug)]
pub(super) enum Restored<'s> {
    Header(&'s [u8]),
    Page(&'s [u8]),
    Partition(u32, &'s [u8]),
    Row(u32),
    Obsolete,
}

#[derive(Debug)]
pub(super) struct Store<T> {
    pub(super) rows: Slab<Row>,
    pub(super) partitions: Slab<Partition<T>>,
    index: SlotIndex,
    /// The partitions by time, if the operator completes or expires them.
    queue: Option<BTreeSet<(i64, u64, u32)>>,
    /// Whether the restored partitions have no times, because the statement had no `TTL` before.
    is_undated: bool,
    /// Counts the rows and partitions that were added.
    pub(super) arrivals: u64,
    /// The stored header. It is empty before the first step.
    header: Vec<u8>,
    /// See [`Node::narrow`](crate::operators::node::Node::narrow).
    pub(super) kept_fields: Option<Vec<String>>,
    heap_bytes: usize,
    scratch: Vec<u8>,
}

/// The error for an entry that cannot be decoded.
pub(super) fn unreadable() -> SqlError {
    Cause::State
        .error("a stored state of a window function cannot be read: perhaps a later release has written it")
}

impl<T: Default> Store<T> {
    pub(super) fn new(journal: Journal, has_queue: bool) -> Self {
        Store {
            rows: Slab::new((journal != Journal::Off).then_some(ROW)),
            partitions: Slab::new((journal == Journal::RowsAndPartitions).then_some(PARTITION)),
            index: SlotIndex::default(),
            queue: has_queue.then(BTreeSet::new),
            is_undated: false,
            arrivals: 0,
            header: Vec::new(),
            kept_fields: None,
            heap_bytes: 0,
            scratch: Vec::new(),
        }
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<u32> {
        self.index.find(key, |slot| &self.partitions[slot].key)
    }

    pub(super) fn add_partition(&mut self, key: &[u8], time: i64) -> u32 {
        let slot = self.partitions.allocate();
        let (time, serial) = if self.queue.is_some() { (time, self.arrivals) } else { (0, 0) };
        self.arrivals += u64::from(self.queue.is_some());
        self.enter(slot, key, time, serial);
        slot
    }

    fn enter(&mut self, slot: u32, key: &[u8], time: i64, serial: u64) {
        self.partitions[slot] =
            Partition { key: SmallVec::from_slice(key), time, queued: time, serial, state: T::default() };
        self.index.insert(key, slot);
        self.heap_bytes += key.len();
        if let Some(queue) = &mut self.queue {
            queue.insert((time, serial, slot));
        }
    }

    /// Removes a partition whose rows have been removed.
    pub(super) fn remove_partition(&mut self, slot: u32) {
        let key = &self.partitions[slot].key;
        self.index.remove(key, slot);
        self.heap_bytes -= key.len();
        self.dequeue(slot);
        self.partitions.release(slot);
    }

    /// Takes a partition that is about to be removed out of the queue.
    pub(super) fn dequeue(&mut self, slot: u32) {
        if let Some(queue) = &mut self.queue {
            let Partition { queued, serial, .. } = &self.partitions[slot];
            queue.remove(&(*queued, *serial, slot));
        }
    }

    /// Notes the time of a partition's row.
    pub(super) fn refresh(&mut self, slot: u32, time: i64) {
        if self.queue.is_some() && time > self.partitions[slot].time {
            self.partitions[slot].time = time;
            self.partitions.touch(slot);
        }
    }

    /// Starts the `TTL` of the partitions that were restored without times. Call this at the start of each step.
    pub(super) fn date(&mut self, now: i64) {
        let Some(queue) = self.queue.as_mut().filter(|_| std::mem::take(&mut self.is_undated)) else {
            return;
        };
        queue.clear();
        for slot in self.partitions.slots() {
            let partition = &mut self.partitions[slot];
            (partition.time, partition.queued) = (now, now);
            queue.insert((now, partition.serial, slot));
            self.partitions.touch(slot);
        }
    }

    /// A lower bound for the times of all partitions.
    pub(super) fn earliest(&self) -> Option<i64> {
        self.queue.as_ref()?.first().map(|(time, ..)| *time)
    }

    /// The partition with the earliest time, if that is at most `latest`.
    pub(super) fn oldest(&mut self, latest: i64) -> Option<u32> {
        let queue = self.queue.as_mut()?;
        loop {
            let (queued, serial, slot) = *queue.first().filter(|(time, ..)| *time <= latest)?;
            let partition = &mut self.partitions[slot];
            if partition.time == queued {
                return Some(slot);
            }
            partition.queued = partition.time;
            queue.pop_first();
            queue.insert((partition.time, serial, slot));
        }
    }

    /// Adds a row whose arrival number is [`Store::arrivals`].
    pub(super) fn add_row(&mut self, stage: Stage, new: &NewRow<'_>, partition: u32) -> u32 {
        let slot = self.rows.allocate();
        self.arrivals += 1;
        self.replace_row(slot, stage, new, partition);
        slot
    }

    pub(super) fn replace_row(&mut self, slot: u32, stage: Stage, new: &NewRow<'_>, partition: u32) {
        let row = &mut self.rows[slot];
        self.heap_bytes -= row.heap_bytes();
        row.fill(stage, new, &mut self.scratch);
        (row.partition, row.is_shown) = (partition, false);
        self.heap_bytes += row.heap_bytes();
        self.rows.touch(slot);
    }

    pub(super) fn set_stage(&mut self, slot: u32, stage: Stage) {
        let row = &mut self.rows[slot];
        self.heap_bytes -= row.heap_bytes();
        row.set_stage(stage);
        self.heap_bytes += row.heap_bytes();
        self.rows.touch(slot);
    }

    /// Journals the changes of a step. The closures add the operator's own data to the header and to a partition.
    pub(super) fn commit(
        &mut self,
        changes: &mut Changes,
        header: impl FnOnce(&mut Vec<u8>),
        partition: impl Fn(u32, &T, &mut Vec<u8>),
    ) {
        self.rows.commit(changes, write_row, |row| self.heap_bytes -= row.heap_bytes());
        self.partitions.commit(changes, partition_writer(partition), drop);
        self.scratch.clear();
        self.scratch.extend([VERSION, self.queue.is_some().into()]);
        write_varint(&mut self.scratch, self.arrivals);
        header(&mut self.scratch);
        if self.rows.is_stored() && self.scratch != self.header {
            self.header.clone_from(&self.scratch);
            changes.set(|out| out.push(HEADER), |out| out.extend_from_slice(&self.header));
        }
    }

    /// Visits the stored entries of one part.
    pub(super) fn part(
        &self,
        part: u32,
        partition: impl Fn(u32, &T, &mut Vec<u8>),
        each: &mut dyn FnMut(&[u8], &[u8]),
    ) {
        if !self.header.is_empty() && part_of(&[HEADER]) == part {
            each(&[HEADER], &self.header);
        }
        self.partitions.part(part, partition_writer(partition), each);
        self.rows.part(part, write_row, each);
    }

    /// Returns `None` if the entry is malformed.
    pub(super) fn restore<'s>(&mut self, key: &'s [u8], mut state: &'s [u8]) -> Option<Restored<'s>> {
        Some(match key {
            [HEADER] => {
                self.header = state.to_vec();
                state = state.strip_prefix(&[VERSION])?;
                self.is_undated = varint(&mut state)? == 0 && self.queue.is_some();
                self.arrivals = varint(&mut state)?;
                Restored::Header(state)
            }
            [PAGE, key @ ..] => Restored::Page(key),
            [PARTITION, ..] if !self.partitions.is_stored() => Restored::Obsolete,
            [PARTITION, number @ ..] => {
                let key = sized(&mut state)?;
                let time = signed(&mut state)?;
                let serial = varint(&mut state)?;
                let slot = self.partitions.restore(number)?;
                self.enter(slot, key, time, serial);
                Restored::Partition(slot, state)
            }
            [ROW, number @ ..] => {
                let mut row = Row::restored(state)?;
                let slot = self.rows.restore(number)?;
                self.kept_fields.iter().for_each(|kept| row.narrow(kept));
                self.heap_bytes += row.heap_bytes();
                self.rows[slot] = row;
                Restored::Row(slot)
            }
            _ => return None,
        })
    }

    /// Finds or creates the partition of a row, and notes it in the row. Also returns whether the partition is new.
    pub(super) fn assign(&mut self, slot: u32, time: i64) -> (u32, bool) {
        let key = SmallVec::<[u8; 32]>::from_slice(self.rows[slot].partition_key());
        let found = self.find(&key);
        self.rows[slot].partition = found.unwrap_or_else(|| self.add_partition(&key, time));
        (self.rows[slot].partition, found.is_none())
    }

    pub(super) fn held_bytes(&self) -> usize {
        let queued = self.queue.as_ref().map_or(0, |queue| 2 * queue.len() * size_of::<(i64, u64, u32)>());
        let rows = self.rows.held_bytes() + self.rows.len() * ROW_OVERHEAD_BYTES;
        rows + self.partitions.held_bytes() + self.index.held_bytes() + queued + self.heap_bytes
    }
}

fn write_row(_: u32, row: &Row, out: &mut Vec<u8>) {
    out.extend_from_slice(row.stored());
}

fn partition_writer<T>(own: impl Fn(u32, &T, &mut Vec<u8>)) -> impl Fn(u32, &Partition<T>, &mut Vec<u8>) {
    move |slot, partition, out| {
        write_sized(out, &partition.key);
        write_signed(out, partition.time);
        write_varint(out, partition.serial);
        own(slot, &partition.state, out);
    }
}
