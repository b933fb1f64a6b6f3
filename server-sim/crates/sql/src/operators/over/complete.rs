//! The operator for partitions that become complete: those of a finite query, and those of one window.

use super::frame::Rows;
use super::functions::{Functions, MAX_STEP_WORK};
use super::ranks::{Ranks, Top};
use super::reach::Reach;
use super::reader::{Incoming, Reader, Timing};
use super::row::{Stage, millis};
use super::sorted_rows::SortedRows;
use super::store::{Journal, Restored, Store, unreadable};
use crate::logical::operator_plans::OverPlan;
use crate::operators::flow::{END, Input};
use crate::operators::node::{MAX_OUTPUT_BYTES, Mode, Node, Outcome};
use crate::operators::results::Results;
use crate::state::state_codec::{signed, write_signed};
use crate::values::struct_codec::{varint, write_varint};
use hstream_query::engine::SqlError;
use std::collections::VecDeque;

#[derive(Debug, Default)]
struct PartitionRows {
    sorted: SortedRows,
    /// The length at which a Top-N with ties next drops rows.
    trim_at: usize,
}

/// The partition that is being emitted.
#[derive(Debug)]
struct Cursor {
    partition: u32,
    slots: VecDeque<u32>,
    ranks: Ranks,
}

#[derive(Debug)]
pub(super) struct Complete {
    reader: Reader,
    functions: Functions,
    table: Table,
    cursor: Option<Cursor>,
    /// The number of emitted rows of the oldest partition.
    emitted: u64,
    watermark: i64,
    is_busy: bool,
    text: String,
}

#[derive(Debug)]
struct Table {
    store: Store<PartitionRows>,
    top: Option<Top>,
    mode: Mode,
    /// The time of the last partition that has begun to be emitted.
    closed: i64,
}

impl Table {
    fn add(&mut self, row: &mut Incoming<'_>, errors: &mut Results) {
        let time = if self.mode == Mode::Finite { 0 } else { millis(row.origin()) };
        if time <= self.closed {
            let why = "the results of its window have been emitted".to_owned();
            return errors.leave_out("late", row.origin().position, why.into());
        }
        let store = &mut self.store;
        let partition =
            store.find(&row.partition_key).unwrap_or_else(|| store.add_partition(&row.partition_key, time));
        store.refresh(partition, time);
        row.number(store.arrivals);
        let sorted = &store.partitions[partition].state.sorted;
        if self.top.is_some_and(|top| top.rejects(&store.rows, sorted, &row.sort_key)) {
            return;
        }
        let slot = store.add_row(Stage::Joined, &row.parts(), partition);
        let PartitionRows { sorted, trim_at } = &mut store.partitions[partition].state;
        sorted.insert(&store.rows, slot);
        if let Some(top) = self.top.filter(|_| sorted.len() >= *trim_at) {
            let kept = top.capacity().unwrap_or_else(|| top.count(&store.rows, sorted.iter()));
            std::iter::from_fn(|| sorted.pop_beyond(kept)).for_each(|slot| store.rows.release(slot));
            // Counting ties takes time in proportion to the kept rows.
            *trim_at = if top.capacity().is_some() { 0 } else { sorted.len() + sorted.len() / 4 };
        }
    }
}

impl Complete {
    pub(super) fn new(plan: &OverPlan, mode: Mode) -> Complete {
        let reach = Reach::of(plan);
        let top = Top::of(plan);
        let journal = if mode == Mode::Finite { Journal::Off } else { Journal::RowsAndPartitions };
        let timing = if reach.preceding_ms.is_some() { Timing::Optional } else { Timing::Untimed };
        Complete {
            reader: Reader::new(plan, timing),
            functions: Functions::new(plan, true, true),
            table: Table { store: Store::new(journal, true), top, mode, closed: i64::MIN },
            cursor: None,
            emitted: 0,
            watermark: i64::MIN,
            is_busy: false,
            text: plan.text.clone(),
        }
    }

    /// Continues with the current partition, or begins the next complete one.
    fn next_partition(&mut self) -> Option<Cursor> {
        if self.cursor.is_some() {
            return self.cursor.take();
        }
        let Table { store, mode, closed, .. } = &mut self.table;
        let latest = match mode {
            Mode::Finite if self.watermark < END => return None,
            _ => self.watermark.saturating_sub(1).max(*closed),
        };
        let partition = store.oldest(latest)?;
        *closed = store.partitions[partition].time;
        self.functions.reset(partition);
        let slots = store.partitions[partition].state.sorted.iter().collect();
        Some(Cursor { partition, slots, ranks: Ranks::default() })
    }

