//! Which message a frame expects before it: the last one of its shard, or the last one of the whole lane. Pure.
//!
//! To compare the first, the servers load that message with all its batches. The second is a number that they have at hand. If
//! the shard's last message is also the lane's, a frame that expects the second lands only where the first would let it.

use async_nats::HeaderMap;
use std::time::Duration;
use tokio::time::Instant;

/// So many frames in a row must have landed right behind each other before the next one expects the lane's last message: if
/// another message comes between, the frame has to be sent again.
const IN_A_ROW: u32 = 8;
/// How long frames may go on like that until one expects the shard's last message again. Only that one finds out that nothing
/// is left of the shard: a node of release 0.6 may have deleted it.
const WITHOUT_LOOK: Duration = Duration::from_secs(1);

/// Names the sequence of the last message of a subject.
pub const OF_SUBJECT: &str = "Nats-Expected-Last-Subject-Sequence";
/// Names the sequence of the last message of a stream.
const OF_STREAM: &str = "Nats-Expected-Last-Sequence";

/// The message that a frame expects before it, by its sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// It is the last one of the frame's shard.
    OfShard(u64),
    /// It is the last one of the lane, and of the shard.
    OfLane(u64),
}

impl Expected {
    /// Adds the header that tells the servers.
    pub fn tell(self, headers: &mut HeaderMap) {
        match self {
            Expected::OfShard(seq) => headers.insert(OF_SUBJECT, seq.to_string()),
            Expected::OfLane(seq) => headers.insert(OF_STREAM, seq.to_string()),
        }
    }
}

/// The frames that a node has just stored in a shard, one after the other.
#[derive(Debug, Default)]
pub struct Row {
    /// Sequence of the last one.
    last: u64,
    /// How many of them had no other message of the lane between them.
    frames: u32,
    /// When one was sent that expected the shard's last message.
    looked: Option<Instant>,
}

impl Row {
    /// What a frame expects that is to land behind `after`, the last message of its shard.
    pub fn next(&mut self, after: u64, now: Instant) -> Expected {
        let looked = self.looked.is_some_and(|looked| now < looked + WITHOUT_LOOK);
        if looked && self.last == after && self.frames >= IN_A_ROW {
            return Expected::OfLane(after);
        }
        self.looked = Some(now);
        Expected::OfShard(after)
    }

    /// A frame that was to land behind `after` has landed at `seq`.
    pub fn landed(&mut self, after: u64, seq: u64) {
        self.frames = if seq == after + 1 { self.frames.saturating_add(1) } else { 0 };
        self.last = seq;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frames_that_follow_each_other_closely_expect_the_last_message_of_the_lane() {
        let now = Instant::now();
        let mut row = Row::default();
        let mut last = 100;
        let mut land = |row: &mut Row, between: u64, now| {
            let (after, expected) = (last, row.next(last, now));
            last += 1 + between;
            row.landed(after, last);
            match expected {
                Expected::OfShard(seq) => (seq == after).then_some(false),
                Expected::OfLane(seq) => (seq == after).then_some(true),
            }
        };
        for _ in 0..IN_A_ROW {
            assert_eq!(land(&mut row, 0, now), Some(false));
        }
        assert_eq!(land(&mut row, 0, now), Some(true));
        // Another message came between.
        assert_eq!(land(&mut row, 1, now), Some(true));
        for _ in 0..IN_A_ROW {
            assert_eq!(land(&mut row, 0, now), Some(false));
        }
        let later = now + WITHOUT_LOOK;
        assert_eq!([now, later, later].map(|now| land(&mut row, 0, now)), [true, false, true].map(Some));
        // Another node has appended.
        assert_eq!(row.next(500, later), Expected::OfShard(500));
    }
}
