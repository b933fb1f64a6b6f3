//! What a query tells about itself.

use hstream_store::{Backoff, Lsn, ShardId};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Pauses between tries of a call that a store refuses.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));

/// The figures of a query, over all its runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// Rows that were read.
    pub read: u64,
    /// Results that were written.
    pub written: u64,
    /// Rows that gave no result although they might have, by reason.
    pub dropped: BTreeMap<String, DroppedRows>,
    /// Why it stands still, as a clause.
    pub waits: Option<String>,
    /// The next batch that it reads of each shard.
    pub positions: BTreeMap<ShardId, Lsn>,
    /// Bytes of its states.
    pub held_bytes: usize,
}

/// Rows that were dropped for one reason.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DroppedRows {
    /// How many.
    pub rows: u64,
    /// The last one, if it was a single record: shard, batch and index.
    pub last: Option<(ShardId, Lsn, u32)>,
    /// What was wrong with that one.
    pub why: String,
}

/// The same, as it changes. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct QueryStats(Arc<Mutex<Status>>);

impl QueryStats {
    /// As they are now.
    pub fn now(&self) -> Status {
        self.status().clone()
    }

    pub(crate) fn status(&self) -> MutexGuard<'_, Status> {
        self.0.lock()
    }
}

/// The tries of one call: they go on for as long as the query runs, and its status says why it waits.
#[derive(Debug)]
pub(crate) struct Retry<'a> {
    stats: &'a QueryStats,
    backoff: Backoff,
    has_waited: bool,
}

impl Retry<'_> {
    pub fn new(stats: &QueryStats) -> Retry<'_> {
        Retry { stats, backoff: BACKOFF, has_waited: false }
    }

    /// To be called after a failure.
    pub async fn again(&mut self, why: String) {
        self.stats.status().waits = Some(why);
        self.backoff.wait().await;
        self.has_waited = true;
    }
}

impl Drop for Retry<'_> {
    fn drop(&mut self) {
        if self.has_waited {
            self.stats.status().waits = None;
        }
    }
}
