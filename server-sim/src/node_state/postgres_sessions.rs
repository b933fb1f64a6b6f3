//! The state that the PostgreSQL sessions of a node share.

use super::recent_case::RecentCase;
use crate::limits::{Budget, Limits};
use hstream_pgwire::Service;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::Semaphore;

/// Maximum cancel requests that a node passes to the others at once.
const MAX_FORWARDED_CANCELS: usize = 16;

/// The sessions' memory and counters.
#[derive(Debug)]
pub(crate) struct PostgresSessions {
    /// `None` if the port is off.
    pub service: Option<Arc<Service>>,
    /// For prepared statements and portals. Clients may keep them indefinitely, so no other work waits for this budget.
    pub memory: Arc<Budget>,
    pub cancels: Semaphore,
    pub open: AtomicU64,
    pub reads: AtomicU64,
    pub writes: AtomicU64,
    /// By SQLSTATE.
    pub errors: Mutex<BTreeMap<&'static str, u64>>,
    /// Rollbacks that could not undo their writes.
    pub kept_writes: RecentCase,
}

impl PostgresSessions {
    pub(crate) const ROLLBACK_REMEDY: &str =
        "use autocommit, and set hstream.transaction_writes = off to refuse such writes";

    pub(crate) fn new(limits: &Limits, service: Option<Arc<Service>>) -> PostgresSessions {
        PostgresSessions {
            service,
            memory: Budget::new(limits.request_memory, limits.stall),
            cancels: Semaphore::new(MAX_FORWARDED_CANCELS),
            open: AtomicU64::new(0),
            reads: AtomicU64::new(0),
            writes: AtomicU64::new(0),
            errors: Mutex::default(),
            kept_writes: RecentCase::default(),
        }
    }
}
