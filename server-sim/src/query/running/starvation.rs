//! Stops the run of a query when a table needs its memory, and determines the room with which a stopped query resumes.

use crate::query::definitions::definition::Definition;
use crate::query::definitions::shortage::Shortage;
use crate::store::{memory, now_ms};
use hstream_query::internal::{Cause, Evictable, MemoryUsage};
use hstream_query::{Failure, QueryStats};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// `--auto-resume-queries`. It belongs to the process, because the released `NodeConfig` cannot gain a field.
static RESUMES: AtomicBool = AtomicBool::new(false);

/// Makes the queries that run out of memory in this process resume by themselves.
pub(crate) fn resume_after_shortages() {
    RESUMES.store(true, Ordering::Relaxed);
}

/// Resolves when a table needs the memory of this query's state. It never does for a table.
pub(super) async fn eviction(query: &Definition, stats: &QueryStats) -> Failure {
    let requested = Arc::new(Notify::new());
    let (request, measured) = (requested.clone(), stats.clone());
    let _offer = (!query.is_table)
        .then(|| Evictable::new(move || measured.now().held_bytes, move || request.notify_one()));
    requested.notified().await;
    let text = format!(
        "the query has freed its {} MiB for a table that needs more memory than the node has left: the node's memory \
         limit is {}. Raise the limit or shrink the table",
        stats.now().held_bytes.div_ceil(1 << 20),
        memory::limit(),
    );
    Cause::Memory.error(text).into()
}

/// Measures the node after a run has freed its state. `earlier` is the shortage after which that run began.
///
/// A query that has made room for a table always resumes by itself.
pub(super) async fn shortage(
    query: &Definition,
    stats: &QueryStats,
    earlier: Option<Shortage>,
    was_evicted: bool,
) -> Shortage {
    // It cannot panic, and the runtime cancels it only when it shuts down.
    let _ = tokio::task::spawn_blocking(memory::release_free_memory).await;
    let (usage, bytes) = (MemoryUsage::now(), stats.now().held_bytes);
    let (cost, room) = (usage.cost(query.is_table, bytes), usage.room_to_resume(query.is_table, bytes));
    let mut shortage = Shortage::new(cost as u64, room as u64, earlier, now_ms());
    shortage.resumes =
        was_evicted || RESUMES.load(Ordering::Relaxed) || earlier.is_some_and(|one| one.resumes);
    shortage
}
