//! Applies delivery reports to an ack window by starting, returning and splitting parts.

use super::{AckWindow, Part, Slot};
use crate::subscription::ConsumerId;
use crate::subscription::attempt::{Attempts, Departure, Stage};
use crate::subscription::unacked::{UnackedRecords, count};
use hstreamdb_proto::id_runs::Run;
use std::ops::Range;
use tokio::time::Instant;

impl AckWindow {
    /// Returns the parts that hold unacknowledged records of `run` and that `applies` accepts.
    ///
    /// With `may_split`, a part that also has other unacknowledged records is split first.
    pub(in crate::subscription) fn parts_of(
        &mut self,
        run: Run,
        may_split: bool,
        applies: impl Fn(ConsumerId, Attempts) -> bool,
    ) -> Vec<Part> {
        let (lsn, end) = (run.batch_id, run.last.saturating_add(1));
        let overlapping = |window: &Self| -> Vec<Part> {
            let from = window.slots.partition_point(|slot| (slot.lsn, slot.end()) <= (lsn, run.first));
            let slots = window.slots.range(from..).take_while(|slot| slot.lsn == lsn && slot.first < end);
            slots
                .filter(|slot| slot.open > 0 && applies(slot.holder, slot.attempts))
                .map(Slot::part)
                .collect()
        };
        let mut parts = overlapping(self);
        // Only the first and the last one can reach beyond the run.
        let mut edges: Vec<Part> = parts.first().into_iter().chain(parts.last()).copied().collect();
        edges.dedup();
        let mut was_split = false;
        for part in edges {
            let open = self.open(part).unwrap_or_default();
            if !open.iter().any(|open| open.start < end && run.first < open.end) {
                parts.retain(|other| *other != part);
            } else if may_split {
                was_split |= self.split(part, &[run.first, end]);
            }
        }
        if was_split {
            parts = overlapping(self);
            let is_in_run = |open: &Range<u32>| open.start < end && run.first < open.end;
            parts.retain(|part| self.open(*part).is_some_and(|open| open.iter().any(is_in_run)));
        }
        parts
    }

    /// Begins or extends an attempt of a part at `consumer`. Returns its former holder and the number of its open records.
    pub(in crate::subscription) fn start(
        &mut self,
        part: Part,
        consumer: ConsumerId,
        attempts: Attempts,
        deadline: Instant,
    ) -> Option<(ConsumerId, u32)> {
        self.postpone(part, deadline);
        let slot = self.slot_mut(part)?;
        slot.attempts = attempts;
        let (from, open) = (std::mem::replace(&mut slot.holder, consumer), slot.open);
        if from != consumer {
            // The part arrived in an earlier call, so it is not in this call's outbox.
            slot.message = u64::MAX;
            self.release(from, true, open);
            self.take_hold(consumer, open);
        }
        Some((from, open))
    }

    /// Makes a part due for redelivery without counting an attempt.
    pub(in crate::subscription) fn withdraw(&mut self, part: Part, now: Instant) {
        self.postpone(part, now);
        if let Some(slot) = self.slot_mut(part) {
            slot.attempts = slot.attempts.withdrawn();
        }
    }

    /// Makes all parts due that wait in the buffer of `consumer`. True if there were any.
    pub(in crate::subscription) fn revoke(&mut self, consumer: ConsumerId, now: Instant) -> bool {
        let now = self.tick(now);
        let due = self.first_deadline().map_or(now, |(first, _)| first.min(now));
        let mut any = false;
        self.reschedule(consumer, |slot| {
            (slot.attempts.stage == Stage::Prefetched).then(|| {
                slot.attempts = slot.attempts.returned();
                any = true;
                due
            })
        });
        any
    }

    /// Returns the number of unacknowledged records that the application of `consumer` has started.
    pub(in crate::subscription) fn started_by(&self, consumer: ConsumerId) -> u64 {
        let started = self.slots.iter().filter(|slot| slot.holder == consumer && slot.attempts.is_started());
        started.map(|slot| u64::from(slot.open)).sum()
    }

