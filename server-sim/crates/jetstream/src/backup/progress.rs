//! The progress of a running backup.

use std::sync::atomic::{AtomicU64, Ordering};

/// The byte counters of a running backup.
#[derive(Debug, Default)]
pub struct Progress {
    pub(super) copied: AtomicU64,
    pub(super) total: AtomicU64,
}

impl Progress {
    /// Returns the number of bytes read so far.
    pub fn copied(&self) -> u64 {
        self.copied.load(Ordering::Relaxed)
    }

    /// Returns the size of the store in bytes at the start of the backup.
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }
}
