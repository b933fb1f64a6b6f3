//! Read barriers: wait until this node has observed every append that was acknowledged on any node.
//!
//! A barrier stores an empty message in the lane and waits until the follower delivers it. One message serves all
//! callers that arrived before it was sent. A read would not be enough, because a deposed leader may answer with stale
//! data.

use super::api::PublishError;
use super::responses::unreachable;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use crate::failure::ROLLBACK_MESSAGE;
use hstream_store::{Result, StoreError};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// Time to wait for a barrier message before sending another. The message may expire before it is delivered.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The barriers of one lane.
#[derive(Debug, Default)]
pub struct Barrier {
    /// Number of barriers started.
    begun: AtomicU64,
    /// Number of the last completed barrier.
    passed: tokio::sync::Mutex<u64>,
    /// Notified when a stored barrier is not delivered, or the followed replica is missing. A consumer can send
    /// heartbeats and still deliver nothing.
    pub stalled: Notify,
    /// Whether the rollback has been logged.
    reported: AtomicBool,
}

impl Barrier {
    /// Waits until `position` covers everything stored before this call. `publish` stores the barrier message and
    /// returns its sequence.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`] after `within`, or if the servers have lost observed messages. In that case appends
    /// and reads are unsafe until the node restarts.
    pub async fn wait<F: Future<Output = Result<u64, PublishError>>>(
        &self,
        within: Duration,
        position: watch::Receiver<u64>,
        publish: impl Fn() -> F,
    ) -> Result<()> {
        let asked = self.begun.load(Ordering::Acquire);
        let deadline = Instant::now() + within;
        let passing = async {
            let mut passed = self.passed.lock().await;
            // A barrier that started after this call completed while it waited for the lock.
            if *passed > asked {
                return Ok(());
            }
            let number = self.begun.fetch_add(1, Ordering::AcqRel) + 1;
            self.pass(deadline, position, publish).await?;
            *passed = number;
            Ok(())
        };
        let late = || unreachable("catching up with the log", "the log does not answer in time");
        timeout(within, passing).await.unwrap_or_else(|_| Err(late()))
    }

    async fn pass<F: Future<Output = Result<u64, PublishError>>>(
        &self,
        deadline: Instant,
        mut position: watch::Receiver<u64>,
        publish: impl Fn() -> F,
    ) -> Result<()> {
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let before = *position.borrow();
            let reason = match publish().await {
                // If only barrier messages were lost, a retry soon passes the observed position.
                Ok(seq) if seq <= before => {
                    if !self.reported.swap(true, Ordering::Relaxed) {
                        tracing::error!(seq, before, "the log was rolled back: {ROLLBACK_MESSAGE}");
                    }
                    ROLLBACK_MESSAGE.to_owned()
                }
                Ok(seq) => {
                    match timeout(DELIVERY_TIMEOUT, position.wait_for(|position| *position >= seq)).await {
                        Ok(Ok(_)) => return Ok(()),
                        Ok(Err(_)) => return Err(StoreError::Closed),
                        Err(_) => {
                            self.stalled.notify_waiters();
                            "the consumer does not deliver stored messages".to_owned()
                        }
                    }
                }
                Err(
                    PublishError::Unclear(reason)
                    | PublishError::NotSent(reason)
                    | PublishError::Busy(reason)
                    | PublishError::Full(reason)
                    | PublishError::Unsaved(reason)
                    | PublishError::Refused(reason),
                ) => reason,
                Err(PublishError::Wrong(_)) => "an unexpected sequence conflict".to_owned(),
            };
            back_off(&mut backoff, deadline)
                .await
                .map_err(|()| unreachable("catching up with the log", &reason))?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn barrier_detects_a_log_that_rolled_back() {
        let position = watch::Sender::new(50);
        let barrier = Barrier::default();
        let within = Duration::from_secs(5);
        let lost = barrier.wait(within, position.subscribe(), async || Ok(20)).await.unwrap_err();
        assert!(lost.to_string().contains("start this node again"), "{lost}");
        let next = AtomicU64::new(49);
        let moving = async || {
            let seq = next.fetch_add(1, Ordering::Relaxed);
            position.send_if_modified(|position| seq > std::mem::replace(position, seq.max(*position)));
            Ok(seq)
        };
        barrier.wait(within, position.subscribe(), moving).await.unwrap();
        assert_eq!(*position.borrow(), 51, "not before it is further than ever");
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_barrier_notifies_the_follower() {
        let position = watch::Sender::new(0);
        let barrier = Barrier::default();
        let stalled = barrier.stalled.notified();
        let waited = barrier.wait(Duration::from_secs(5), position.subscribe(), async || Ok(7)).await;
        assert!(matches!(waited, Err(StoreError::Unreachable(_))), "{waited:?}");
        stalled.await;
    }
}