    /// Handles the departure of a reporting consumer. Its messages from `first_unsent` on were never sent.
    pub(in crate::subscription) fn abandon(
        &mut self,
        consumer: ConsumerId,
        departure: Departure,
        first_unsent: u64,
    ) {
        // Deadlines of prefetched parts were extended one by one. A common one restores the order of the shard.
        let held = self.slots.iter().filter(|slot| slot.open > 0 && slot.holder == consumer);
        let transmitted = held.filter(|slot| slot.message < first_unsent);
        let latest = transmitted.map(|slot| slot.deadline).max();
        self.reschedule(consumer, |slot| {
            let was_prefetched = slot.attempts.stage == Stage::Prefetched;
            slot.attempts = slot.attempts.departed(departure, slot.message < first_unsent);
            latest.filter(|_| was_prefetched)
        });
    }

    /// Splits a due part for its next delivery: its records before `end` stay together, the others form parts of `portion` open records.
    pub(in crate::subscription) fn portion(&mut self, part: Part, end: u32, portion: u32) {
        let Some(open) = self.open(part) else { return };
        let rest = open.into_iter().flatten().filter(|index| *index >= end);
        let cuts: Vec<u32> = rest.step_by(portion.max(1) as usize).collect();
        if let Some(slot) = self.slot_mut(part) {
            slot.attempts = slot.attempts.returned();
        }
        self.split(part, &cuts);
    }

    /// Splits a part before each of the sorted indexes in `cuts`. Returns false if only one piece results.
    ///
    /// Each piece has unacknowledged records, and the first keeps the part's key.
    fn split(&mut self, part: Part, cuts: &[u32]) -> bool {
        let (Some(at), Some(open)) = (self.find(part), self.open(part)) else { return false };
        let pieces = pieces(open, cuts);
        let Some(whole) = self.slots.get(at).filter(|_| pieces.len() > 1).cloned() else { return false };
        let mut behind = self.slots.split_off(at + 1);
        self.slots.pop_back();
        self.partly.remove(&part);
        let mut first = whole.first;
        for (number, open) in pieces.iter().enumerate() {
            let next = pieces.get(number + 1).and_then(|next| next.first());
            let end = next.map_or(whole.end(), |next| next.start);
            let slot = Slot { first, records: end - first, open: count(open), ..whole };
            if slot.open < slot.records {
                let ranges = open.iter().map(|open| (open.start - first, open.end - first));
                self.partly.insert(slot.part(), UnackedRecords::Ranges(ranges.collect()));
            }
            self.aside.insert((slot.deadline, slot.part()));
            self.slots.push_back(slot);
            first = end;
        }
        self.slots.append(&mut behind);
        if let Some(held) = self.held.get_mut(&whole.holder) {
            held.parts += pieces.len() - 1;
        }
        true
    }

    pub(super) fn slot_mut(&mut self, part: Part) -> Option<&mut Slot> {
        self.find(part).and_then(|at| self.slots.get_mut(at))
    }
}

/// Groups sorted ranges, with a new group at each of the sorted `cuts`. No group is empty.
fn pieces(open: Vec<Range<u32>>, cuts: &[u32]) -> Vec<Vec<Range<u32>>> {
    let (mut pieces, mut piece) = (Vec::new(), Vec::new());
    let mut cuts = cuts.iter().copied().peekable();
    for mut range in open {
        while let Some(cut) = cuts.next_if(|cut| *cut < range.end) {
            if cut > range.start {
                piece.push(range.start..cut);
                range.start = cut;
            }
            pieces.push(std::mem::take(&mut piece));
        }
        piece.push(range);
    }
    pieces.push(piece);
    pieces.retain(|piece| !piece.is_empty());
    pieces
}
