//! Checks that the simulation's log gives the guarantees of the real ones.

use crate::simulation::memory_log::MemoryLog;
use hstream_server::store::contract::Subject;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

async fn fresh() -> Subject {
    let clock = Arc::new(AtomicU64::new(1));
    let now = clock.clone();
    Subject { log: Arc::new(MemoryLog::new(move || now.load(Ordering::Relaxed))), clock, _keep: Box::new(()) }
}

hstream_server::store::contract!(fresh);
