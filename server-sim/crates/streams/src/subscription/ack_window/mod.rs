//! The ack window: the delivered but unacknowledged records of one shard of a subscription.
//!
//! Each part in flight, which is a batch or a slice of one, has a 64-byte slot in a queue in record order. A
//! part tracks individual records only while it is partly acknowledged. Completed slots are removed once they
//! make up half of the queue. Each slot stores the LSN delivered before it, so the oldest slot determines the
//! checkpoint, however many later records are acknowledged.
//!
//! Deadlines almost always ascend, so they are kept in a queue. The exceptions go in a sorted set.

mod held_back;
mod reports;

pub(super) use held_back::Due;

use super::ConsumerId;
use super::attempt::{Attempts, Stage};
use super::unacked::UnackedRecords;
use hstream_store::Lsn;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::{Range, RangeInclusive};
use std::time::Duration;
use tokio::time::Instant;

/// Number of stale slots or deadlines tolerated before a clean-up, in addition to one per live part.
const STALE_SLACK: usize = 64;

/// Identifies a batch, or a slice of one, by its first record. Its records share a deadline and attempt
/// count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Part {
    pub(super) lsn: Lsn,
    pub(super) first: u32,
}

/// The consumer that a part was sent to, and the number of that message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Delivery {
    pub(super) consumer: ConsumerId,
    pub(super) message: u64,
    /// Whether the consumer sends delivery reports.
    pub(super) reports: bool,
}

/// Nanoseconds since the window was created. Half the size of an `Instant`, and enough for 584 years.
type Tick = u64;

/// Acknowledged records after a shard's checkpoint, as batches with index ranges.
pub(super) type AckedAhead = Vec<(Lsn, Range<u32>)>;

#[derive(Debug, Clone)]
struct Slot {
    lsn: Lsn,
    /// The last batch that was delivered or skipped before this one.
    before: Lsn,
    /// The consumer that last received the part.
    holder: ConsumerId,
    message: u64,
    deadline: Tick,
    /// Index of its first record in the batch.
    first: u32,
    records: u32,
    /// Number of unacknowledged records. 0 means that the part is complete.
    open: u32,
    attempts: Attempts,
}

impl Slot {
    fn part(&self) -> Part {
        Part { lsn: self.lsn, first: self.first }
    }

    /// Returns the index after its last record.
    fn end(&self) -> u32 {
        self.first + self.records
    }
}

/// The parts and records that one consumer holds.
#[derive(Debug, Default)]
struct ConsumerLoad {
    parts: usize,
    records: u64,
}

/// The unacknowledged deliveries of one shard, with their deadlines and holders.
#[derive(Debug)]
pub(super) struct AckWindow {
    /// The first slot is in flight. Later ones may be complete.
    slots: VecDeque<Slot>,
    /// Number of complete slots.
    done: usize,
    /// Unacknowledged records of partly acknowledged parts, indexed from the start of the part.
    partly: HashMap<Part, UnackedRecords>,
    /// Ascending deadlines. An entry is stale if its slot is complete or has another deadline.
    queue: VecDeque<(Tick, Part)>,
    /// Out-of-order deadlines. These are never stale.
    aside: BTreeSet<(Tick, Part)>,
    /// The load of each consumer that holds parts.
    held: HashMap<ConsumerId, ConsumerLoad>,
    /// Last LSN delivered completely, or skipped.
    position: Lsn,
    unacked: u64,
    epoch: Instant,
}

impl AckWindow {
    /// Creates a window in which everything up to and including `done` is acknowledged.
    pub(super) fn new(done: Lsn, now: Instant) -> Self {
        AckWindow {
            slots: VecDeque::new(),
            done: 0,
            partly: HashMap::new(),
            queue: VecDeque::new(),
            aside: BTreeSet::new(),
            held: HashMap::new(),
            position: done,
            unacked: 0,
            epoch: now,
        }
    }

    /// Everything up to and including this LSN is acknowledged. Never moves back.
    pub(super) fn committed(&self) -> Lsn {
        self.slots.front().map_or(self.position, |slot| slot.before)
    }

