//! The ack window: the state of every record of one shard that was read for delivery and is not settled.
//!
//! Consecutive records of a batch with the same state are one part, so a batch that is sent and acknowledged whole
//! costs one entry. All changes go through [`AckWindow::change`], which keeps the indexes and counters in step.

mod joined;
mod key_gates;
mod last_errors;

pub(super) use joined::Joined;

use super::ConsumerId;
use super::cancellations::Cancellations;
use super::key_order::KeyOrder;
use super::part::Part;
use super::record_state::{FAILING_ATTEMPTS, RecordState, Stage};
use super::schedule::Schedule;
use hstream_store::Lsn;
use joined::JoinedRecords;
use last_errors::LastErrors;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tokio::time::Instant;

/// The approximate memory use of a part, with its index entry.
const PART_BYTES: usize = 200;

/// The result of a change of some records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Keep,
    To(RecordState),
    Settle,
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    /// The index after the last record.
    end: u32,
    /// The last batch that was delivered or skipped before this one.
    before: Lsn,
    state: RecordState,
}

/// The queues of waiting records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Queue {
    Retries,
    /// Records that were returned, unblocked or restored, and those of departed consumers.
    Others,
    /// Like `Others` for scheduled records, which are in the order of their due times.
    Joined,
}

impl Queue {
    pub(super) fn of(state: RecordState) -> Queue {
        match (state.is_retry, state.was_scheduled) {
            (true, _) => Queue::Retries,
            (false, true) => Queue::Joined,
            (false, false) => Queue::Others,
        }
    }
}

/// The records that one consumer holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub(super) sent: u64,
    pub(super) started: u64,
}

impl Load {
    fn of(&mut self, stage: Stage) -> &mut u64 {
        if stage == Stage::Sent { &mut self.sent } else { &mut self.started }
    }
}

/// The unsettled records of one shard.
#[derive(Debug)]
pub(super) struct AckWindow {
    slots: BTreeMap<Part, Slot>,
    /// The records that have no slot until their due time.
    pub(super) schedule: Schedule,
    /// The records that are not delivered any more. They have a slot only while a consumer holds them.
    pub(super) cancelled: Cancellations,
    pub(super) errors: LastErrors,
    joined: JoinedRecords,
    /// The waiting parts of [`Queue::Others`] and of [`Queue::Retries`].
    waiting: BTreeSet<Part>,
    retries: BTreeSet<Part>,
    /// The number of records in `retries`.
    due_retries: u64,
    /// The parts that consumers hold, by the end of their ack timeout.
    timeouts: BTreeSet<(Instant, Part)>,
    /// The delayed parts, by the end of their delay.
    delays: BTreeSet<(Instant, Part)>,
    /// The crashing parts, by their number of lost workers.
    crashing: BTreeSet<(u8, Part)>,
    loads: BTreeMap<ConsumerId, Load>,
    /// The changes of the consumers' loads that the subscription has not accounted for yet.
    load_changes: Vec<(ConsumerId, i64)>,
    records: [u64; Stage::COUNT],
    /// The number of records that are not rejected, by their failed attempts. The last entry includes those with more.
    by_failed_attempts: [u64; FAILING_ATTEMPTS as usize + 1],
    /// The queues of the keys, while those are tracked.
    order: Option<Box<KeyOrder>>,
    /// The consumer that gets the records, or got them last. A shared subscription has none.
    pub(super) receiver: Option<ConsumerId>,
    /// Set when later records could overtake earlier ones of their keys, until the subscription has taken note.
    pub(super) has_incident: bool,
    /// Whether records may have been acknowledged before earlier ones of their keys.
    has_early_acks: bool,
    /// Set during [`AckWindow::recall_unstarted`].
    is_recalling: bool,
    /// Last LSN that has entered the window completely, or was skipped.
    position: Lsn,
    /// The last batch with a settled record, a failed attempt or a delay.
    last_with_history: Lsn,
    /// Increases with every change that a snapshot would show.
    version: u64,
}

