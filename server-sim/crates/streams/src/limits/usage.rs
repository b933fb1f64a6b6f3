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
    most: u32,
    refused: AtomicU64,
}

impl PermitPool {
    /// Creates a pool of `most` permits, named `limit`.
    pub fn new(limit: &'static str, most: u32) -> PermitPool {
        PermitPool { limit, room: Arc::new(Semaphore::new(most as usize)), most, refused: AtomicU64::new(0) }
    }

    /// Takes a permit, or counts a rejection and returns `None`.
    pub fn take(&self) -> Option<OwnedSemaphorePermit> {
        let place = self.room.clone().try_acquire_owned().ok();
        if place.is_none() {
            self.refused.fetch_add(1, Ordering::Relaxed);
        }
        place
    }

    /// Returns the total number of permits.
    pub fn capacity(&self) -> u32 {
        self.most
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `capacity`")]
    pub fn most(&self) -> u32 {
        self.capacity()
    }

    /// Returns the current usage.
    pub fn usage(&self) -> Usage {
        let free = self.room.available_permits() as u64;
        let (most, refused) = (u64::from(self.most), self.refused.load(Ordering::Relaxed));
        Usage { limit: self.limit, used: most.saturating_sub(free), most, refused: Some(refused) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_counted_and_so_is_who_got_none() {
        let places = PermitPool::new("guests", 2);
        let usage = |used, refused| Usage { limit: "guests", used, most: 2, refused: Some(refused) };
        let (one, two) = (places.take(), places.take());
        assert!(one.is_some() && two.is_some() && places.take().is_none());
        assert_eq!(places.usage(), usage(2, 1));
        drop(one);
        assert_eq!(places.usage(), usage(1, 1));
    }
}
