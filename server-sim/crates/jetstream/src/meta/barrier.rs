//! Read barriers for the metadata: wait until the mirror reflects all earlier writes.
//!
//! A server may answer a read from stale state, because a follower lags or a leader was deposed. A reader therefore
//! writes a mark, which a majority commits in order with all changes, and waits until the consumer delivers it.
//! Concurrent readers share one mark.
//!
//! The delivery of a mark does not imply that all earlier changes were delivered. The servers keep only the last change
//! of each key, and the change that replaced an undelivered one may follow the mark. A gap in the sequences reveals
//! this. The replacement is stored by then, so the next mark follows it. The mirror is complete once no gap appears
//! between writing a mark and receiving it.

use super::message;
use super::state::MetaState;
use super::write::SendOutcome;
use crate::backoff::back_off;
use crate::failure::{NoResponse, ROLLBACK_MESSAGE};
use hstream_store::Backoff;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Number of mark subjects that a node cycles through. A mark has reached all nodes before its subject is reused.
const MAX_MARKS: u64 = 64;

/// Back-off for writing a mark.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(20);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Minimum wait for the delivery of a mark before the consumer is considered stalled.
const CONSUMER_STALL_TIMEOUT: Duration = Duration::from_secs(1);

impl MetaState {
    /// Waits until the mirror reflects every write of any node before this call.
    pub(super) async fn fresh(&self, deadline: Instant) -> Result<(), NoResponse> {
        let number = self.barrier.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let late = |why: &str| NoResponse { sent: false, why: why.to_owned() };
        let lock = timeout_at(deadline, self.barrier.lock.lock()).await;
        let _guard = lock.map_err(|_| late("an earlier read of the metadata is still waiting"))?;
        if self.barrier.served.load(Ordering::SeqCst) >= number {
            return Ok(());
        }
        let mut passed = 0;
        loop {
            let asked = self.barrier.asked.load(Ordering::SeqCst);
            let missed = self.mirror.missed();
            match self.pass(deadline).await {
                Err(_) if passed > 0 && !self.mirror.is_ahead() => {
                    return Err(late("the metadata changes faster than this node receives it"));
                }
                outcome => outcome?,
            }
            if self.mirror.missed() == missed {
                self.barrier.served.fetch_max(asked, Ordering::SeqCst);
                return Ok(());
            }
            passed += 1;
        }
    }

    /// Writes a mark and waits for its delivery.
    async fn pass(&self, deadline: Instant) -> Result<(), NoResponse> {
        let before = self.mirror.position();
        let mut mark = self.write_mark(deadline).await?;
        // If only marks were lost, a retry soon passes the observed position.
        while mark <= before {
            if self.mirror.is_ahead() || Instant::now() + MAX_RETRY_DELAY >= deadline {
                return Err(self.rolled_back());
            }
            tokio::time::sleep(FIRST_RETRY_DELAY).await;
            mark = self.write_mark(deadline).await?;
        }
        // Replace a stalled consumer early enough for a second attempt.
        let stall_deadline =
            (Instant::now() + CONSUMER_STALL_TIMEOUT.max(self.connection.timeout() / 3)).min(deadline);
        if !self.mirror.reached(mark, stall_deadline).await {
            // Notify only the current consumer. A stored permit would also end its successor.
            self.again.notify_waiters();
            if !self.mirror.reached(mark, deadline).await {
                let why = "this node receives no metadata changes".to_owned();
                return Err(NoResponse { sent: false, why });
            }
        }
        // Other nodes may have written so much since a rollback that the mark's sequence does not reveal it.
        if self.mirror.is_ahead() {
            return Err(self.rolled_back());
        }
        Ok(())
    }

    fn rolled_back(&self) -> NoResponse {
        if !self.barrier.warned.swap(true, Ordering::Relaxed) {
            tracing::error!("the metadata was rolled back: {ROLLBACK_MESSAGE}");
        }
        NoResponse { sent: false, why: ROLLBACK_MESSAGE.to_owned() }
    }

    /// Writes a mark and returns its sequence.
    pub(super) async fn write_mark(&self, deadline: Instant) -> Result<u64, NoResponse> {
        let mut backoff = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        loop {
            let number = self.barrier.marks.fetch_add(1, Ordering::Relaxed) % MAX_MARKS;
            let mark = format!("{}.{number}", self.mark);
            let sent = self.send(mark, message::barrier(), bytes::Bytes::new(), deadline).await;
            let why = match sent {
                SendOutcome::Stored(version) => return Ok(version),
                SendOutcome::Lost(lost) => lost.why,
                SendOutcome::Conflict(_) => "a mark was refused".to_owned(),
                SendOutcome::Refused(error) => error.to_string(),
            };
            back_off(&mut backoff, deadline).await.map_err(|()| NoResponse { sent: false, why })?;
        }
    }
}