    /// Emits complete partitions. Returns whether some rows did not fit into the step.
    fn emit(&mut self, outcome: &mut Outcome) -> bool {
        let mut added = Vec::new();
        let mut work = 0;
        while let Some(mut cursor) = self.next_partition() {
            let Table { store, mode, top, .. } = &mut self.table;
            let rows =
                Rows { slab: &store.rows, slots: &cursor.slots, first: 0, partition: cursor.partition };
            while let Some(row) = rows.get(cursor.ranks.row_number) {
                let number = cursor.ranks.row_number;
                let mut ranks = cursor.ranks;
                ranks.advance(rows.is_peer_of_previous(number));
                if top.is_some_and(|top| !top.includes(&ranks)) {
                    break;
                }
                if outcome.rows.bytes() >= *MAX_OUTPUT_BYTES || *mode == Mode::Finite && work >= MAX_STEP_WORK
                {
                    self.cursor = Some(cursor);
                    return true;
                }
                cursor.ranks = ranks;
                added.clear();
                if number < self.emitted {
                    // After a restore, the running aggregates need the emitted rows again.
                    self.functions.write_values(&rows, number, &mut added, &mut Results::default());
                    continue;
                }
                self.functions.write_values(&rows, number, &mut added, &mut outcome.errors);
                self.functions.write_ranks(&ranks, &mut added);
                row.emit(None, 0, &added, &mut outcome.rows);
                self.emitted += 1;
                work += self.functions.take_work();
            }
            cursor.slots.into_iter().for_each(|slot| store.rows.release(slot));
            store.remove_partition(cursor.partition);
            self.functions.reset(cursor.partition);
            self.emitted = 0;
        }
        false
    }

    fn restore_entry(&mut self, key: &[u8], state: &[u8]) -> Option<bool> {
        let store = &mut self.table.store;
        match store.restore(key, state)? {
            Restored::Header(mut rest) => {
                (self.table.closed, self.emitted) = (signed(&mut rest)?, varint(&mut rest)?)
            }
            Restored::Partition(..) => {}
            Restored::Row(slot) => {
                let partition = store.find(store.rows[slot].partition_key())?;
                store.partitions[partition].state.sorted.insert(&store.rows, slot);
            }
            Restored::Page(_) | Restored::Obsolete => return None,
        }
        Some(true)
    }
}

impl Node for Complete {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        for input in inputs {
            self.reader.read(input, &mut self.functions, &mut outcome.errors, |row, errors| {
                if row.is_valid() {
                    self.table.add(row, errors);
                }
            })?;
            self.watermark = input.watermark;
        }
        self.is_busy = self.emit(outcome);
        let Table { store, closed, mode, .. } = &mut self.table;
        let header = |out: &mut Vec<u8>| {
            write_signed(out, *closed);
            write_varint(out, self.emitted);
        };
        store.commit(&mut outcome.changes, header, |_, _, _| {});
        Ok(match mode {
            Mode::Finite if self.is_busy || self.watermark < END => i64::MIN,
            _ if self.is_busy => *closed,
            _ => self.watermark,
        })
    }

    fn describe(&self) -> Vec<String> {
        let when = match self.table.mode {
            Mode::Finite => "its input has ended",
            Mode::Continuous => "a window has closed",
        };
        let kept = match self.table.top {
            Some(top) => format!("the rows of each partition up to rank {}", top.limit),
            None => "all rows".to_owned(),
        };
        vec![format!("Computes {} when {when}.", self.text), format!("Keeps {kept} until then.")]
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.restore_entry(key, state).ok_or_else(unreadable)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.table.store.part(part, |_, _, _| {}, each);
    }

    fn is_busy(&self) -> bool {
        self.is_busy
    }

    fn wait_ms(&self) -> Option<u64> {
        let earliest = self.table.store.earliest().filter(|_| self.table.mode == Mode::Continuous)?;
        Some(super::wait_until(earliest.saturating_add(1), self.watermark))
    }

    fn held_bytes(&self) -> usize {
        self.table.store.held_bytes() + self.functions.held_bytes()
    }

    fn memory_advice(&self) -> String {
        format!(
            "{} keeps its rows: add a WHERE condition, select fewer columns, or limit the rank",
            self.text
        )
    }
}
