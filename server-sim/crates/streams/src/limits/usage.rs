//! Permit pools, and usage reports for limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The current usage of one limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Name of the limit.
    pub limit: &'static str,
    /// Permits or bytes in use.
    pub used: u64,
    /// Capacity in permits or bytes.
    pub most: u64,
    /// Number of rejections because the limit was reached. `None` if callers wait instead.
    pub refused: Option<u64>,
}

/// A fixed number of permits. Callers are rejected, not queued, when none is free.
#[derive(Debug)]
pub struct PermitPool {
    limit: &'static str,
    room: Arc<Semaphore>,
    max: u32,
    refused: AtomicU64,
}

impl PermitPool {
    /// Creates a pool of `most` permits, named `limit`.
    pub fn new(limit: &'static str, max: u32) -> PermitPool {
        PermitPool { limit, room: Arc::new(Semaphore::new(max as usize)), max, refused: AtomicU64::new(0) }
    }

    /// Takes a permit, or counts a rejection and returns `None`.
    pub fn take(&self) -> Option<OwnedSemaphorePermit> {
        let permit = self.room.clone().try_acquire_owned().ok();
        if permit.is_none() {
            self.refused.fetch_add(1, Ordering::Relaxed);
        }
        permit
    }

    /// Returns the total number of permits.
    pub fn capacity(&self) -> u32 {
        self.max
    }

    /// Returns the current usage.
    pub fn usage(&self) -> Usage {
        let free = self.room.available_permits() as u64;
        let max = u64::from(self.max);
        let refused = self.refused.load(Ordering::Relaxed);
        Usage { limit: self.limit, used: max.saturating_sub(free), most: max, refused: Some(refused) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_in_use_and_refusals_are_counted() {
        let pool = PermitPool::new("guests", 2);
        let usage = |used, refused| Usage { limit: "guests", used, most: 2, refused: Some(refused) };
        let (one, two) = (pool.take(), pool.take());
        assert!(one.is_some() && two.is_some() && pool.take().is_none());
        assert_eq!(pool.usage(), usage(2, 1));
        drop(one);
        assert_eq!(pool.usage(), usage(1, 1));
    }
}
