//! Pauses and resumes delivery to the application.

use super::Consumer;
use super::shared::ConsumerShared;
use std::sync::atomic::Ordering;

impl Consumer {
    /// Pauses delivery until [`resume`](Self::resume): [`next_batch`](Self::next_batch) waits, and
    /// [`run`](Self::run) calls no handler, neither for the next record of a batch nor for a retry.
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
        self.0.shared.resumes.notify_waiters();
    }

    /// Whether delivery is paused.
    pub fn is_paused(&self) -> bool {
        self.0.shared.is_paused()
    }
}

impl ConsumerShared {
    /// Waits while the consumer is paused. Returns false if delivery ends first.
    pub(super) async fn resumed(&self) -> bool {
        while self.is_paused() {
            // Register before checking again, so that no notification is missed.
            let resume = self.resumes.notified();
            if !self.is_paused() {
                break;
            }
            // Boxed, to keep the future of every handler call small.
            let is_resumed = Box::pin(async {
                tokio::select! {
                    () = resume => true,
                    () = self.handlers.stopping.cancelled() => false,
                    () = self.prefetch.closed() => false,
                }
            });
            if !is_resumed.await {
                return false;
            }
        }
        true
    }
}
