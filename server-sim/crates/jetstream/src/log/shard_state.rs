//! The state of a shard, derived from its observed messages. It performs no I/O.

use super::frame_header::FrameHeader;
use super::lsn::{self, EMPTY_TAIL};
use super::totals::Totals;
use hstream_store::Lsn;

/// The observed state of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardState {
    /// Sequence of its last message, which is the next message's precondition. 0 until one is observed.
    pub last: u64,
    /// LSN of its last batch.
    pub tail: Lsn,
    /// Append time of that batch.
    pub time_ms: u64,
    /// Whether its last message is a mark, so that it has no data.
    pub marked: bool,
    /// Sequence of its last frame that holds stamps; 0 if there is none.
    pub stamped: u64,
    /// Everything up to this LSN is gone.
    pub trimmed: Lsn,
    /// Sequence of the trim record; 0 if there is none.
    pub trim_seq: u64,
    /// The running totals up to the tail.
    pub totals: Totals,
}

/// The effect of a message on the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The message was already known.
    None,
    /// The message is the shard's new last one.
    Next {
        /// Whether stamps before it may have been missed.
        skipped: bool,
    },
    /// Only the trim point changed.
    Trim,
}

impl Default for ShardState {
    fn default() -> Self {
        ShardState {
            last: 0,
            tail: EMPTY_TAIL,
            time_ms: 0,
            marked: false,
            stamped: 0,
            trimmed: EMPTY_TAIL,
            trim_seq: 0,
            totals: Totals::at(EMPTY_TAIL),
        }
    }
}

impl ShardState {
    /// Applies a message. A shard's messages arrive in sequence order, but may be repeated or skipped.
    pub fn apply(&mut self, seq: u64, frame_header: &FrameHeader) -> Change {
        if let FrameHeader::Trim(up_to) = frame_header {
            if seq <= self.trim_seq {
                return Change::None;
            }
            self.trim_seq = seq;
            self.trimmed = self.trimmed.max(*up_to);
            return Change::Trim;
        }
        if seq <= self.last || matches!(frame_header, FrameHeader::Fence { .. }) {
            if let FrameHeader::Frame(frame) = frame_header
                && seq == self.last
            {
                // This node's own frame, now delivered with its server timestamp.
                self.time_ms = self.time_ms.min(frame.time_ms);
            }
            return Change::None;
        }
        self.last = seq;
        let before = self.stamped;
        match frame_header {
            FrameHeader::Frame(frame) => {
                if frame.first {
                    self.trimmed = self.trimmed.max(frame.prev);
                }
                self.totals = frame.totals.unwrap_or_else(|| {
                    let before = if frame.prev == self.tail { self.totals } else { Totals::at(frame.prev) };
                    before.after(frame.amount_from(0))
                });
                self.tail = frame.last(seq);
                // Not the maximum, because an earlier clock may have been fast.
                self.time_ms = frame.time_ms;
                self.marked = false;
                self.stamped = if frame.is_stamped() { seq } else { before.max(frame.stamped) };
                Change::Next { skipped: frame.stamped > before }
            }
            FrameHeader::Mark(mark) => {
                self.tail = self.tail.max(mark.tail.unwrap_or_else(|| lsn::lsn(seq, 0)));
                self.time_ms = self.time_ms.max(mark.time_ms);
                self.marked = true;
                self.totals = Totals::at(self.tail);
                self.trimmed = self.trimmed.max(self.tail);
                self.stamped = before.max(mark.stamped);
                Change::Next { skipped: mark.stamped > before }
            }
            FrameHeader::Trim(_) | FrameHeader::Fence { .. } => Change::None,
        }
    }

    /// Applies an unreadable message, assuming that it was a full frame with stamps.
    pub fn apply_unreadable(&mut self, seq: u64) -> Change {
        if seq <= self.last {
            return Change::None;
        }
        (self.last, self.stamped, self.marked) = (seq, seq, false);
        self.tail = self.tail.max(lsn::lsn(seq, lsn::MAX_FRAME_BATCHES - 1));
        self.totals = Totals::at(self.tail);
        Change::Next { skipped: true }
    }

    /// Whether any message of the shard has been observed.
    pub fn is_initialised(&self) -> bool {
        self.last != 0
    }
}

#[cfg(test)]
mod tests {
    use super::super::frame_header::{Batch, Frame, Mark};
    use super::*;
    use hstream_store::ProducerStamp;

