//! The state that calls share with the task that follows the bucket. Other modules add their methods to [`MetaState`].

use super::bucket::Bucket;
use super::mirror::Mirror;
use crate::agreement::Replicas;
use crate::connection::Connection;
use crate::failure::{NOTHING_CHANGED, NoResponse};
use hstream_store::StoreError;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The shared state of the metadata store.
pub(super) struct MetaState {
    pub(super) connection: Arc<Connection>,
    pub(super) bucket: Bucket,
    pub(super) replica_set: Replicas,
    pub(super) mirror: Mirror,
    pub(super) barrier: Barrier,
    /// The subject prefix of this node's marks.
    pub(super) mark: String,
    /// Tells the follower to replace its consumer.
    pub(super) again: Notify,
    /// When the servers first reported the bucket as missing.
    pub(super) missing_since: Mutex<Option<Instant>>,
}

impl fmt::Debug for MetaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Meta").field("bucket", &self.bucket).finish_non_exhaustive()
    }
}

/// The state through which concurrent readers share a barrier.
#[derive(Debug, Default)]
pub(super) struct Barrier {
    pub(super) asked: AtomicU64,
    /// All requests up to this number have been served.
    pub(super) served: AtomicU64,
    pub(super) lock: tokio::sync::Mutex<()>,
    pub(super) marks: AtomicU64,
    /// Whether the rollback has been logged.
    pub(super) warned: AtomicBool,
}

/// The possible effect of a failed write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteEffect {
    /// Nothing was written.
    Nothing,
    /// The write may have been applied, or may still be.
    Open,
}

impl MetaState {
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.connection.timeout()
    }

    /// Returns the additional time that the consumer gets while the servers are slow.
    pub(super) fn slack(&self) -> Duration {
        self.connection.consumers.pacer.slack()
    }

    pub(super) fn unreachable(&self, what: &str, lost: &NoResponse, outcome: WriteEffect) -> StoreError {
        let outcome = match outcome {
            WriteEffect::Nothing => NOTHING_CHANGED,
            WriteEffect::Open => "whether it took effect is not known",
        };
        let timeout = self.connection.timeout();
        let why = self.deletion().unwrap_or_else(|| lost.why.clone());
        StoreError::Unreachable(format!(
            "{what}: NATS did not complete the request within {timeout:?}: {why}; {outcome}"
        ))
    }
}
