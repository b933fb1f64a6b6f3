//! Seeing everything that was written before.
//!
//! Servers answer reads from what they have, which may be old: a follower lags, and one that led until a moment ago does not know
//! of its successor. So whoever has to see everything writes a mark, which a majority takes and which has a place in the
//! order of all changes, and waits until that comes out of the consumer. Those who ask at the same time share one.
//!
//! That a mark came does not say that everything before it did. The servers keep the last change of a key only: what was replaced
//! before its turn never comes, and what replaced it may stand behind the mark. A missing change is seen by its number, and
//! what replaced it was stored by then. So the next mark stands behind that. When nothing was missing from the moment a mark was
//! written until it came, everything before it is there.

use super::message;
use super::state::MetaState;
use super::write::SendOutcome;
use crate::backoff::back_off;
use crate::failure::{NoResponse, ROLLBACK_MESSAGE};
use hstream_store::Backoff;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Marks of one node, each of which takes the place of the one so many before it: by then that has come everywhere.
const MAX_MARKS: u64 = 64;

/// Pauses before a mark is written again.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(20);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(200);

/// A mark that does not come out of the consumer for so long says that something is wrong with that.
const CONSUMER_STALL_TIMEOUT: Duration = Duration::from_secs(1);

impl MetaState {
    /// Waits until the mirror has everything that was written before this call, by whomever.
    pub(super) async fn fresh(&self, deadline: Instant) -> Result<(), NoResponse> {
        let number = self.barrier.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let late = |why: &str| NoResponse { sent: false, why: why.to_owned() };
        let turn = timeout_at(deadline, self.barrier.turn.lock()).await;
        let _turn = turn.map_err(|_| late("the metadata do not come forward"))?;
        if self.barrier.served.load(Ordering::SeqCst) >= number {
            return Ok(());
        }
        let mut passed = 0;
        loop {
            let asked = self.barrier.asked.load(Ordering::SeqCst);
            let missed = self.mirror.missed();
            match self.pass(deadline).await {
                Err(_) if passed > 0 && !self.mirror.is_ahead() => {
                    return Err(late("the metadata change faster than they come through"));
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

    /// Writes a mark and waits until it comes.
    async fn pass(&self, deadline: Instant) -> Result<(), NoResponse> {
        let before = self.mirror.position();
        let mut mark = self.write_mark(deadline).await?;
        // If all that is missing are marks, the next ones are further.
        while mark <= before {
            if self.mirror.is_ahead() || Instant::now() + MAX_RETRY_DELAY >= deadline {
                return Err(self.rolled_back());
            }
            tokio::time::sleep(FIRST_RETRY_DELAY).await;
            mark = self.write_mark(deadline).await?;
        }
        // A consumer that is alive and brings nothing is replaced, mostly in time for a second try.
        let stall_deadline =
            (Instant::now() + CONSUMER_STALL_TIMEOUT.max(self.connection.timeout() / 3)).min(deadline);
        if !self.mirror.reached(mark, stall_deadline).await {
            // Only one that listens now: the next one must not be taken for it.
            self.again.notify_waiters();
            if !self.mirror.reached(mark, deadline).await {
                let why = "changes of the metadata do not come through".to_owned();
                return Err(NoResponse { sent: false, why });
            }
        }
        // Other nodes may have written so much since that marks say nothing of it.
        if self.mirror.is_ahead() {
            return Err(self.rolled_back());
        }
        Ok(())
    }

    fn rolled_back(&self) -> NoResponse {
        if !self.barrier.warned.swap(true, Ordering::Relaxed) {
            tracing::error!("the metadata went back: {ROLLBACK_MESSAGE}");
        }
        NoResponse { sent: false, why: ROLLBACK_MESSAGE.to_owned() }
    }

    /// Writes a mark and returns its place.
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
