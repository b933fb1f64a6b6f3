//! Pauses and resumes delivery to the application.

use super::Consumer;

impl Consumer {
    /// Pauses delivery until [`resume`](Self::resume): [`next_batch`](Self::next_batch) waits, and
    /// [`run`](Self::run) calls no handler, neither for the next record of a batch nor for a retry.
    ///
    /// The consumer stays attached, fills its prefetch buffer and sends acknowledgements. Buffered batches do
    /// not count as delivery attempts. After the ack timeout they go to another consumer, if there is one.
    pub fn pause(&self) {
        self.0.shared.with(|deliveries| deliveries.set_paused(true));
    }

    /// Resumes delivery after [`pause`](Self::pause).
    pub fn resume(&self) {
        self.0.shared.with(|deliveries| deliveries.set_paused(false));
    }

    /// Whether delivery is paused.
    pub fn is_paused(&self) -> bool {
        self.0.shared.with(|deliveries| deliveries.is_paused())
    }
}
