//! Chooses a frame's precondition: the last sequence of its shard, or that of the whole lane.
//!
//! To check the shard's sequence, the servers load that message with all its batches. The lane's sequence is already in
//! memory. If the shard's last message is also the lane's, the lane precondition is at least as strict.

use async_nats::HeaderMap;
use std::time::Duration;
use tokio::time::Instant;

/// Number of consecutive frames after which the lane precondition is used. Any interleaved message then forces a
/// resend.
const MIN_STREAK: u32 = 8;
/// Maximum time between two frames with the shard precondition. Only that one detects a purged shard if no message
/// has followed the purge.
const MAX_STREAK_AGE: Duration = Duration::from_secs(1);

/// The header for the expected last sequence of a subject.
pub const LAST_SUBJECT_SEQUENCE: &str = "Nats-Expected-Last-Subject-Sequence";
/// The header for the expected last sequence of a stream.
const LAST_STREAM_SEQUENCE: &str = "Nats-Expected-Last-Sequence";

/// The sequence of the message that a frame must follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precondition {
    /// The last message of the frame's shard.
    OfShard(u64),
    /// The last message of both the lane and the shard.
    OfLane(u64),
}

impl Precondition {
    /// Adds the matching NATS header.
    pub fn write_to(self, headers: &mut HeaderMap) {
        match self {
            Precondition::OfShard(seq) => headers.insert(LAST_SUBJECT_SEQUENCE, seq.to_string()),
            Precondition::OfLane(seq) => headers.insert(LAST_STREAM_SEQUENCE, seq.to_string()),
        }
    }
}

/// Tracks the consecutive frames that this node has stored in a shard.
#[derive(Debug, Default)]
pub struct AppendStreak {
    /// Sequence of the last frame.
    last: u64,
    /// Number of frames without another lane message in between.
    frames: u32,
    /// When the shard precondition was last used.
    looked: Option<Instant>,
}

impl AppendStreak {
    /// Returns the precondition of a frame that follows `after`, the shard's last message.
    pub fn next(&mut self, after: u64, now: Instant) -> Precondition {
        let looked = self.looked.is_some_and(|looked| now < looked + MAX_STREAK_AGE);
        if looked && self.last == after && self.frames >= MIN_STREAK {
            return Precondition::OfLane(after);
        }
        self.looked = Some(now);
        Precondition::OfShard(after)
    }

    /// Records that the frame following `after` was stored at `seq`.
    pub fn landed(&mut self, after: u64, seq: u64) {
        self.frames = if seq == after + 1 { self.frames.saturating_add(1) } else { 0 };
        self.last = seq;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lane_precondition_is_used_only_during_an_append_streak() {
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
        // Another message was stored in between.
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
