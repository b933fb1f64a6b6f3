//! The operator for append-only rows in arrival order or in event-time order. It emits each row once.
//!
//! A row first waits in a buffer: for a watermark, or in arrival order only within its step. It then joins its
//! partition, and is emitted once the following rows that it needs have joined too. Its inputs stay while later rows
//! need them.

use super::frame::Rows;
use super::functions::{Functions, MAX_STEP_WORK};
use super::intake::{Clock, History, Intake};
use super::ranks::{Ranks, Top};
use super::reach::Reach;
use super::reader::{Reader, Timing};
use super::row::{Row, Stage, millis};
use super::store::{Journal, MAX_EXPIRED, PAGE, Restored, Store, unreadable};
use super::{describe_ttl, wait_until};
use crate::expressions::window::duration;
use crate::logical::operator_plans::OverPlan;
use crate::operators::flow::{END, Input};
use crate::operators::node::{MAX_OUTPUT_BYTES, Mode, Node, Outcome};
use crate::state::changes::Changes;
use crate::state::state_codec::{signed, sized, write_signed};
use crate::state::watermark::{GRACE_MS, Watermark};
use crate::values::struct_codec::{self, varint, write_varint};
use hstream_query::engine::{ShardProgress, SqlError};
use hstream_query::part_of;
use std::collections::VecDeque;

#[derive(Debug)]
pub(super) struct Running {
    reader: Reader,
    functions: Functions,
    intake: Intake,
    /// `preceding` includes the previous row if peers matter.
    reach: Reach,
    /// A partition for each row that can be emitted, in the order in which their last following rows joined.
    ready: VecDeque<u32>,
    /// Without `ORDER BY`, all rows are peers.
    is_ordered: bool,
    is_restored: bool,
    is_busy: bool,
    watermark: i64,
    /// The last watermark of the input other than [`END`].
    now: i64,
    added: Vec<u8>,
    text: String,
}

impl Running {
    /// A finite query must be ordered by the time of its rows, and its functions must read no following rows.
    pub(super) fn new(plan: &OverPlan, mode: Mode) -> Running {
        let mut reach = Reach::of(plan);
        let options = plan.options;
        let grace = options.grace.unwrap_or(GRACE_MS);
        let (clock, journal, ttl) = match mode {
            Mode::Finite => (Clock::RowTime, Journal::Off, None),
            _ if plan.is_arrival_order || plan.order.is_empty() => {
                (Clock::Arrival, Journal::RowsAndPartitions, options.ttl)
            }
            Mode::Continuous => {
                let watermark = Watermark::new(grace, options.idle_timeout).delaying_results(true);
                (Clock::EventTime { watermark, grace }, Journal::RowsAndPartitions, options.ttl)
            }
        };
        let has_peers = !matches!(clock, Clock::Arrival);
        reach.preceding = reach.preceding.max((reach.has_ties || reach.has_range && has_peers).into());
        let store = Store::new(journal, ttl.is_some() || reach.following > 0);
        Running {
            reader: Reader::new(plan, Timing::Required),
            functions: Functions::new(plan, has_peers, true),
            intake: Intake::new(store, clock, Top::of(plan), ttl),
            reach,
            ready: VecDeque::new(),
            is_ordered: !plan.order.is_empty(),
            is_restored: false,
            is_busy: false,
            watermark: i64::MIN,
            now: i64::MIN,
            added: Vec::new(),
            text: plan.text.clone(),
        }
    }

    /// Moves a row from the buffer to its partition. Delayed rows get a time of at least `now`.
    fn join(&mut self, slot: u32, now: i64, outcome: &mut Outcome) {
        let Intake { store, clock, ttl, .. } = &mut self.intake;
        let row = &store.rows[slot];
        let time =
            if matches!(clock, Clock::Arrival) { millis(row.origin()) } else { row.time().div_euclid(1000) };
        let (mut partition, mut is_new) = store.assign(slot, time);
        if ttl.is_some_and(|ttl| !is_new && store.partitions[partition].time.saturating_add(ttl) <= time) {
            self.expire(partition, now, outcome);
            (partition, is_new) = self.intake.store.assign(slot, time);
        }
        if is_new {
            self.functions.reset(partition);
        }
        let Intake { store, top, .. } = &mut self.intake;
        store.refresh(partition, time);
        let history = &mut store.partitions[partition].state;
        if top.is_some_and(|top| top.is_complete(&history.ranks)) {
            return store.rows.release(slot);
        }
        // In arrival order, a row from another shard can be older than its predecessor.
        if let Some(previous) = history.slots.back().map(|previous| store.rows[*previous].time()) {
            let row = &mut store.rows[slot];
            row.set_time(row.time().max(previous));
        }
        history.slots.push_back(slot);
        if history.waiting() > self.reach.following {
            self.ready.push_back(partition);
        }
        store.set_stage(slot, Stage::Joined);
    }