    fn frame(stamped: u64, stamps: bool) -> FrameHeader {
        let stamp = stamps.then_some(ProducerStamp { id: 1, epoch: 0, sequence: 0 });
        let batch = Batch { len: 1, crc: 0, records: 1, stamp };
        FrameHeader::Frame(Frame {
            id: 1,
            first: false,
            totals: None,
            keys: Default::default(),
            prev: EMPTY_TAIL,
            prev_ms: 0,
            time_ms: 9,
            stamped,
            batches: vec![batch; 3],
        })
    }

    fn mark(tail: Option<Lsn>) -> FrameHeader {
        FrameHeader::Mark(Mark { id: 1, tail, time_ms: 4, stamped: 0 })
    }

    #[test]
    fn frames_advance_the_tail_and_marks_advance_the_trim_point() {
        let mut known = ShardState::default();
        assert!(!known.is_initialised());
        assert_eq!(known.apply(3, &mark(Some(EMPTY_TAIL))), Change::Next { skipped: false });
        assert_eq!((known.tail, known.trimmed, known.marked), (EMPTY_TAIL, EMPTY_TAIL, true));
        known.apply(5, &frame(0, false));
        assert_eq!((known.tail, known.marked, known.time_ms), (lsn::lsn(5, 2), false, 9));
        known.apply(8, &mark(Some(lsn::lsn(5, 2))));
        assert_eq!((known.tail, known.trimmed, known.time_ms), (lsn::lsn(5, 2), lsn::lsn(5, 2), 9));
    }

    #[test]
    fn first_frame_after_a_missed_mark_sets_the_trim_point() {
        let mut known = ShardState::default();
        known.apply(5, &frame(0, false));
        let FrameHeader::Frame(next) = frame(0, false) else { unreachable!() };
        let first = Frame { first: true, prev: lsn::lsn(7, 1), ..next };
        known.apply(9, &FrameHeader::Frame(first));
        assert_eq!((known.trimmed, known.tail), (lsn::lsn(7, 1), lsn::lsn(9, 2)));
    }

    #[test]
    fn stale_messages_do_not_move_the_state_back() {
        let mut known = ShardState::default();
        known.apply(5, &frame(0, false));
        known.apply(6, &FrameHeader::Trim(lsn::lsn(5, 1)));
        let now = known;
        assert_eq!(known.apply(5, &frame(0, false)), Change::None);
        assert_eq!(known.apply(6, &FrameHeader::Trim(lsn::lsn(2, 1))), Change::None);
        assert_eq!(known.apply(7, &FrameHeader::Trim(lsn::lsn(2, 1))), Change::Trim);
        assert_eq!(known, ShardState { trim_seq: 7, ..now });
        // A mark from a node with an older view.
        known.apply(9, &mark(Some(EMPTY_TAIL)));
        assert_eq!(known.tail, now.tail);
    }

    #[test]
    fn shard_time_is_that_of_the_last_frame() {
        let at = |time_ms| {
            let FrameHeader::Frame(frame) = frame(0, false) else { unreachable!() };
            FrameHeader::Frame(Frame { time_ms, ..frame })
        };
        let mut known = ShardState::default();
        for (seq, time_ms) in [(5, 9000), (5, 400), (5, 9000), (6, 9000), (7, 500), (6, 300)] {
            known.apply(seq, &at(time_ms));
        }
        assert_eq!(known.time_ms, 500);
        known.apply(7, &at(450));
        assert_eq!(known.time_ms, 450);
    }

    #[test]
    fn mark_without_a_tail_uses_its_own_sequence_as_the_tail() {
        let mut known = ShardState::default();
        known.apply(100, &mark(None));
        assert_eq!((known.tail, known.trimmed), (lsn::lsn(100, 0), lsn::lsn(100, 0)));
    }

    #[test]
    fn missed_stamps_are_detected_without_false_alarms() {
        let mut known = ShardState::default();
        assert_eq!(known.apply(5, &frame(0, true)), Change::Next { skipped: false });
        assert_eq!(known.stamped, 5);
        assert_eq!(known.apply(6, &frame(5, false)), Change::Next { skipped: false });
        // Frames 7 and 8 were missed. Only frame 8 had stamps.
        assert_eq!(known.apply(9, &frame(8, false)), Change::Next { skipped: true });
        assert_eq!(known.stamped, 8);
    }
}
