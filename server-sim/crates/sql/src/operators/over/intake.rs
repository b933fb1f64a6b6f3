//! Buffers the rows of the running operator until their order is certain.

use super::ranks::{Ranks, Top};
use super::reader::Incoming;
use super::row::{NUMBER_BYTES, Stage, millis, time_of_key};
use super::store::Store;
use crate::operators::flow::END;
use crate::operators::results::Results;
use crate::state::watermark::Watermark;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

/// The rows of a partition.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The emitted rows that later rows need, and then the rows that wait for following rows.
    pub(super) slots: VecDeque<u32>,
    /// The number of the first row in `slots`.
    pub(super) first: u64,
    /// The ranks of the last emitted row.
    pub(super) ranks: Ranks,
}

impl History {
    /// The number of rows that have not been emitted.
    pub(super) fn waiting(&self) -> u64 {
        (self.first + self.slots.len() as u64).saturating_sub(self.ranks.row_number)
    }
}

/// Decides when rows leave the buffer.
#[derive(Debug)]
pub(super) enum Clock {
    /// They leave at once, and one at a time.
    Arrival,
    /// They leave with their peers, when the watermark of the input has passed their time.
    RowTime,
    /// They leave with their peers, when their time is a grace period behind the event-time watermark.
    EventTime { watermark: Watermark, grace: i64 },
}

impl Clock {
    /// The time in milliseconds before which all rows have arrived, given the watermark of the input.
    pub(super) fn bound(&mut self, now: i64) -> i64 {
        match self {
            Clock::EventTime { watermark, grace } if now < END => {
                watermark.start(now);
                watermark.at(now).map_or(i64::MIN, |level| level.time.saturating_sub(*grace))
            }
            _ => now,
        }
    }
}

#[derive(Debug)]
pub(super) struct Intake {
    pub(super) store: Store<History>,
    /// The time, the arrival number and the slot of each buffered row.
    buffer: BinaryHeap<Reverse<(i64, [u8; NUMBER_BYTES], u32)>>,
    pub(super) clock: Clock,
    /// The time of the last rows that have left with their peers, in microseconds. Rows up to this event time are late.
    pub(super) closed: i64,
    pub(super) top: Option<Top>,
    pub(super) ttl: Option<i64>,
}

impl Intake {
    pub(super) fn new(store: Store<History>, clock: Clock, top: Option<Top>, ttl: Option<i64>) -> Intake {
        Intake { store, buffer: BinaryHeap::new(), clock, closed: i64::MIN, top, ttl }
    }

    pub(super) fn add(&mut self, row: &mut Incoming<'_>, errors: &mut Results) {
        if let Clock::EventTime { watermark, .. } = &mut self.clock {
            let origin = row.origin();
            let time = time_of_key(&row.sort_key);
            watermark.note(origin.position.0, millis(origin), time.div_euclid(1000));
            if time <= self.closed {
                let why = "rows up to its time have been emitted; WITH (GRACE = INTERVAL …) waits for longer";
                return errors.leave_out("late", origin.position, why.into());
            }
        }
        // This is the common case of a deduplication.
        if let Some(top) = self.top.filter(|_| self.ttl.is_none())
            && let Some(partition) = self.store.find(&row.partition_key)
            && top.is_complete(&self.store.partitions[partition].state.ranks)
        {
            return;
        }
        row.number(self.store.arrivals);
        let slot = self.store.add_row(Stage::Buffered, &row.parts(), 0);
        self.enqueue(slot);
    }

    pub(super) fn enqueue(&mut self, slot: u32) {
        let row = &self.store.rows[slot];
        self.buffer.push(Reverse((row.time(), row.arrival(), slot)));
    }

    /// The time in microseconds and the slot of the first buffered row.
    pub(super) fn first(&self) -> Option<(i64, u32)> {
        self.buffer.peek().map(|Reverse((time, _, slot))| (*time, *slot))
    }

    /// Takes the next rows that can leave the buffer, in order. `bound` comes from [`Clock::bound`].
    pub(super) fn take(&mut self, bound: i64, slots: &mut Vec<u32>) {
        let Some((time, _)) = self.first() else { return };
        if matches!(self.clock, Clock::Arrival) {
            slots.extend(self.buffer.pop().map(|Reverse((.., slot))| slot));
        } else if time.div_euclid(1000) < bound {
            self.closed = time;
            while self.first().is_some_and(|(next, _)| next == time) {
                slots.extend(self.buffer.pop().map(|Reverse((.., slot))| slot));
            }
            slots.sort_unstable_by_key(|slot| self.store.rows[*slot].sort_key());
        }
    }
}