    /// Emits the next row of a partition, and drops the rows that are no longer needed.
    fn emit(&mut self, partition: u32, now: i64, outcome: &mut Outcome) {
        let Intake { store, top, .. } = &mut self.intake;
        let History { slots, first, ranks } = &mut store.partitions[partition].state;
        let rows = Rows { slab: &store.rows, slots, first: *first, partition };
        let number = ranks.row_number;
        let Some(row) = rows.get(number) else { return };
        ranks.advance(if self.is_ordered { rows.is_peer_of_previous(number) } else { number > 0 });
        if top.is_none_or(|top| top.includes(ranks)) {
            self.added.clear();
            self.functions.write_values(&rows, number, &mut self.added, &mut outcome.errors);
            self.functions.write_ranks(ranks, &mut self.added);
            row.emit(None, now, &self.added, &mut outcome.rows);
        }
        let earliest = self.reach.preceding_ms.map(|ms| row.time().saturating_sub(ms.saturating_mul(1000)));
        let is_in_range = |row: &Row| earliest.is_some_and(|earliest| row.time() >= earliest);
        let slot = slots[(number - *first) as usize];
        let needed = ranks.row_number.saturating_sub(self.reach.preceding);
        while *first < needed
            && let Some(oldest) = slots.front().copied().filter(|oldest| !is_in_range(&store.rows[*oldest]))
        {
            slots.pop_front();
            store.rows.release(oldest);
            *first += 1;
        }
        self.functions.forget_before(partition, *first);
        if *first <= number {
            store.set_stage(slot, Stage::Emitted);
        }
        store.partitions.touch(partition);
    }

    /// Emits the waiting rows of a partition, and removes it.
    fn expire(&mut self, partition: u32, now: i64, outcome: &mut Outcome) {
        for _ in 0..self.intake.store.partitions[partition].state.waiting() {
            self.emit(partition, now, outcome);
        }
        let store = &mut self.intake.store;
        let slots = std::mem::take(&mut store.partitions[partition].state.slots);
        slots.into_iter().for_each(|slot| store.rows.release(slot));
        store.remove_partition(partition);
        self.functions.reset(partition);
    }

    /// Emits rows and expires partitions. Returns whether the step ended before all that work was done.
    fn advance(&mut self, outcome: &mut Outcome) -> bool {
        let bound = self.intake.clock.bound(self.watermark);
        let ttl = self.intake.ttl;
        let is_finite = matches!(self.intake.clock, Clock::RowTime);
        let latest_expired =
            if bound == END { Some(END) } else { ttl.and_then(|ttl| bound.checked_sub(ttl)) };
        // A delayed row must not be behind the watermark of the output.
        let now = if is_finite { 0 } else { self.now };
        let mut slots = Vec::new();
        let mut expired = 0;
        let mut work = 0;
        while outcome.rows.bytes() < *MAX_OUTPUT_BYTES && expired < MAX_EXPIRED && work < MAX_STEP_WORK {
            if let Some(partition) = self.ready.pop_front() {
                self.emit(partition, now, outcome);
                work += if is_finite { self.functions.take_work() } else { 0 };
                continue;
            }
            slots.clear();
            self.intake.take(bound, &mut slots);
            match slots[..] {
                [] => match latest_expired.and_then(|latest| self.intake.store.oldest(latest)) {
                    Some(partition) => {
                        self.expire(partition, now, outcome);
                        expired += 1;
                    }
                    None => return false,
                },
                [slot] if matches!(self.intake.clock, Clock::Arrival) => {
                    let arrived = millis(self.intake.store.rows[slot].origin());
                    self.join(slot, arrived, outcome);
                    self.ready
                        .pop_front()
                        .into_iter()
                        .for_each(|partition| self.emit(partition, arrived, outcome));
                }
                _ => slots.iter().for_each(|slot| self.join(*slot, now, outcome)),
            }
        }
        true
    }

