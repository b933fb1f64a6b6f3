//! Keeps the last complete rows of a view during its rebuild, while the node has the memory.

use crate::query::definitions::definition::Definition;
use hstream_query::{Evictable, MemoryUsage, StoppedView};
use hstream_store::background;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Interval between checks of the node's memory. A state that cannot grow waits far longer before it fails.
const MEMORY_INTERVAL: Duration = Duration::from_millis(100);

/// The state with which the run of a view has ended.
#[derive(Debug, Clone)]
pub(crate) struct FrozenView {
    pub definition: Arc<Definition>,
    pub rows: Arc<StoppedView>,
    pub since: Instant,
}

/// A frozen view during one replacement. A further replacement can take the view over.
#[derive(Debug)]
pub(crate) struct PreviousRows {
    pub view: FrozenView,
    /// The columns that only the new definition has, and those to which it gives another type.
    pub added: Vec<String>,
    pub retyped: Vec<String>,
    /// Whether a task waits for the end of the rebuild.
    pub is_watched: AtomicBool,
}

/// The previous rows of one view. Clones refer to the same slot.
#[derive(Debug, Clone, Default)]
pub(crate) struct PreviousSlot(watch::Sender<Option<Arc<PreviousRows>>>);

impl PreviousSlot {
    pub fn get(&self) -> Option<Arc<PreviousRows>> {
        self.0.borrow().clone()
    }

    pub fn watch(&self) -> watch::Receiver<Option<Arc<PreviousRows>>> {
        self.0.subscribe()
    }

    /// Replaces the rows. Large ones are released as soon as memory is short.
    pub fn set(&self, rows: Option<PreviousRows>) {
        let rows = rows.map(Arc::new);
        free(self.0.send_replace(rows.clone()));
        let Some(rows) = rows.filter(|rows| Evictable::is_large(rows.view.rows.status().held_bytes)) else {
            return;
        };
        let slot = self.clone();
        let id = rows.view.definition.id.clone();
        let rows = Arc::downgrade(&rows);
        background::spawn(async move {
            slot.keep_until(&rows, async {
                while !MemoryUsage::now().is_under_pressure() {
                    sleep(MEMORY_INTERVAL).await;
                }
                tracing::warn!(query = id, "memory is short, so reads wait for the rebuild of a view");
            })
            .await;
        });
    }

    /// Releases these rows after `end`. Returns early if they leave the slot.
    pub async fn keep_until(&self, rows: &Weak<PreviousRows>, end: impl Future) {
        let mut slot = self.watch();
        tokio::select! {
            biased;
            () = async { drop(slot.wait_for(|current| !is_same(current.as_ref(), rows)).await) } => {}
            () = async { drop(end.await) } => self.release(rows),
        }
    }

    /// Empties the slot if it still has these rows.
    pub fn release(&self, rows: &Weak<PreviousRows>) {
        self.0.send_if_modified(|current| {
            let is_current = is_same(current.as_ref(), rows);
            free(current.take_if(|_| is_current));
            is_current
        });
    }
}

fn is_same(current: Option<&Arc<PreviousRows>>, rows: &Weak<PreviousRows>) -> bool {
    current.is_some_and(|current| Arc::as_ptr(current) == rows.as_ptr())
}

/// Freeing a large state takes time.
fn free(rows: Option<Arc<PreviousRows>>) {
    if let Some(rows) = rows {
        tokio::task::spawn_blocking(move || drop(rows));
    }
}
