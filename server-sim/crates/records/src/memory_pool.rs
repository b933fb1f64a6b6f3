//! A number of bytes that is granted in request order. Every memory budget is built on it; see decision 0006.

use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{Semaphore, watch};

/// Memory that several tasks share.
///
/// The size of a read is known only afterwards, so a reservation can grow beyond the free memory. The pool then grants
/// nothing until that debt is repaid.
#[derive(Debug)]
pub struct MemoryPool {
    free: Semaphore,
    total: usize,
    debt: Mutex<usize>,
    /// The number of waiting requests.
    waiters: watch::Sender<usize>,
}

/// Bytes of a [`MemoryPool`], released on drop.
#[derive(Debug)]
pub struct Reservation {
    pool: Arc<MemoryPool>,
    bytes: usize,
}

/// Counts one waiting request until it is dropped.
struct Waiter<'a>(&'a watch::Sender<usize>);

impl<'a> Waiter<'a> {
    fn new(waiters: &'a watch::Sender<usize>) -> Self {
        waiters.send_if_modified(|count| std::mem::replace(count, *count + 1) == 0);
        Waiter(waiters)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.send_if_modified(|count| {
            *count -= 1;
            false
        });
    }
}

impl MemoryPool {
    /// Creates a pool of `total` bytes, and at most 4 GiB.
    pub fn new(total: usize) -> Arc<MemoryPool> {
        let total = total.min(u32::MAX as usize).min(Semaphore::MAX_PERMITS);
        Arc::new(MemoryPool {
            free: Semaphore::new(total),
            total,
            debt: Mutex::new(0),
            waiters: watch::Sender::new(0),
        })
    }

    /// Returns the size of the pool.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Returns the bytes that a new request can get at once. They are 0 while another request waits.
    pub fn free(&self) -> usize {
        self.free.available_permits()
    }

    /// Returns an empty reservation.
    pub fn empty(self: &Arc<Self>) -> Reservation {
        Reservation { pool: self.clone(), bytes: 0 }
    }

    /// Reserves `bytes` if they are free. A request larger than the pool takes all of it.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let bytes = bytes.min(self.total);
        self.free.try_acquire_many(bytes as u32).ok()?.forget();
        Some(Reservation { pool: self.clone(), bytes })
    }

    /// Like [`MemoryPool::try_reserve`], but waits. Callers that wait while they hold a reservation can deadlock.
    pub async fn reserve(self: Arc<Self>, bytes: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(bytes) {
            return reservation;
        }
        let bytes = bytes.min(self.total);
        let _waiter = Waiter::new(&self.waiters);
        // The semaphore is never closed.
        if let Ok(permit) = self.free.acquire_many(bytes as u32).await {
            permit.forget();
        }
        Reservation { pool: self.clone(), bytes }
    }

    /// Returns whether a request waits.
    pub fn is_contended(&self) -> bool {
        *self.waiters.borrow() > 0
    }

    /// Resolves once a request waits.
    pub async fn contended(&self) {
        // Cannot fail: this holds the sender.
        let _ = self.waiters.subscribe().wait_for(|count| *count > 0).await;
    }
}

impl Reservation {
    /// Returns the reserved bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the pool.
    pub fn pool(&self) -> &Arc<MemoryPool> {
        &self.pool
    }

    /// Sets the size to that of memory that is already allocated. It never waits.
    pub fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return;
        }
        let mut debt = self.pool.debt.lock().unwrap_or_else(PoisonError::into_inner);
        if bytes > before {
            *debt += bytes - before;
            *debt -= self.pool.free.forget_permits(*debt);
        } else {
            let repaid = (before - bytes).min(*debt);
            *debt -= repaid;
            self.pool.free.add_permits(before - bytes - repaid);
        }
    }

    /// Splits off up to `bytes`.
    pub fn split(&mut self, bytes: usize) -> Reservation {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Reservation { pool: self.pool.clone(), bytes }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}