    /// Orders the restored rows of each partition, and finds those that can be emitted.
    fn finish_restore(&mut self) {
        let store = &mut self.intake.store;
        let mut ready = Vec::new();
        for partition in store.partitions.slots() {
            let History { slots, first, ranks } = &mut store.partitions[partition].state;
            slots.make_contiguous().sort_unstable_by_key(|slot| store.rows[*slot].sort_key());
            let emitted = slots.iter().filter(|slot| store.rows[**slot].is(Stage::Emitted)).count();
            *first = ranks.row_number.saturating_sub(emitted as u64);
            let following = usize::try_from(self.reach.following).unwrap_or(usize::MAX);
            ready.extend(slots.iter().skip(emitted.saturating_add(following)));
        }
        ready.sort_unstable_by_key(|slot: &u32| store.rows[*slot].sort_key());
        self.ready = ready.into_iter().map(|slot| store.rows[slot].partition).collect();
    }

    fn commit(&mut self, changes: &mut Changes) {
        for (index, column) in self.functions.running_mut().enumerate() {
            column.take_pages(&mut |key, page| match page {
                Some(page) => {
                    changes.set(|out| write_page_key(out, index, key), |out| out.extend_from_slice(page))
                }
                None => changes.remove(|out| write_page_key(out, index, key)),
            });
        }
        let Intake { store, clock, closed, .. } = &mut self.intake;
        let header = |out: &mut Vec<u8>| {
            if let Clock::EventTime { watermark, .. } = clock {
                write_signed(out, *closed);
                watermark.write(out);
            }
        };
        store.commit(changes, header, history_writer(&self.functions));
    }

    fn restore_entry(&mut self, key: &[u8], state: &[u8]) -> Option<bool> {
        self.is_restored = true;
        let Intake { store, clock, closed, .. } = &mut self.intake;
        match store.restore(key, state)? {
            Restored::Header(mut rest) => {
                if let Clock::EventTime { watermark, .. } = clock {
                    *closed = signed(&mut rest)?;
                    watermark.restore(rest)?;
                }
            }
            Restored::Page(mut key) => {
                let index = usize::try_from(varint(&mut key)?).ok()?;
                self.functions.running_mut().nth(index)?.restore_page(key, state)?;
            }
            Restored::Partition(partition, mut rest) => {
                let rest = &mut rest;
                store.partitions[partition].state.ranks =
                    Ranks { row_number: varint(rest)?, rank: varint(rest)?, dense_rank: varint(rest)? };
                self.functions.reset(partition);
                for column in self.functions.running_mut() {
                    if let state @ [_, ..] = sized(rest)? {
                        column.read(partition as usize, state)?;
                    }
                }
            }
            Restored::Row(slot) if store.rows[slot].is(Stage::Buffered) => self.intake.enqueue(slot),
            Restored::Row(slot) => {
                let partition = store.find(store.rows[slot].partition_key())?;
                store.rows[slot].partition = partition;
                store.partitions[partition].state.slots.push_back(slot);
            }
            Restored::Obsolete => return None,
        }
        Some(true)
    }
}

fn write_page_key(out: &mut Vec<u8>, function: usize, key: &[u8]) {
    out.push(PAGE);
    write_varint(out, function as u64);
    out.extend_from_slice(key);
}

/// Writes the three ranks of a partition, and the length-prefixed state of each running aggregate.
fn history_writer(functions: &Functions) -> impl Fn(u32, &History, &mut Vec<u8>) {
    |partition, History { ranks, .. }, out| {
        [ranks.row_number, ranks.rank, ranks.dense_rank].into_iter().for_each(|rank| write_varint(out, rank));
        functions
            .running()
            .for_each(|column| struct_codec::sized(out, |out| column.write(partition as usize, out)));
    }
}

