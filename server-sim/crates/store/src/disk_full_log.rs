//! Tells the log that there is no room for appends.

use super::StoreError;
use crate::log_throttle::LogThrottle;
use std::sync::atomic::{AtomicBool, Ordering};

/// Logs refusals for want of room, at most once in ten seconds, and their end.
#[derive(Debug, Default)]
pub struct DiskFullLog {
    refused: LogThrottle,
    /// The log was told of a refusal, and not yet that there is room again.
    is_full: AtomicBool,
}

impl DiskFullLog {
    /// Notes that batches were refused with this error. Errors about something else are not logged.
    pub fn refused(&self, error: &StoreError) {
        if matches!(error, StoreError::DiskFull(_))
            && let Some(times) = self.refused.due()
        {
            self.is_full.store(true, Ordering::Relaxed);
            tracing::warn!("APPENDS ARE REFUSED: {error}{times}");
        }
    }

    /// Notes that batches were stored.
    pub fn stored(&self) {
        // Mostly it is a look at what no one changes.
        if self.is_full.load(Ordering::Relaxed) && self.is_full.swap(false, Ordering::Relaxed) {
            tracing::info!("appends are stored again: there is room");
        }
    }
}
