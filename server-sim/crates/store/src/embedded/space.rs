//! Divides the free disk space among appends, compaction and the metadata.
//!
//! Appends leave at least half of the reserve, and compaction borrows up to three quarters of that half. That is too
//! little to copy a full segment, so the last segments before the disk is full are smaller.

use super::shared::Shared;
use crate::StoreError;
use crate::condition::Priority;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Segments are smaller by this factor while space is low.
pub const SMALL_SEGMENT_DIVISOR: u64 = 4;
/// Space is low if appends have room for fewer full segments than this.
const LOW_SEGMENTS: u64 = 2;
/// Compaction leaves this fraction of the reserve for trims and the metadata.
const METADATA_DIVISOR: u64 = 8;
/// While space is tight, a copy must free this fraction of its input, and this fraction of a full segment.
const MIN_GAIN_DIVISORS: (u64, u64) = (16, 256);
/// Readings that can be reused. They are far from full, and of a real disk: a simulated one may get a limit.
const AMPLE_BYTES: Range<u64> = (1 << 30)..u64::MAX;
const MAX_READING_AGE: Duration = Duration::from_secs(1);

/// The free space at one moment.
#[derive(Debug, Clone, Copy)]
pub struct Space {
    /// `None` if it is unknown. A write then fails by itself.
    free: Option<u64>,
    reserve: u64,
    segment: u64,
}

impl Space {
    pub fn of(shared: &Shared) -> Space {
        let reserve = shared.options.reserve_bytes;
        // A compaction returns the space that it has borrowed, so it must not make appends fail.
        let max_borrowed = reserve - Priority::Freeing.share_of(reserve) - reserve / METADATA_DIVISOR;
        let borrowed = shared.copied_bytes.load(Ordering::Relaxed).min(max_borrowed);
        let free = shared.disk.free_space().ok().map(|free| free.saturating_add(borrowed));
        *shared.last_free.lock() = free.map(|free| (free, Instant::now()));
        Space::with(shared, free)
    }

    /// Like [`Space::of`], without a system call if the last write has just found ample space.
    pub fn recent(shared: &Shared) -> Space {
        let last = *shared.last_free.lock();
        match last {
            Some((free, at)) if AMPLE_BYTES.contains(&free) && at.elapsed() < MAX_READING_AGE => {
                Space::with(shared, Some(free))
            }
            _ => Space::of(shared),
        }
    }

    fn with(shared: &Shared, free: Option<u64>) -> Space {
        Space {
            free,
            reserve: shared.options.reserve_bytes,
            segment: u64::from(shared.options.segment_bytes),
        }
    }

    fn kept_from(self, priority: Priority) -> u64 {
        self.reserve - priority.share_of(self.reserve)
    }

    /// Returns the bytes that appends of a priority may still take.
    pub fn room(self, priority: Priority) -> Option<u64> {
        Some(self.free?.saturating_sub(self.kept_from(priority)))
    }

    /// Returns the error for appends that do not fit.
    pub fn refusal(self, bytes: u64, priority: Priority) -> Option<StoreError> {
        let free = self.free?;
        let kept = self.kept_from(priority);
        (self.room(priority)? < bytes).then(|| {
            StoreError::DiskFull(format!(
                "{free} bytes are free and {kept} are kept for trims and checkpoints; trim or delete streams, \
                 or give it more space"
            ))
        })
    }

    /// Returns the maximum size of a compaction's output.
    pub fn room_for_copy(self) -> u64 {
        self.free.map_or(u64::MAX, |free| free.saturating_sub(self.reserve / METADATA_DIVISOR))
    }

    /// Whether segments must be small, and compaction must not be throttled.
    pub fn is_low(self) -> bool {
        self.room(Priority::Normal).is_some_and(|room| room < LOW_SEGMENTS * self.segment)
    }

    /// Whether appends are about to fail.
    pub fn is_tight(self) -> bool {
        self.room(Priority::Normal).is_some_and(|room| room < self.segment / SMALL_SEGMENT_DIVISOR)
    }

    /// Whether a lack of space justifies a copy that shrinks `total` bytes to `kept`.
    pub fn justifies_copy(self, total: u64, kept: u64) -> bool {
        let min_gain = (total / MIN_GAIN_DIVISORS.0).max(self.segment / MIN_GAIN_DIVISORS.1);
        self.is_tight() && total.saturating_sub(kept) > min_gain
    }
}
