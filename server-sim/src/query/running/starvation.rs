//! Stops the run of a query when a table needs its memory, and determines the room with which a stopped query resumes.

use super::context::QueryContext;
use super::moves::{MOVES, SETTLING_TIME};
use crate::cluster::NodeId;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::report::Report;
use crate::query::definitions::shortage::{Rebuild, SPARE_BYTES, Shortage};
use crate::store::{memory, now_ms};
use hstream_query::engine::Cause;
use hstream_query::{Evictable, Failure, MemoryUsage, QueryStats};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Resolves when a table needs the memory of this query's state. It never does for a table.
pub(super) async fn eviction(query: &Definition, stats: &QueryStats) -> Failure {
    let requested = Arc::new(Notify::new());
    let request = requested.clone();
    let measured = stats.clone();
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

/// The circumstances in which a query started on this node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Origin {
    /// The lack of memory for which it had stopped.
    shortage: Option<Shortage>,
    /// The rebuild with which it started.
    pub rebuild: Option<Rebuild>,
    /// The node on which it ran until the cluster moved it.
    moved_from: Option<NodeId>,
    started: Instant,
}

impl Origin {
    /// Notes the start of a query whose last report is `stored`. A user's request starts it at a new `revision`.
    pub fn note(stored: &Report, revision: u64, me: NodeId) -> Origin {
        let was_running = stored.task.revision == revision && stored.shortage.is_none();
        let moved_from = stored.task.node.filter(|node| *node != me && was_running);
        let started = Instant::now();
        if moved_from.is_some() && stored.demand().is_large() {
            MOVES.lock().last_arrival = Some(started);
        }
        Origin { shortage: stored.shortage, rebuild: stored.rebuild, moved_from, started }
    }

    /// Returns the free memory of the node from which the query was moved.
    fn previous_room(self, context: &QueryContext) -> Option<u64> {
        let node =
            context.ownership.candidates().into_iter().find(|one| Some(one.node) == self.moved_from)?;
        context.catalog.read().capability(node)?.free_bytes
    }

    /// Whether the query has just moved, or another one has just moved in beside it.
    fn is_disturbed(self, is_restored: bool) -> bool {
        let is_recent = |time: Instant| time.elapsed() < SETTLING_TIME;
        (self.moved_from.is_some() && (!is_restored || is_recent(self.started)))
            || MOVES.lock().last_arrival.is_some_and(|arrival| arrival >= self.started && is_recent(arrival))
    }
}

/// Measures the node after a run has freed its state.
pub(super) async fn shortage(
    context: &QueryContext,
    query: &Definition,
    stats: &QueryStats,
    origin: Origin,
) -> Shortage {
    // It cannot panic, and the runtime cancels it only when it shuts down.
    let _ = tokio::task::spawn_blocking(memory::release_free_memory).await;
    let usage = MemoryUsage::now();
    let status = stats.now();
    let bytes = status.held_bytes;
    let is_restored = !status.positions.is_empty();
    let cost = usage.cost(query.is_table, bytes);
    let room = usage.room_to_resume(query.is_table, bytes);
    let buffers = if is_restored { 0 } else { stats.unpack_bytes().min(room) };
    let mut shortage = Shortage::new(cost.max(buffers) as u64, room as u64, origin.shortage, now_ms());
    let can_return = origin.previous_room(context).is_some_and(|free| free >= shortage.needed_bytes);
    let is_disturbed = origin.is_disturbed(is_restored);
    if is_disturbed && !can_return {
        // With a margin, it might ask for more than the node on which it ran can have. A second failure adds it.
        shortage.needed_bytes = (cost as u64).max(SPARE_BYTES);
    }
    if !context.ownership.session().is_exclusive() {
        MOVES.lock().note_misfit(&query.id, bytes as u64, shortage.needed_bytes, origin.moved_from.is_some());
    }
    shortage
}
