//! Decides when a table is full, and when it may grow again.

use crate::eviction::evict_largest;
use crate::memory::{Holder, MemoryUsage, StateMemory, has_large_statements, snapshot_limit};
use crate::state_limit::StateLimit;
use hstream_store::memory;
use std::fmt;

/// A full table needs room for this fraction of its size before it grows again, so that it does not alternate with each
/// row.
const MARGIN_SHARE: usize = 32;
const MIN_MARGIN_BYTES: usize = 4 << 20;

/// The limit that a full table has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableLimit {
    /// The memory of its node.
    Node,
    /// The maximum size of one table.
    Size,
}

impl fmt::Display for TableLimit {
    /// The cause and the remedies.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TableLimit::Node => write!(
                f,
                "its node has reached the memory limit of {}; delete rows, drop a column or raise the limit",
                memory::limit()
            ),
            TableLimit::Size => {
                write!(
                    f,
                    "its rows have reached {}; delete rows, drop a column or raise --max-state-size",
                    StateLimit::current()
                )
            }
        }
    }
}

/// The permission of one table to grow.
#[derive(Debug)]
pub(crate) struct Capacity {
    reached: Option<TableLimit>,
    /// The table may return to this size. Scattered deletions free memory for new rows, but few whole pages for the
    /// system.
    granted_bytes: Option<usize>,
}

impl Capacity {
    /// `reached` is the limit at which the previous run was full.
    pub fn new(reached: Option<TableLimit>) -> Capacity {
        Capacity { reached, granted_bytes: None }
    }

    pub fn reached(&self) -> Option<TableLimit> {
        self.reached
    }

    /// Returns the bytes by which one statement may enlarge the table.
    pub fn max_growth(&self) -> usize {
        // The journal entry and the echoes are further copies of the new rows.
        if self.reached.is_some() { 0 } else { snapshot_limit(StateLimit::DEFAULT.0) / 2 }
    }

    /// Notes the size of the table. Before the table counts as full, it waits for statements to end and evicts views.
    pub async fn update(&mut self, memory: &mut StateMemory, bytes: usize) {
        let is_first = self.granted_bytes.is_none();
        let granted = *self.granted_bytes.get_or_insert(bytes);
        let fits = memory.fits(bytes);
        let margin = if self.reached.is_some() { (bytes / MARGIN_SHARE).max(MIN_MARGIN_BYTES) } else { 0 };
        let room = |holder| MemoryUsage::now().room(holder, bytes);
        let is_granted = || bytes + margin < granted && room(Holder::Recovery) > 0;
        self.reached = if bytes + margin >= StateLimit::current().0 {
            Some(TableLimit::Size)
        } else if self.reached.is_some() {
            let room = room(Holder::Table);
            let is_full = room <= margin && !is_granted();
            if is_full && !has_large_statements() {
                evict_largest();
            }
            is_full.then_some(TableLimit::Node)
        } else if (fits && (!is_first || memory.has_room()))
            || is_granted()
            || memory.wait_for_room().await.is_ok()
        {
            self.granted_bytes = Some(granted.max(bytes));
            None
        } else {
            self.granted_bytes = Some(granted.min(bytes));
            Some(TableLimit::Node)
        };
    }
}
