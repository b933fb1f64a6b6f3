//! Parts that no consumer holds: delayed, rejected, or blocked by an earlier record of their key.

use super::{AckWindow, Part, Slot, Tick};
use crate::subscription::ConsumerId;
use crate::subscription::attempt::{Attempts, Stage};
use hstream_store::Lsn;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;
use tokio::time::Instant;

/// The deadline of a part that waits for an event. It is in no queue of deadlines.
const NO_DEADLINE: Tick = Tick::MAX;

/// When a part without a holder becomes due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::subscription) enum Due {
    /// Immediately. Such parts are delivered in record order.
    Now,
    At(Instant),
    Never,
}

impl AckWindow {
    /// Adds records that have not been sent. They must follow everything in the window.
    pub(in crate::subscription) fn admit(
        &mut self,
        lsn: Lsn,
        indexes: Range<u32>,
        attempts: Attempts,
        due: Due,
    ) {
        let (first, records) = (indexes.start, indexes.end - indexes.start);
        let (holder, message, before, deadline) = (ConsumerId::NONE, u64::MAX, self.position, NO_DEADLINE);
        self.slots.push_back(Slot {
            lsn,
            before,
            holder,
            message,
            deadline,
            first,
            records,
            open: records,
            attempts,
        });
        self.take_hold(holder, records);
        self.unacked += u64::from(records);
        self.set_due(Part { lsn, first }, due);
    }

    /// Takes a part from its consumer. Returns that consumer and the number of unacknowledged records.
    pub(in crate::subscription) fn hold_back(
        &mut self,
        part: Part,
        attempts: Attempts,
        due: Due,
    ) -> Option<(ConsumerId, u32)> {
        let slot = self.slot_mut(part)?;
        (slot.attempts, slot.message) = (attempts, u64::MAX);
        let (from, open) = (std::mem::replace(&mut slot.holder, ConsumerId::NONE), slot.open);
        self.release(from, true, open);
        self.take_hold(ConsumerId::NONE, open);
        self.set_due(part, due);
        Some((from, open))
    }

    /// Makes a blocked record due. Returns false if it is acknowledged.
    pub(in crate::subscription) fn unblock(&mut self, record: Part) -> bool {
        let Some(slot) = self.slot_mut(record) else { return false };
        slot.attempts.stage = Stage::Queued;
        self.set_due(record, Due::Now);
        true
    }

    /// Bypasses the queue of deadlines, where one long delay would put all later ack timeouts out of order.
    fn set_due(&mut self, part: Part, due: Due) {
        let deadline = match due {
            Due::Now => 0,
            Due::At(at) => self.tick(at),
            Due::Never => NO_DEADLINE,
        };
        let Some(slot) = self.slot_mut(part) else { return };
        let old = std::mem::replace(&mut slot.deadline, deadline);
        self.aside.remove(&(old, part));
        if deadline != NO_DEADLINE {
            self.aside.insert((deadline, part));
        }
    }

    /// Returns the deadline of a part, or `None` if it has none or is acknowledged.
    pub(in crate::subscription) fn deadline(&self, part: Part) -> Option<Instant> {
        let tick = self.slots.get(self.find(part)?)?.deadline;
        self.epoch.checked_add(Duration::from_nanos(tick)).filter(|_| tick != NO_DEADLINE)
    }

    /// Returns the indexes of all records of a part, acknowledged or not.
    pub(in crate::subscription) fn indexes(&self, part: Part) -> Option<RangeInclusive<u32>> {
        self.slots.get(self.find(part)?).map(|slot| slot.first..=slot.end() - 1)
    }

    /// Returns the parts in flight in record order, with their attempts.
    pub(in crate::subscription) fn open_parts(&self) -> impl Iterator<Item = (Part, Attempts)> {
        self.slots.iter().filter(|slot| slot.open > 0).map(|slot| (slot.part(), slot.attempts))
    }
}
