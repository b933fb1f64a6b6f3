//! Waits for the state machine to offer records, or to let them start.

use super::deliveries::{Begin, Deliveries, Take, Taken};
use super::shared::ConsumerShared;
use crate::error::Result;
use futures::FutureExt as _;
use std::pin::pin;
use tokio::time::Instant;

/// Counts a caller as waiting until it is dropped.
struct Waiting<'a> {
    shared: &'a ConsumerShared,
    is_counted: bool,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.is_counted {
            self.shared.with(|deliveries| deliveries.set_waiting(false));
        }
    }
}

impl ConsumerShared {
    /// Repeats `attempt` until it yields records. Returns `None` once delivery has ended. Cancel safe.
    pub(super) async fn take(
        &self,
        mut attempt: impl FnMut(&mut Deliveries, Instant) -> Take,
    ) -> Result<Option<Taken>> {
        let mut waiting = Waiting { shared: self, is_counted: false };
        loop {
            let mut available = pin!(self.available.notified());
            let take = self.with(|deliveries| {
                if waiting.is_counted {
                    deliveries.set_waiting(false);
                }
                let take = attempt(deliveries, Instant::now());
                waiting.is_counted = matches!(take, Take::Wait);
                if waiting.is_counted {
                    deliveries.set_waiting(true);
                    // Register under the lock, so that no notification is missed.
                    if available.as_mut().enable() {
                        available.set(self.available.notified());
                        available.as_mut().enable();
                    }
                }
                take
            });
            match take {
                Take::Ready(taken) => return Ok(Some(taken)),
                Take::Decode(batches) => batches.decode(),
                Take::Wait => available.await,
                Take::End(error) => return error.map_or(Ok(None), Err),
            }
        }
    }

    /// Waits for up to `max` records, and starts their attempt. Cancel safe.
    pub(super) async fn pull(&self, max: impl Fn() -> usize) -> Result<Option<Taken>> {
        self.take(|deliveries, now| start(deliveries.pull(max(), now), deliveries, now)).await
    }

    /// Takes the records that wait for a full batch, after a pull has timed out. With `starts`, it starts their
    /// attempt.
    pub(super) fn pull_unfilled(&self, starts: bool) -> Option<Result<Option<Taken>>> {
        if self.settings.batch_limits.wait.is_zero() {
            return None;
        }
        let take = self.take(|deliveries, now| match deliveries.pull_now(now) {
            take if starts => start(take, deliveries, now),
            take => take,
        });
        take.now_or_never()
    }

    /// Waits while `check` says [`Begin::Later`]. Returns whether the records may start.
    pub(super) async fn when_ready(&self, check: impl Fn(&mut Deliveries, Instant) -> Begin) -> bool {
        loop {
            let changed = self.changed.notified();
            match self.with(|deliveries| check(deliveries, Instant::now())) {
                Begin::Later => changed.await,
                begin => return begin == Begin::Now,
            }
        }
    }
}

fn start(take: Take, deliveries: &mut Deliveries, now: Instant) -> Take {
    if let Take::Ready(taken) = &take {
        deliveries.pulled(taken.key, now);
    }
    take
}