    /// Everything up to and including this LSN was delivered completely or skipped.
    pub(super) fn position(&self) -> Lsn {
        self.position
    }

    /// Records in flight.
    pub(super) fn unacked(&self) -> u64 {
        self.unacked
    }

    /// Parts in flight.
    pub(super) fn parts(&self) -> usize {
        self.slots.len() - self.done
    }

    /// Returns the last batch that has an unacknowledged record.
    pub(super) fn last_open(&self) -> Option<Lsn> {
        self.slots.iter().rev().find(|slot| slot.open > 0).map(|slot| slot.lsn)
    }

    /// Records a first delivery. Call [`AckWindow::pass`] after the last part of the batch.
    ///
    /// Does nothing unless the records follow everything delivered so far.
    pub(super) fn deliver(&mut self, lsn: Lsn, records: Range<u32>, to: Delivery, deadline: Instant) {
        let behind = self
            .slots
            .back()
            .is_some_and(|last| (last.lsn, last.first + last.records) > (lsn, records.start));
        if lsn <= self.position || behind || records.is_empty() {
            return;
        }
        let (first, records) = (records.start, records.end - records.start);
        let deadline = self.tick(deadline);
        let before = self.position;
        let (holder, message, attempts) = (to.consumer, to.message, Attempts::first(to.reports));
        let slot = Slot { lsn, before, holder, message, deadline, first, records, open: records, attempts };
        self.slots.push_back(slot);
        self.queue_deadline(deadline, Part { lsn, first });
        self.take_hold(to.consumer, records);
        self.unacked += u64::from(records);
    }

    /// Advances the delivery position to `lsn`. Records up to there that are not in flight count as
    /// acknowledged.
    pub(super) fn pass(&mut self, lsn: Lsn) {
        self.position = self.position.max(lsn);
    }

    /// Acknowledges one record. Returns its holder if it was in flight.
    pub(super) fn ack(&mut self, lsn: Lsn, index: u32) -> Option<ConsumerId> {
        let at =
            self.slots.partition_point(|slot| slot.part() <= Part { lsn, first: index }).checked_sub(1)?;
        let slot = self.slots.get_mut(at)?;
        if slot.lsn != lsn || slot.open == 0 || index - slot.first >= slot.records {
            return None;
        }
        let index = index - slot.first;
        if slot.records > 1 {
            let partly = self.partly.entry(slot.part()).or_insert_with(|| UnackedRecords::all(slot.records));
            if !partly.close(index, slot.records, slot.open) {
                return None;
            }
        }
        slot.open -= 1;
        self.unacked -= 1;
        let (holder, done) = (slot.holder, slot.open == 0);
        self.release(holder, done, 1);
        if done {
            self.finish(at);
        }
        Some(holder)
    }

    /// Acknowledges the part that starts at the first of `records`, if `records` covers all of it.
    ///
    /// Returns the index of its last record, its holder, and the number of newly acknowledged records.
    pub(super) fn ack_part(
        &mut self,
        lsn: Lsn,
        records: RangeInclusive<u32>,
    ) -> Option<(u32, ConsumerId, u32)> {
        let part = Part { lsn, first: *records.start() };
        let slot = self.slots.get(self.find(part)?)?;
        let last = slot.first + (slot.records - 1);
        if !records.contains(&last) {
            return None;
        }
        let (holder, open) = self.drop_part(part)?;
        Some((last, holder, open))
    }

    /// Acknowledges a whole part. Returns its holder and the number of newly acknowledged records.
    pub(super) fn drop_part(&mut self, part: Part) -> Option<(ConsumerId, u32)> {
        let at = self.find(part)?;
        let slot = self.slots.get_mut(at)?;
        let (holder, open) = (slot.holder, std::mem::take(&mut slot.open));
        self.unacked -= u64::from(open);
        self.release(holder, true, open);
        self.finish(at);
        Some((holder, open))
    }

