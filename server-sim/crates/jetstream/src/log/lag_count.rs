//! Counts the data between a position and the tail from the frames after that position. It performs no I/O.
//!
//! The first frame with totals that are comparable to the tail's completes the count. Frames of earlier releases have
//! none and are added up, to a limit. The rest is then estimated from its number of frames.

use super::frame_header::Frame;
use super::lag_index::Point;
use super::lsn;
use super::shard_state::ShardState;
use super::totals::Amount;
use hstream_store::Lsn;

/// Maximum frames and bytes that one count adds up.
pub const MAX_COUNTED_FRAMES: u64 = 2048;
const MAX_COUNTED_BYTES: i64 = 8 << 20;
/// How long an exact and an estimated count stay valid although their first frame has expired.
const EXACT_TRUST_MS: u64 = 5_000;
const ESTIMATE_TRUST_MS: u64 = 300_000;

/// A count in progress.
#[derive(Debug)]
pub struct Count {
    after: Lsn,
    /// The state of the shard when the count began.
    known: ShardState,
    /// LSN and append time of the first batch after the position.
    first: Option<(Lsn, u64)>,
    /// The frames that were added up, and their data after the position.
    frames: u64,
    counted: Amount,
    /// The data between those frames and the tail, once it is known.
    rest: Option<Amount>,
    /// Number of stored frames after the counted ones, as the servers report it.
    pub frames_left: u64,
}

impl Count {
    /// Begins to count the data after `after`.
    pub fn new(after: Lsn, known: ShardState) -> Count {
        Count { after, known, first: None, frames: 0, counted: Amount::default(), rest: None, frames_left: 0 }
    }

    /// Whether the count is exact and needs no more frames.
    pub fn is_complete(&self) -> bool {
        self.rest.is_some()
    }

    /// Whether the count has added up as much as it may.
    pub fn is_at_limit(&self) -> bool {
        self.frames >= MAX_COUNTED_FRAMES || self.counted.bytes >= MAX_COUNTED_BYTES
    }

    /// Adds the next stored frame.
    pub fn add(&mut self, seq: u64, frame: &Frame) {
        let last = frame.last(seq);
        if self.is_complete() || last <= self.after {
            return;
        }
        if last > self.known.tail {
            self.rest = Some(Amount::default());
            return;
        }
        let first = lsn::lsn(seq, 0).max(self.after + 1);
        self.first.get_or_insert((first, frame.time_ms));
        self.frames += 1;
        self.counted = self.counted + frame.amount_from(lsn::index(first));
        let at_tail = self.known.totals;
        self.rest = match frame.totals {
            Some(totals) if totals.since == at_tail.since => Some(at_tail.amount - totals.amount),
            _ if last == at_tail.since => Some(at_tail.amount),
            _ => (last == self.known.tail).then(Amount::default),
        };
    }

    /// Returns the point for the position and the origin of its totals, or `None` if no frame was found.
    pub fn finish(self, now_ms: u64) -> Option<(Point, Lsn)> {
        let (to, time_ms) = self.first?;
        let at_tail = self.known.totals;
        let rest = self.rest.unwrap_or_else(|| {
            let of_frames = |frames: u64| self.counted.times(frames as f64 / self.frames as f64);
            match self.frames_left.checked_sub(at_tail.frames) {
                Some(without_totals) => at_tail.amount + of_frames(without_totals),
                None => of_frames(self.frames_left),
            }
        });
        let is_estimate = !self.is_complete();
        let trusted_until_ms = now_ms + if is_estimate { ESTIMATE_TRUST_MS } else { EXACT_TRUST_MS };
        let before = at_tail.amount - rest - self.counted;
        Some((Point { from: self.after, to, before, time_ms, is_estimate, trusted_until_ms }, at_tail.since))
    }
}
