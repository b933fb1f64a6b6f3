//! The state that calls share with the task that follows the bucket. Other modules add their methods to [`MetaState`].

use super::bucket::Bucket;
use super::mirror::Mirror;
use crate::connection::Connection;
use crate::failure::NoResponse;
use hstream_store::StoreError;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use tokio::sync::Notify;
use tokio::time::Instant;

/// What calls and the task that follows the bucket share.
pub(super) struct MetaState {
    pub(super) connection: Arc<Connection>,
    pub(super) bucket: Bucket,
    pub(super) mirror: Mirror,
    pub(super) barrier: Barrier,
    /// What the subjects of this node's marks start with.
    pub(super) mark: String,
    /// Asks for a new consumer.
    pub(super) again: Notify,
    /// Since when the servers say that the bucket does not exist.
    pub(super) missing_since: Mutex<Option<Instant>>,
}

impl fmt::Debug for MetaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meta").field("bucket", &self.bucket).finish_non_exhaustive()
    }
}

/// The turns of those who ask.
#[derive(Debug, Default)]
pub(super) struct Barrier {
    pub(super) asked: AtomicU64,
    /// Everybody up to this one is served.
    pub(super) served: AtomicU64,
    pub(super) turn: tokio::sync::Mutex<()>,
    pub(super) marks: AtomicU64,
    /// Whether the log says already that the metadata went back.
    pub(super) warned: AtomicBool,
}

/// What is known of a write that was given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteEffect {
    /// Nothing was written.
    Nothing,
    /// It may have been written, or may yet be.
    Open,
}

impl MetaState {
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.connection.timeout()
    }

    pub(super) fn unreachable(&self, what: &str, lost: &NoResponse, outcome: WriteEffect) -> StoreError {
        let outcome = match outcome {
            WriteEffect::Nothing => "nothing was changed",
            WriteEffect::Open => "whether it took effect is not known",
        };
        let (timeout, why) = (self.connection.timeout(), self.deletion().unwrap_or_else(|| lost.why.clone()));
        StoreError::Unreachable(format!("{what}: NATS did not do it within {timeout:?}: {why}; {outcome}"))
    }
}
