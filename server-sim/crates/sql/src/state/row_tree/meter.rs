//! Counts the memory of all versions of a tree.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Debug, Default)]
pub(super) struct Meter {
    /// The sum of all charges.
    live: AtomicUsize,
    /// The size of the newest version.
    current: AtomicUsize,
}

impl Meter {
    pub(super) fn set_current(&self, bytes: usize) {
        self.current.store(bytes, Relaxed);
    }

    pub(super) fn pinned(&self) -> usize {
        self.live.load(Relaxed).saturating_sub(self.current.load(Relaxed))
    }
}

/// Counts the size of an allocation until it is dropped.
#[derive(Debug)]
pub(super) struct Charge {
    pub(super) meter: Arc<Meter>,
    bytes: usize,
}

impl Charge {
    pub(super) fn new(meter: &Arc<Meter>, bytes: usize) -> Charge {
        meter.live.fetch_add(bytes, Relaxed);
        Charge { meter: meter.clone(), bytes }
    }

    pub(super) fn resize(&mut self, bytes: usize) {
        self.meter.live.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
        self.bytes = bytes;
    }
}

impl Clone for Charge {
    fn clone(&self) -> Charge {
        Charge::new(&self.meter, self.bytes)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}
