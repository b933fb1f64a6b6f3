//! The progress of a running backup.

use std::sync::atomic::{AtomicU64, Ordering};

/// How far it is.
#[derive(Debug, Default)]
pub struct Progress {
    pub(super) copied: AtomicU64,
    pub(super) total: AtomicU64,
}

impl Progress {
    /// Bytes that were read so far.
    pub fn copied(&self) -> u64 {
        self.copied.load(Ordering::Relaxed)
    }

    /// Bytes that the store had at the beginning.
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }
}