    /// Returns up to about `most` runs of acknowledged records that precede an unacknowledged one in their
    /// batch.
    ///
    /// `rest` is the first undelivered record of a partly delivered batch.
    pub(super) fn acked_before_open(&self, rest: Option<Part>, max: usize) -> AckedAhead {
        let mut acked = Vec::new();
        // The first record not examined yet.
        let mut next = Part { lsn: 0, first: 0 };
        let mut look_at = |lsn: Lsn, open: Range<u32>| {
            let from = if next.lsn == lsn { next.first } else { 0 };
            next = Part { lsn, first: open.end };
            if from < open.start {
                acked.push((lsn, from..open.start));
            }
            acked.len() < max
        };
        for slot in self.slots.iter().filter(|slot| slot.open > 0) {
            let end = slot.first + slot.records;
            let more = match self.partly.get(&slot.part()) {
                None => look_at(slot.lsn, slot.first..end),
                Some(open) => {
                    let ranges = open.ranges().into_iter();
                    ranges.fold(true, |_, open| {
                        look_at(slot.lsn, slot.first + open.start..slot.first + open.end)
                    })
                }
            };
            if !more {
                return acked;
            }
        }
        if let Some(rest) = rest {
            look_at(rest.lsn, rest.first..rest.first);
        }
        acked
    }

    /// Returns the unacknowledged records of a part, as indexes in its batch.
    pub(super) fn open(&self, part: Part) -> Option<Vec<Range<u32>>> {
        let slot = self.slots.get(self.find(part)?)?;
        let in_batch = |open: Range<u32>| slot.first + open.start..slot.first + open.end;
        Some(match self.partly.get(&part) {
            None => std::iter::once(in_batch(0..slot.records)).collect(),
            Some(open) => open.ranges().into_iter().map(in_batch).collect(),
        })
    }

    /// The consumer that a part in flight last went to, and the number of that message.
    pub(super) fn last_delivery(&self, part: Part) -> Option<(ConsumerId, u64)> {
        self.slots.get(self.find(part)?).map(|slot| (slot.holder, slot.message))
    }

    /// The attempts of a part in flight.
    pub(super) fn attempts(&self, part: Part) -> Option<Attempts> {
        self.slots.get(self.find(part)?).map(|slot| slot.attempts)
    }

    /// Returns the part with the earliest expired deadline.
    pub(super) fn first_due(&mut self, now: Instant) -> Option<Part> {
        let now = self.tick(now);
        self.first_deadline().filter(|(deadline, _)| *deadline <= now).map(|(_, part)| part)
    }

    /// Returns the earliest deadline, expired or not.
    pub(super) fn next_deadline(&mut self) -> Option<Instant> {
        let (deadline, _) = self.first_deadline()?;
        self.epoch.checked_add(Duration::from_nanos(deadline))
    }

    /// Gives a part in flight another deadline.
    pub(super) fn postpone(&mut self, part: Part, deadline: Instant) {
        let deadline = self.tick(deadline);
        let Some(slot) = self.find(part).and_then(|at| self.slots.get_mut(at)) else { return };
        let old = std::mem::replace(&mut slot.deadline, deadline);
        self.aside.remove(&(old, part));
        self.queue_deadline(deadline, part);
    }

    /// Records a redelivery. Returns the previous holder and the number of unacknowledged records.
    pub(super) fn redeliver(
        &mut self,
        part: Part,
        to: Delivery,
        deadline: Instant,
    ) -> Option<(ConsumerId, u32)> {
        self.postpone(part, deadline);
        let slot = self.find(part).and_then(|at| self.slots.get_mut(at))?;
        let from = std::mem::replace(&mut slot.holder, to.consumer);
        slot.message = to.message;
        slot.attempts = slot.attempts.sent(to.reports);
        let open = slot.open;
        self.release(from, true, open);
        self.take_hold(to.consumer, open);
        Some((from, open))
    }

    /// Makes the parts that were sent to `consumer` in message `from` or later due, in record order.
    pub(super) fn expire(&mut self, consumer: ConsumerId, from: u64, now: Instant) {
        let now = self.tick(now);
        // An abandoned part was already sent, possibly in an earlier call of its consumer.
        let is_unsent = |slot: &Slot| slot.message >= from && slot.attempts.stage != Stage::Abandoned;
        self.reschedule(consumer, |slot| (from == 0 || is_unsent(slot)).then_some(now));
    }

