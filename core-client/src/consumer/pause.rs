//! Pauses and resumes delivery to the application.

use super::Consumer;
use std::sync::atomic::Ordering;

impl Consumer {
    /// Pauses delivery until [`resume`](Self::resume): [`next_batch`](Self::next_batch) waits, and
    /// [`run`](Self::run) starts no handler.
    ///
    /// The consumer stays attached, fills its prefetch buffer and sends acknowledgements. Buffered batches do
    /// not count as delivery attempts. After the ack timeout they go to another consumer, if there is one.
    pub fn pause(&self) {
        self.0.shared.paused.store(true, Ordering::Release);
    }

    /// Resumes delivery after [`pause`](Self::pause).
    pub fn resume(&self) {
        self.0.shared.paused.store(false, Ordering::Release);
        self.0.shared.prefetch.wake_waiters();
        self.0.shared.suspects.wake_waiters();
    }

    /// Whether delivery is paused.
    pub fn is_paused(&self) -> bool {
        self.0.shared.paused.load(Ordering::Acquire)
    }
}
