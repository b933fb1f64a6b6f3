//! A counter that travels with the error of an append, until the application has received that error.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// The number of failed records whose error the application has not received. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct UnseenRecords(Arc<AtomicU64>);

impl UnseenRecords {
    pub fn new(records: u64) -> Self {
        UnseenRecords(Arc::new(AtomicU64::new(records)))
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    pub fn subtract(&self, records: u64) {
        // The closure always returns a value, so this cannot fail.
        let _ = self
            .0
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| Some(left.saturating_sub(records)));
    }

    /// Whether an error with this counter still exists, so that the application can still receive it.
    pub fn is_reachable(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}