impl AckWindow {
    /// Creates a window in which everything up to and including `done` is settled.
    pub(super) fn new(done: Lsn) -> Self {
        AckWindow {
            slots: BTreeMap::new(),
            schedule: Schedule::default(),
            cancelled: Cancellations::default(),
            errors: LastErrors::default(),
            joined: JoinedRecords::default(),
            waiting: BTreeSet::new(),
            retries: BTreeSet::new(),
            due_retries: 0,
            timeouts: BTreeSet::new(),
            delays: BTreeSet::new(),
            crashing: BTreeSet::new(),
            loads: BTreeMap::new(),
            load_changes: Vec::new(),
            records: [0; Stage::COUNT],
            by_failed_attempts: Default::default(),
            order: None,
            receiver: None,
            has_incident: false,
            has_early_acks: false,
            is_recalling: false,
            position: done,
            last_with_history: 0,
            version: 0,
        }
    }

    /// Everything up to and including this LSN is settled. Never moves back.
    pub(super) fn committed(&self) -> Lsn {
        let settled = self.slots.first_key_value().map_or(self.position, |(_, slot)| slot.before);
        self.schedule.oldest().map_or(settled, |oldest| settled.min(oldest.record.lsn.saturating_sub(1)))
    }

    /// Everything up to and including this LSN has entered the window or was skipped.
    pub(super) fn position(&self) -> Lsn {
        self.position
    }

    /// Advances the position to `lsn`. Records up to there that are not in the window count as settled.
    pub(super) fn pass(&mut self, lsn: Lsn) {
        self.position = self.position.max(lsn);
    }

    /// Returns the number of records in the window, without the schedule.
    pub(super) fn unacked(&self) -> u64 {
        self.records.iter().sum()
    }

    pub(super) fn records_in(&self, stage: Stage) -> u64 {
        self.records[stage as usize]
    }

    /// Returns the number of records with at least this many failed attempts, which is at most [`FAILING_ATTEMPTS`].
    pub(super) fn records_that_failed(&self, attempts: u32) -> u64 {
        self.by_failed_attempts.iter().skip(attempts as usize).sum()
    }

    pub(super) fn parts(&self) -> usize {
        self.slots.len()
    }

    /// Returns the approximate memory use.
    pub(super) fn bytes(&self) -> usize {
        let records = self.slots.len() * PART_BYTES + self.schedule.bytes() + self.joined.bytes();
        records + self.key_order().map_or(0, KeyOrder::bytes) + self.errors.bytes()
    }

    /// Returns the last batch that has a record in the window.
    pub(super) fn last_open(&self) -> Option<Lsn> {
        self.slots.last_key_value().map(|(part, _)| part.lsn).max(self.schedule.last_batch())
    }

    /// Returns whether the checkpoint alone would lose an acknowledgement, an attempt or a delay.
    pub(super) fn has_history(&self) -> bool {
        self.last_with_history > self.committed()
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Records that a batch has a settled record, a failed attempt or a delay.
    pub(super) fn note_history(&mut self, lsn: Lsn) {
        self.last_with_history = self.last_with_history.max(lsn);
        self.version += 1;
    }

    /// Returns the parts from `from` on in record order, as batch, indexes and state.
    pub(super) fn parts_from(&self, from: Part) -> impl Iterator<Item = (Lsn, Range<u32>, RecordState)> {
        self.slots.range(from..).map(|(part, slot)| (part.lsn, part.first..slot.end, slot.state))
    }

    pub(super) fn due_retries(&self) -> u64 {
        self.due_retries
    }

    /// Returns the parts of one of the two queues that are in record order.
    pub(super) fn queue(&self, queue: Queue) -> &BTreeSet<Part> {
        if queue == Queue::Retries { &self.retries } else { &self.waiting }
    }

    /// Returns the parts of a queue in record order, from the one that has the record `from`. [`Queue::Joined`] has its
    /// own order, and always begins with its first record.
    pub(super) fn queued(
        &self,
        queue: Queue,
        from: Part,
    ) -> impl Iterator<Item = (Lsn, Range<u32>, RecordState)> {
        let from = self.first_among(from.lsn, &(from.first..u32::MAX)).map_or(from, |(part, _)| part);
        let joined = (queue == Queue::Joined).then(|| self.joined_in_turn());
        let others = joined.is_none().then(|| self.queue(queue).range(from..));
        others
            .into_iter()
            .flatten()
            .chain(joined.into_iter().flatten())
            .filter_map(|part| self.part_at(*part))
    }

    /// Returns the waiting parts, except retries.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (Lsn, Range<u32>, RecordState)> {
        self.waiting.iter().chain(self.joined.waiting()).filter_map(|part| self.part_at(*part))
    }

