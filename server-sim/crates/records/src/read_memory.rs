//! The memory of one reader that keeps batches between its reads. Decision 0006 has the reasons.
//!
//! A reader takes a turn before it reads, and afterwards reports what it keeps. It must free what it keeps before it
//! waits for its next turn, and when the pool is contended while it waits for a client.

use crate::memory_pool::{MemoryPool, Reservation};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker, ready};

static READ_BYTES: AtomicUsize = AtomicUsize::new(1 << 20);

/// Returns the bytes to reserve for one read: 1 MiB, or the maximum size of a batch if that is larger.
pub fn read_bytes() -> usize {
    READ_BYTES.load(Ordering::Relaxed)
}

/// Tells the readers of this process the maximum size of a batch.
pub fn expect_batches_of(max_bytes: usize) {
    READ_BYTES.fetch_max(max_bytes, Ordering::Relaxed);
}

enum Turn {
    None,
    Queued(Pin<Box<dyn Future<Output = Reservation> + Send + Sync>>),
    Granted(#[expect(dead_code, reason = "it works until it is dropped")] Reservation),
}

/// One reader's part of a [`MemoryPool`]. The reader keeps its place in the queue while it does other work.
pub struct ReadMemory {
    turn: Turn,
    kept: Reservation,
}

impl fmt::Debug for ReadMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadMemory").field("kept", &self.kept.bytes()).finish_non_exhaustive()
    }
}

impl ReadMemory {
    /// Creates a reader that has no memory yet.
    pub fn new(pool: &Arc<MemoryPool>) -> ReadMemory {
        ReadMemory { turn: Turn::None, kept: pool.empty() }
    }

    /// Returns the pool.
    pub fn pool(&self) -> &Arc<MemoryPool> {
        self.kept.pool()
    }

    /// Returns whether the reader may read `bytes` now. Otherwise it is in the queue; see [`ReadMemory::granted`].
    pub fn try_turn(&mut self, bytes: usize) -> bool {
        if matches!(self.turn, Turn::None) {
            self.turn = match self.pool().try_reserve(bytes) {
                Some(reservation) => Turn::Granted(reservation),
                None => Turn::Queued(Box::pin(self.pool().clone().reserve(bytes))),
            };
        }
        self.poll_granted(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Returns whether the reader waits for a turn.
    pub fn is_queued(&self) -> bool {
        matches!(self.turn, Turn::Queued(_))
    }

    /// Polls for the end of the wait for a turn.
    pub fn poll_granted(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Turn::Queued(request) = &mut self.turn {
            self.turn = Turn::Granted(ready!(request.as_mut().poll(context)));
        }
        Poll::Ready(())
    }

    /// Waits until the reader is no longer in the queue. Cancel-safe.
    pub async fn granted(&mut self) {
        poll_fn(|context| self.poll_granted(context)).await;
    }

    /// Records the size of the batches that the reader has. Call it before the turn that has read them ends.
    pub fn keep(&mut self, bytes: usize) {
        self.kept.resize(bytes);
    }

    /// Releases the memory of the turn, or leaves the queue.
    pub fn end_turn(&mut self) {
        self.turn = Turn::None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn turns_follow_in_request_order_once_an_oversized_read_is_freed() {
        let pool = MemoryPool::new(100);
        let [mut large, mut first, mut gone, mut last] = [(); 4].map(|()| ReadMemory::new(&pool));
        assert!(large.try_turn(10));
        large.keep(250);
        large.end_turn();
        let mut contended = Box::pin(pool.contended());
        assert!((&mut contended).now_or_never().is_none());
        assert!(!first.try_turn(1000) && !gone.try_turn(50) && !last.try_turn(1));
        assert!(contended.now_or_never().is_some());
        large.keep(1);
        assert!(!last.try_turn(1) && !first.try_turn(1000));
        large.keep(0);
        assert!(!last.try_turn(1) && first.try_turn(1000), "a turn larger than the pool takes all of it");
        drop((first, gone));
        assert!(last.try_turn(1) && !pool.is_contended());
        assert_eq!(pool.free(), 99);
    }
}
