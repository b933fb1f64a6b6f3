//! A memory budget shared by the calls of a node.

use super::unsent::Unsent;
use super::{LogThrottle, Usage};
use hstream_records::{MemoryPool, Reservation};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Minimum interval at which a waiter checks for stalled connections.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Once half of a budget is in use, a call's share is the budget divided by this.
const SHARES: usize = 256;

/// A byte budget that is granted in request order.
///
/// Responses that the transport still buffers are tracked by connection. When the budget is exhausted,
/// connections that have left a response unread for longer than `stall` are closed, so that waiters make
/// progress.
#[derive(Debug)]
pub struct Budget {
    pool: Arc<MemoryPool>,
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
    reservation: Reservation,
    budget: Arc<Budget>,
    /// The call whose unsent bytes include this charge.
    call: Option<Arc<Unsent>>,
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
        Arc::new(Budget {
            pool: MemoryPool::new(total),
            stall,
            unread: Mutex::default(),
            closed: LogThrottle::default(),
        })
    }

    pub(crate) fn pool(&self) -> &Arc<MemoryPool> {
        &self.pool
    }

    fn charge(self: &Arc<Self>, reservation: Reservation) -> Charge {
        Charge { reservation, budget: self.clone(), call: None }
    }

    /// Charges a call for a message that is already in memory. It never waits, so the read must have had a reservation.
    pub(crate) fn charge_call(self: &Arc<Self>, call: &Arc<Unsent>, bytes: usize) -> Charge {
        let mut charge =
            Charge { reservation: self.pool.empty(), budget: self.clone(), call: Some(call.clone()) };
        charge.resize(bytes);
        charge
    }

    /// Returns the byte limit of a call's next read, or `None` if its client must first receive earlier messages.
    ///
    /// The second half of the budget is given out in small shares, so that clients that have stopped reading hold
    /// little of it.
    pub(crate) fn allowance(&self, call: &Unsent) -> Option<usize> {
        if self.pool.free() >= self.pool.total() / 2 {
            return Some(usize::MAX);
        }
        Some(self.pool.total().div_ceil(SHARES)).filter(|share| call.is_below(*share))
    }

    /// Returns the current usage, labelled with `limit`.
    pub fn usage(&self, limit: &'static str) -> Usage {
        let total = self.pool.total();
        Usage {
            limit,
            used: total.saturating_sub(self.pool.free()) as u64,
            most: total as u64,
            refused: None,
        }
    }

    /// Reserves `bytes`, waiting until they are available. A request larger than the budget takes all of it.
    pub async fn reserve(self: &Arc<Self>, bytes: usize) -> Charge {
        let acquired = self.pool.clone().reserve(bytes);
        tokio::pin!(acquired);
        let mut delay = STALL_CHECK_INTERVAL;
        loop {
            tokio::select! {
                reservation = &mut acquired => return self.charge(reservation),
                () = tokio::time::sleep(delay) => delay = self.close_stalled(),
            }
        }
    }

    /// Returns whether `bytes` are available now. If not, closes stalled connections.
    pub fn has_room(&self, bytes: usize) -> bool {
        let room = self.pool.free() >= bytes.min(self.pool.total());
        if !room {
            self.close_stalled();
        }
        room
    }

    /// Reserves `bytes` if they are available and no other caller is waiting.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        let reservation = self.pool.try_reserve(bytes);
        if reservation.is_none() {
            self.close_stalled();
        }
        Some(self.charge(reservation?))
    }

    /// Closes the connections that have left a response unread for too long. Returns the delay before the next check.
    pub(crate) fn close_stalled(&self) -> Duration {
        let now = Instant::now();
        let unread = self.unread.lock();
        let old = unread.entries.values().take_while(|(since, _)| now >= *since + self.stall);
        let stalled: Vec<CancellationToken> = old.map(|(_, connection)| connection.clone()).collect();
        let longest = unread.entries.values().next().map_or(Duration::ZERO, |(since, _)| now - *since);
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
        self.stall.saturating_sub(longest).max(STALL_CHECK_INTERVAL)
    }
}

impl Charge {
    /// Releases everything above `bytes`.
    pub fn shrink(&mut self, bytes: usize) {
        self.resize(bytes.min(self.bytes()));
    }

    fn resize(&mut self, bytes: usize) {
        let before = self.bytes();
        self.reservation.resize(bytes);
        self.call.iter().for_each(|call| call.change(before, bytes));
    }

    /// Splits off a charge of up to `bytes`.
    pub fn split(&mut self, bytes: usize) -> Charge {
        Charge {
            reservation: self.reservation.split(bytes),
            budget: self.budget.clone(),
            call: self.call.clone(),
        }
    }

    /// Returns the size of the charge in bytes.
    pub fn bytes(&self) -> usize {
        self.reservation.bytes()
    }

    /// Holds the charge for an unread response. `connection` is cancelled if it stalls while memory is short.
    pub fn until_read(self, connection: CancellationToken) -> Box<dyn Send + Sync> {
        Box::new(self.in_transport(connection))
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

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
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