    /// Gives the parts of `consumer` the deadline that `change` returns, if any. Parts with the same deadline are due in their order.
    fn reschedule(&mut self, consumer: ConsumerId, mut change: impl FnMut(&mut Slot) -> Option<Tick>) {
        if !self.held.contains_key(&consumer) {
            return;
        }
        for slot in self.slots.iter_mut().filter(|slot| slot.open > 0 && slot.holder == consumer) {
            if let Some(deadline) = change(slot) {
                let old = std::mem::replace(&mut slot.deadline, deadline);
                self.aside.remove(&(old, slot.part()));
                self.aside.insert((deadline, slot.part()));
            }
        }
    }

    /// Returns the consumers that hold parts.
    pub(super) fn holders(&self) -> impl Iterator<Item = ConsumerId> {
        self.held.keys().copied()
    }

    /// Returns the number of unacknowledged records that `consumer` holds.
    pub(super) fn held_by(&self, consumer: ConsumerId) -> u64 {
        self.held.get(&consumer).map_or(0, |held| held.records)
    }

    fn tick(&self, at: Instant) -> Tick {
        Tick::try_from(at.saturating_duration_since(self.epoch).as_nanos()).unwrap_or(Tick::MAX)
    }

    /// Position of a part in flight.
    fn find(&self, part: Part) -> Option<usize> {
        let at = self.slots.partition_point(|slot| slot.part() < part);
        self.slots.get(at).filter(|slot| slot.part() == part && slot.open > 0).map(|_| at)
    }

    fn queue_deadline(&mut self, deadline: Tick, part: Part) {
        if self.queue.back().is_some_and(|(last, _)| *last > deadline) {
            self.aside.insert((deadline, part));
            return;
        }
        self.queue.push_back((deadline, part));
        if self.queue.len() > 2 * self.parts() + STALE_SLACK {
            let mut queue = std::mem::take(&mut self.queue);
            queue.retain(|entry| self.is_current(entry));
            self.queue = queue;
        }
    }

    fn is_current(&self, (deadline, part): &(Tick, Part)) -> bool {
        self.find(*part).and_then(|at| self.slots.get(at)).is_some_and(|slot| slot.deadline == *deadline)
    }

    fn first_deadline(&mut self) -> Option<(Tick, Part)> {
        while let Some(first) = self.queue.front() {
            if self.is_current(first) {
                break;
            }
            self.queue.pop_front();
        }
        let candidates = [self.queue.front(), self.aside.first()];
        candidates.into_iter().flatten().min().copied()
    }

    /// Cleans up after a part is fully acknowledged.
    fn finish(&mut self, at: usize) {
        if let Some(slot) = self.slots.get(at) {
            self.partly.remove(&slot.part());
            self.aside.remove(&(slot.deadline, slot.part()));
        }
        self.done += 1;
        while self.slots.front().is_some_and(|slot| slot.open == 0) {
            self.slots.pop_front();
            self.done -= 1;
        }
        if self.slots.is_empty() {
            // All queued deadlines are stale. Also release the capacity left over from a burst.
            self.queue.clear();
            self.queue.shrink_to(STALE_SLACK);
            self.slots.shrink_to(STALE_SLACK);
            self.partly.shrink_to(STALE_SLACK);
        }
        // The remaining slots keep their `before`, because everything between them is acknowledged.
        if self.done > self.parts() + STALE_SLACK {
            self.slots.retain(|slot| slot.open > 0);
            self.slots.shrink_to(2 * self.slots.len() + STALE_SLACK);
            self.done = 0;
        }
    }

    fn take_hold(&mut self, consumer: ConsumerId, records: u32) {
        let held = self.held.entry(consumer).or_default();
        held.parts += 1;
        held.records += u64::from(records);
    }

    fn release(&mut self, consumer: ConsumerId, part: bool, records: u32) {
        if let Some(held) = self.held.get_mut(&consumer) {
            held.parts -= usize::from(part);
            held.records -= u64::from(records);
            if held.parts == 0 {
                self.held.remove(&consumer);
            }
        }
    }
}

#[cfg(test)]
mod tests;
