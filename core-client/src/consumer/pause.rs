//! Holding back what was received.

use super::Consumer;
use std::sync::atomic::Ordering;

impl Consumer {
    /// Gives out no more batches until [`resume`](Self::resume): [`next_batch`](Self::next_batch) waits, and
    /// [`run`](Self::run) calls no further handler. The consumer stays attached, receives ahead as far as its options allow and
    /// sends acknowledgements. Batches that wait count as no attempt. After the ack timeout they go to another consumer, if there is one.
    pub fn pause(&self) {
        self.0.shared.paused.store(true, Ordering::Release);
    }

    /// Goes on after [`pause`](Self::pause).
    pub fn resume(&self) {
        self.0.shared.paused.store(false, Ordering::Release);
        self.0.shared.prefetch.wake_waiters();
        self.0.shared.suspects.wake_waiters();
    }

    /// Whether it is paused.
    pub fn is_paused(&self) -> bool {
        self.0.shared.paused.load(Ordering::Acquire)
    }
}