    /// Returns the records of the window among `indexes` of a batch.
    pub(super) fn among(
        &self,
        lsn: Lsn,
        indexes: Range<u32>,
    ) -> impl Iterator<Item = (Range<u32>, RecordState)> {
        let first = self.first_among(lsn, &indexes).map(|(part, _)| part);
        let (start, end) = (indexes.start, indexes.end);
        let parts = first.into_iter().flat_map(|first| self.parts_from(first));
        let parts = parts.take_while(move |(of, part, _)| *of == lsn && part.start < end);
        parts.map(move |(_, part, state)| (part.start.max(start)..part.end.min(end), state))
    }

    /// Returns whether a record is in the same part as the record before it.
    pub(super) fn continues_before(&self, lsn: Lsn, index: u32) -> bool {
        !self.slots.contains_key(&Part { lsn, first: index })
    }

    /// Returns the part with the earliest deadline, if that has passed.
    pub(super) fn first_due(&self, now: Instant) -> Option<(Lsn, Range<u32>, RecordState)> {
        self.part_at(self.first_deadline().filter(|(deadline, _)| *deadline <= now)?.1)
    }

    /// Returns the earliest deadline, passed or not.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.first_deadline().map(|(deadline, _)| deadline)
    }

    /// Returns the parts that `consumer` holds, in record order. Delayed and held-back records cost no time.
    pub(super) fn held_by(&self, consumer: ConsumerId) -> Vec<(Lsn, Range<u32>, RecordState)> {
        if !self.loads.contains_key(&consumer) {
            return Vec::new();
        }
        let held = self.timeouts.iter().filter_map(|(_, part)| self.part_at(*part));
        let mut held: Vec<_> = held.filter(|(.., state)| state.holder == consumer).collect();
        held.sort_unstable_by_key(|(lsn, indexes, _)| (*lsn, indexes.start));
        held
    }

    /// Returns the delayed parts, the first due first.
    pub(super) fn delayed(&self) -> impl DoubleEndedIterator<Item = (Lsn, Range<u32>, RecordState)> {
        self.delays.iter().filter_map(|(_, part)| self.part_at(*part))
    }

    /// Returns the highest number of lost workers among the crashing parts, and a part that has it.
    pub(super) fn most_crashing(&self) -> Option<(u8, Part)> {
        self.crashing.last().copied()
    }

    /// Returns the sizes of the crashing parts with at least this many lost workers.
    pub(super) fn crashing_sizes(&self, lost_workers: u8) -> impl Iterator<Item = u32> {
        let parts = self.crashing.range((lost_workers, Part::default())..);
        parts.filter_map(|(_, part)| Some(self.slots.get(part)?.end - part.first))
    }

    pub(super) fn first_record(&self) -> Option<Part> {
        self.slots.first_key_value().map(|(part, _)| *part)
    }

    /// Returns whether failed records wait outside the order of the others.
    pub(super) fn has_failed_records(&self) -> bool {
        self.due_retries + self.records_in(Stage::Delayed) + self.records_in(Stage::Rejected) > 0
    }

    pub(super) fn state_of(&self, record: Part) -> Option<RecordState> {
        self.first_among(record.lsn, &record.indexes()).map(|(_, slot)| slot.state)
    }

    /// Returns the consumers that hold records.
    pub(super) fn loads(&self) -> impl Iterator<Item = (ConsumerId, Load)> {
        self.loads.iter().map(|(consumer, load)| (*consumer, *load))
    }

    pub(super) fn load_of(&self, consumer: ConsumerId) -> Load {
        self.loads.get(&consumer).copied().unwrap_or_default()
    }

    /// Returns by how many records the load of each consumer has changed since the last call, in order.
    pub(super) fn take_load_changes(&mut self) -> impl Iterator<Item = (ConsumerId, i64)> {
        self.load_changes.drain(..)
    }

    /// Adds records. Does nothing unless they follow all earlier ones. Call [`AckWindow::pass`] after the last part of
    /// a batch.
    pub(super) fn insert(&mut self, lsn: Lsn, indexes: Range<u32>, state: RecordState) {
        let last = self.slots.last_key_value().map(|(part, slot)| (part.lsn, slot.end));
        if lsn <= self.position || last.is_some_and(|last| last > (lsn, indexes.start)) || indexes.is_empty()
        {
            return;
        }
        self.count(lsn, state, indexes.len() as u64, true);
        self.version += 1;
        self.put(Part { lsn, first: indexes.start }, Slot { end: indexes.end, before: self.position, state });
    }

    /// Applies `change` to the records of the window among `indexes` of a batch. Returns the number of changed records.
    ///
    /// `change` receives each part's records among `indexes`, and their state.
    pub(super) fn change(
        &mut self,
        lsn: Lsn,
        mut indexes: Range<u32>,
        mut change: impl FnMut(Range<u32>, RecordState) -> Change,
    ) -> u64 {
        let mut changed = 0;
        while let Some((part, slot)) = self.first_among(lsn, &indexes) {
            let among = part.first.max(indexes.start)..slot.end.min(indexes.end);
            indexes.start = among.end;
            let state = match change(among.clone(), slot.state) {
                Change::To(state) if state != slot.state => Some(state),
                Change::Settle => None,
                Change::Keep | Change::To(_) => continue,
            };
            changed += among.len() as u64;
            self.replace(part, slot, among, state);
        }
        changed
    }

    /// Applies `change` to all parts before the batch `end` that `selects` accepts. Returns the number of changed
    /// records.
    pub(super) fn change_all(
        &mut self,
        end: Lsn,
        selects: impl Fn(RecordState) -> bool,
        mut change: impl FnMut(RecordState) -> Change,
    ) -> u64 {
        let parts = self.parts_from(Part::default()).take_while(|(lsn, ..)| *lsn < end);
        let parts: Vec<_> =
            parts.filter(|(.., state)| selects(*state)).map(|(lsn, at, _)| (lsn, at)).collect();
        parts.into_iter().map(|(lsn, indexes)| self.change(lsn, indexes, |_, state| change(state))).sum()
    }

    /// Applies `change` to the records that `consumer` holds. Returns the number of changed records.
    pub(super) fn change_held(
        &mut self,
        consumer: ConsumerId,
        mut change: impl FnMut(RecordState) -> Change,
    ) -> u64 {
        let held = self.held_by(consumer).into_iter();
        held.map(|(lsn, indexes, _)| self.change(lsn, indexes, |_, state| change(state))).sum()
    }

    /// Settles a record of the window or of the schedule.
    pub(super) fn discard(&mut self, record: Part) {
        if self.schedule.discard(record) {
            self.note_history(record.lsn);
        }
        self.change(record.lsn, record.indexes(), |_, _| Change::Settle);
    }

    fn first_deadline(&self) -> Option<(Instant, Part)> {
        self.timeouts.first().into_iter().chain(self.delays.first()).min().copied()
    }

    fn deadlines_of(&mut self, stage: Stage) -> &mut BTreeSet<(Instant, Part)> {
        if stage.is_held() { &mut self.timeouts } else { &mut self.delays }
    }

    fn set_waiting(&mut self, part: Part, state: RecordState, waits: bool) {
        let queue = match Queue::of(state) {
            Queue::Joined => return self.joined.set_waiting(part, waits),
            Queue::Retries => &mut self.retries,
            Queue::Others => &mut self.waiting,
        };
        _ = if waits { queue.insert(part) } else { queue.remove(&part) };
    }

    fn part_at(&self, part: Part) -> Option<(Lsn, Range<u32>, RecordState)> {
        self.slots.get(&part).map(|slot| (part.lsn, part.first..slot.end, slot.state))
    }

    /// Returns the first part that has one of `indexes`.
    fn first_among(&self, lsn: Lsn, indexes: &Range<u32>) -> Option<(Part, Slot)> {
        if indexes.is_empty() {
            return None;
        }
        let (start, end) = (Part { lsn, first: indexes.start }, Part { lsn, first: indexes.end });
        let holding = self.slots.range(Part::start_of(lsn)..=start).next_back();
        let found = holding
            .filter(|(_, slot)| slot.end > start.first)
            .or_else(|| self.slots.range(start..end).next());
        found.map(|(part, slot)| (*part, *slot))
    }

    /// Gives the records `among` of a part a new state, or settles them.
    fn replace(&mut self, part: Part, slot: Slot, among: Range<u32>, state: Option<RecordState>) {
        let lsn = part.lsn;
        let records = among.len() as u64;
        self.take(part);
        self.count(lsn, slot.state, records, false);
        if part.first < among.start {
            self.put(part, Slot { end: among.start, ..slot });
        }
        if among.end < slot.end {
            self.put(Part { lsn, first: among.end }, slot);
        }
        if let Some(state) = state {
            self.count(lsn, state, records, true);
            self.put(Part { lsn, first: among.start }, Slot { end: among.end, state, ..slot });
            self.version +=
                u64::from(state.stage != slot.state.stage || state.attempts != slot.state.attempts);
            let is_released = slot.state.stage.is_held() && !state.stage.is_held();
            let cancelled =
                if is_released { self.cancelled.among(lsn, &among).collect() } else { Vec::new() };
            self.reorder(lsn, among, slot.state, Some(state));
            cancelled.into_iter().for_each(|record| self.discard(record));
        } else {
            self.joined.remove(part);
            self.errors.remove(lsn, &among);
            self.note_history(lsn);
            self.reorder(lsn, among, slot.state, None);
        }
    }

    /// Stores a part, merged with the preceding one if they have the same state.
    fn put(&mut self, part: Part, slot: Slot) {
        if part.first > 0
            && !slot.state.was_scheduled
            && let Some((_, previous)) = self.slots.range_mut(Part::start_of(part.lsn)..part).next_back()
            && (previous.end, previous.state) == (part.first, slot.state)
        {
            previous.end = slot.end;
            return;
        }
        if slot.state.stage == Stage::Waiting {
            self.set_waiting(part, slot.state, true);
        }
        self.deadlines_of(slot.state.stage).extend(slot.state.deadline.map(|deadline| (deadline, part)));
        if slot.state.is_crashing() {
            self.crashing.insert((slot.state.lost_workers, part));
        }
        self.slots.insert(part, slot);
    }

    fn take(&mut self, part: Part) {
        let Some(Slot { state, .. }) = self.slots.remove(&part) else { return };
        if state.is_crashing() {
            self.crashing.remove(&(state.lost_workers, part));
        }
        if state.stage == Stage::Waiting {
            self.set_waiting(part, state, false);
        }
        if let Some(deadline) = state.deadline {
            self.deadlines_of(state.stage).remove(&(deadline, part));
        }
    }

    /// Updates the counters for records that enter or leave a state.
    fn count(&mut self, lsn: Lsn, state: RecordState, records: u64, enters: bool) {
        let change = if enters { records.cast_signed() } else { -records.cast_signed() };
        let in_stage = &mut self.records[state.stage as usize];
        *in_stage = in_stage.saturating_add_signed(change);
        if state.stage != Stage::Rejected {
            let failed = &mut self.by_failed_attempts[state.failed_attempts().min(FAILING_ATTEMPTS) as usize];
            *failed = failed.saturating_add_signed(change);
        }
        if state.stage == Stage::Waiting && state.is_retry {
            self.due_retries = self.due_retries.saturating_add_signed(change);
        }
        if enters && state.has_history() {
            self.note_history(lsn);
        }
        if !state.stage.is_held() {
            return;
        }
        let load = self.loads.entry(state.holder).or_default();
        *load.of(state.stage) = load.of(state.stage).saturating_add_signed(change);
        if *load == Load::default() {
            self.loads.remove(&state.holder);
        }
        match self.load_changes.last_mut() {
            Some((consumer, sum)) if *consumer == state.holder => *sum += change,
            _ => self.load_changes.push((state.holder, change)),
        }
    }
}

#[cfg(test)]
mod tests;
