//! Which message a frame expects before it: the last one of its shard, or the last one of the whole lane. Pure.
//!
//! To compare the first, the servers load that message with all its batches. The second is a number that they have at hand. If
//! the shard's last message is also the lane's, a frame that expects the second lands only where the first would let it.

use async_nats::HeaderMap;
use std::time::Duration;
use tokio::time::Instant;

/// So many frames in a row must have landed right behind each other before the next one expects the lane's last message: if
/// another message comes between, the frame has to be sent again.
const MIN_STREAK: u32 = 8;
/// How long frames may go on like that until one expects the shard's last message again. Only that one finds out that nothing
/// is left of the shard: a node of release 0.6 may have deleted it.
const MAX_STREAK_AGE: Duration = Duration::from_secs(1);

/// Names the sequence of the last message of a subject.
pub const LAST_SUBJECT_SEQUENCE: &str = "Nats-Expected-Last-Subject-Sequence";
/// Names the sequence of the last message of a stream.
const LAST_STREAM_SEQUENCE: &str = "Nats-Expected-Last-Sequence";

/// The message that a frame expects before it, by its sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precondition {
    /// It is the last one of the frame's shard.
    OfShard(u64),
    /// It is the last one of the lane, and of the shard.
    OfLane(u64),
}

impl Precondition {
    /// Adds the header that tells the servers.
    pub fn write_to(self, headers: &mut HeaderMap) {
        match self {
            Precondition::OfShard(seq) => headers.insert(LAST_SUBJECT_SEQUENCE, seq.to_string()),
            Precondition::OfLane(seq) => headers.insert(LAST_STREAM_SEQUENCE, seq.to_string()),
        }
    }
}

/// The frames that a node has just stored in a shard, one after the other.
#[derive(Debug, Default)]
pub struct AppendStreak {
    /// Sequence of the last one.
    last: u64,
    /// How many of them had no other message of the lane between them.
    frames: u32,
    /// When one was sent that expected the shard's last message.
    looked: Option<Instant>,
}

impl AppendStreak {
    /// What a frame expects that is to land behind `after`, the last message of its shard.
    pub fn next(&mut self, after: u64, now: Instant) -> Precondition {
        let looked = self.looked.is_some_and(|looked| now < looked + MAX_STREAK_AGE);
        if looked && self.last == after && self.frames >= MIN_STREAK {
            return Precondition::OfLane(after);
        }
        self.looked = Some(now);
        Precondition::OfShard(after)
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
        let mut row = AppendStreak::default();
        let mut last = 100;
        let mut land = |row: &mut AppendStreak, between: u64, now| {
            let (after, expected) = (last, row.next(last, now));
            last += 1 + between;
            row.landed(after, last);
            match expected {
                Precondition::OfShard(seq) => (seq == after).then_some(false),
                Precondition::OfLane(seq) => (seq == after).then_some(true),
            }
        };
        for _ in 0..MIN_STREAK {
            assert_eq!(land(&mut row, 0, now), Some(false));
        }
        assert_eq!(land(&mut row, 0, now), Some(true));
        // Another message came between.
        assert_eq!(land(&mut row, 1, now), Some(true));
        for _ in 0..MIN_STREAK {
            assert_eq!(land(&mut row, 0, now), Some(false));
        }
        let later = now + MAX_STREAK_AGE;
        assert_eq!([now, later, later].map(|now| land(&mut row, 0, now)), [true, false, true].map(Some));
        // Another node has appended.
        assert_eq!(row.next(500, later), Precondition::OfShard(500));
    }
}