impl Node for Running {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        if std::mem::take(&mut self.is_restored) {
            self.finish_restore();
        }
        for input in inputs {
            let Intake { store, clock, closed, .. } = &mut self.intake;
            store.date(if matches!(clock, Clock::Arrival) {
                input.watermark
            } else {
                closed.div_euclid(1000)
            });
            self.reader.read(input, &mut self.functions, &mut outcome.errors, |row, errors| {
                if row.is_valid() {
                    self.intake.add(row, errors);
                }
            })?;
            self.watermark = input.watermark;
            self.now = if input.watermark < END { input.watermark } else { self.now };
        }
        self.is_busy = self.advance(outcome);
        self.commit(&mut outcome.changes);
        let Intake { store, clock, closed, .. } = &self.intake;
        Ok(match (clock, self.intake.first()) {
            (Clock::Arrival, Some((_, slot))) => self.watermark.min(millis(store.rows[slot].origin())),
            (Clock::RowTime, _) if self.is_busy => closed.div_euclid(1000),
            _ if self.is_busy => self.now,
            _ => self.watermark,
        })
    }

    fn describe(&self) -> Vec<String> {
        let Reach { preceding, following, preceding_ms, .. } = self.reach;
        let mut sentences = vec![match &self.intake.clock {
            Clock::Arrival | Clock::RowTime => format!("Computes {} in order of arrival.", self.text),
            Clock::EventTime { grace, .. } => format!(
                "Computes {} in order of event time. Holds a row until the watermark is {} past its time.",
                self.text,
                duration(*grace)
            ),
        }];
        sentences.push(match (preceding_ms, preceding.saturating_add(following)) {
            (Some(ms), _) => format!("Keeps the values of the last {} for each partition.", duration(ms)),
            (None, 0) => "Keeps no rows, only a key and running values for each partition.".to_owned(),
            (None, 1) => "Keeps 1 row for each partition.".to_owned(),
            (None, rows) => format!("Keeps {rows} rows for each partition."),
        });
        sentences.extend((following > 0).then(|| "A row waits for its following rows.".to_owned()));
        sentences.extend(self.intake.store.rows.is_stored().then(|| describe_ttl(self.intake.ttl)));
        sentences
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.restore_entry(key, state).ok_or_else(unreadable)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.intake.store.part(part, history_writer(&self.functions), each);
        let mut stored = Vec::new();
        for (index, column) in self.functions.running().enumerate() {
            column.pages(&mut |key, page| {
                stored.clear();
                write_page_key(&mut stored, index, key);
                if part_of(&stored) == part {
                    each(&stored, page);
                }
            });
        }
    }

    fn is_busy(&self) -> bool {
        self.is_busy
    }

    fn wait_ms(&self) -> Option<u64> {
        let Intake { store, clock, ttl, .. } = &self.intake;
        let expiry = ttl.zip(store.earliest()).map(|(ttl, earliest)| earliest.saturating_add(ttl));
        let due = match clock {
            Clock::Arrival | Clock::RowTime => expiry?,
            Clock::EventTime { watermark, grace } => {
                let release = self.intake.first().map(|(time, _)| time.div_euclid(1000) + 1);
                let bound = release.into_iter().chain(expiry).min()?;
                watermark.reaches(bound.saturating_add(*grace), self.watermark.max(0))?
            }
        };
        Some(wait_until(due, self.watermark))
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        self.event_watermark().into_iter().for_each(|watermark| watermark.observe(shards));
    }

    fn event_watermark(&mut self) -> Option<&mut Watermark> {
        if let Clock::EventTime { watermark, .. } = &mut self.intake.clock { Some(watermark) } else { None }
    }

    fn held_bytes(&self) -> usize {
        self.intake.store.held_bytes() + self.functions.held_bytes()
    }

    fn memory_advice(&self) -> String {
        let sooner = match self.intake.clock {
            Clock::RowTime => {
                return format!(
                    "add a WHERE condition, or give {} fewer partitions or a shorter frame",
                    self.text
                );
            }
            Clock::EventTime { .. } => ", emit rows sooner using WITH (GRACE = …, IDLE_TIMEOUT = …)",
            Clock::Arrival => "",
        };
        format!("expire the partitions of {} using WITH (TTL = …){sooner}, or use a shorter frame", self.text)
    }
}
