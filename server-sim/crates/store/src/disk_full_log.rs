//! Rate-limited logging of appends that are rejected because the disk is full.

use super::StoreError;
use crate::log_throttle::LogThrottle;
use std::sync::atomic::{AtomicBool, Ordering};

/// Logs disk-full rejections at most once every ten seconds, and logs the recovery.
#[derive(Debug, Default)]
pub struct DiskFullLog {
    refused: LogThrottle,
    /// True if a rejection was logged and the recovery has not been.
    is_full: AtomicBool,
}

impl DiskFullLog {
    /// Records a rejected append. Errors other than a full disk are ignored.
    pub fn refused(&self, error: &StoreError) {
        if matches!(error, StoreError::DiskFull(_))
            && let Some(times) = self.refused.due()
        {
            self.is_full.store(true, Ordering::Relaxed);
            tracing::warn!("APPENDS ARE REFUSED: {error}{times}");
        }
    }

    /// Records a successful append.
    pub fn stored(&self) {
        // Load first, so that the common case does not write to a shared cache line.
        if self.is_full.load(Ordering::Relaxed) && self.is_full.swap(false, Ordering::Relaxed) {
            tracing::info!("appends are accepted again: disk space is available");
        }
    }
}
