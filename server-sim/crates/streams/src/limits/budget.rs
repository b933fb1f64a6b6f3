//! A memory budget shared by the calls of a node.

use super::{LogThrottle, Usage};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Interval at which a waiter checks for stalled connections.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A byte budget that is granted in request order.
///
/// Responses that the transport still buffers are tracked by connection. When the budget is exhausted,
/// connections that have left a response unread for longer than `stall` are closed, so that waiters make
/// progress.
#[derive(Debug)]
pub struct Budget {
    room: Arc<Semaphore>,
    total: usize,
    stall: Duration,
    unread: Mutex<UnreadResponses>,
    closed: LogThrottle,
}

#[derive(Debug, Default)]
struct UnreadResponses {
    next: u64,
    /// Oldest first.
    entries: BTreeMap<u64, (Instant, CancellationToken)>,
}

/// A reservation from a [`Budget`], released on drop.
#[derive(Debug)]
pub struct Charge {
    permit: Option<OwnedSemaphorePermit>,
    budget: Arc<Budget>,
}

/// A charge for data that the transport buffers until the peer reads it.
#[derive(Debug)]
pub(super) struct InTransport {
    number: u64,
    charge: Charge,
}

impl Budget {
    /// Creates a budget of `total` bytes.
    pub fn new(total: usize, stall: Duration) -> Arc<Self> {
        let total = total.min(u32::MAX as usize);
        Arc::new(Budget {
            room: Arc::new(Semaphore::new(total)),
            total,
            stall,
            unread: Mutex::default(),
            closed: LogThrottle::default(),
        })
    }

    fn permits(&self, bytes: usize) -> u32 {
        // A request larger than the budget takes all of it.
        u32::try_from(bytes.min(self.total)).unwrap_or(u32::MAX)
    }

    /// Returns the current usage, labelled with `limit`.
    pub fn usage(&self, limit: &'static str) -> Usage {
        let used = self.total.saturating_sub(self.room.available_permits());
        Usage { limit, used: used as u64, most: self.total as u64, refused: None }
    }

    /// Reserves `bytes`, waiting until they are available.
    pub async fn reserve(self: &Arc<Self>, bytes: usize) -> Charge {
        let acquired = self.room.clone().acquire_many_owned(self.permits(bytes));
        tokio::pin!(acquired);
        loop {
            tokio::select! {
                // The semaphore is never closed.
                permit = &mut acquired => return Charge { permit: permit.ok(), budget: self.clone() },
                () = tokio::time::sleep(STALL_CHECK_INTERVAL) => self.close_stalled(),
            }
        }
    }

    /// Returns whether `bytes` are available now. If not, closes stalled connections.
    pub fn has_room(&self, bytes: usize) -> bool {
        let room = self.room.available_permits() >= bytes.min(self.total);
        if !room {
            self.close_stalled();
        }
        room
    }

    /// Reserves `bytes` if they are available and no other caller is waiting.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        match self.room.clone().try_acquire_many_owned(self.permits(bytes)) {
            Ok(permit) => Some(Charge { permit: Some(permit), budget: self.clone() }),
            Err(_) => {
                self.close_stalled();
                None
            }
        }
    }

    /// Closes the connections that have left a response unread for too long.
    fn close_stalled(&self) {
        let now = Instant::now();
        let unread = self.unread.lock();
        let old = unread.entries.values().take_while(|(since, _)| now >= *since + self.stall);
        let stalled: Vec<CancellationToken> = old.map(|(_, connection)| connection.clone()).collect();
        drop(unread);
        let mut closed = 0_u32;
        for connection in stalled.into_iter().filter(|connection| !connection.is_cancelled()) {
            connection.cancel();
            closed += 1;
        }
        if closed > 0 && self.closed.due().is_some() {
            let stall = self.stall;
            tracing::warn!(
                "closed {closed} connections that left responses unread for {stall:?} while memory was short"
            );
        }
    }
}

impl Charge {
    /// Releases everything above `bytes`.
    pub fn shrink(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.permit {
            let surplus = permit.num_permits().saturating_sub(bytes);
            drop(permit.split(surplus));
        }
    }

    /// Splits off a charge of up to `bytes`.
    pub fn split(&mut self, bytes: usize) -> Charge {
        let permit = self.permit.as_mut().and_then(|permit| permit.split(bytes.min(permit.num_permits())));
        Charge { permit, budget: self.budget.clone() }
    }

    /// Returns the size of the charge in bytes.
    pub fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    pub(super) fn in_transport(self, connection: CancellationToken) -> InTransport {
        let mut unread = self.budget.unread.lock();
        let number = unread.next;
        unread.next += 1;
        unread.entries.insert(number, (Instant::now(), connection));
        drop(unread);
        InTransport { number, charge: self }
    }
}

impl Drop for InTransport {
    fn drop(&mut self) {
        self.charge.budget.unread.lock().entries.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn released_bytes_go_to_the_next_waiter() {
        let budget = Budget::new(100, Duration::from_secs(60));
        let mut first = budget.reserve(80).await;
        assert!(budget.try_reserve(30).is_none());
        let waiting = tokio::spawn({
            let budget = budget.clone();
            async move { budget.reserve(60).await.bytes() }
        });
        tokio::task::yield_now().await;
        assert!(budget.try_reserve(1).is_none(), "who waits comes first");
        first.shrink(40);
        assert_eq!(waiting.await.unwrap(), 60);
        drop(first);
        assert_eq!(budget.reserve(1000).await.bytes(), 100, "more than there is means all of it");
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_response_is_cancelled_only_on_contention_after_the_timeout() {
        let budget = Budget::new(100, Duration::from_secs(60));
        let (old, new) = (CancellationToken::new(), CancellationToken::new());
        let lies = budget.reserve(60).await.in_transport(old.clone());
        tokio::time::advance(Duration::from_secs(600)).await;
        assert!(!old.is_cancelled(), "no other request needs the memory");
        let fresh = budget.reserve(40).await.in_transport(new.clone());
        let waiting = tokio::spawn({
            let budget = budget.clone();
            async move { budget.reserve(50).await.bytes() }
        });
        old.cancelled().await;
        drop(lies);
        assert_eq!(waiting.await.unwrap(), 50);
        assert!(!new.is_cancelled(), "it had no time yet");
        drop(fresh);
    }
}
