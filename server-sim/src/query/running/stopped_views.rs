//! Caches the state of views whose query does not run, so that only the first read replays the journal.

use super::context::QueryContext;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::shortage::Shortage;
use crate::store::memory::scaled;
use hstream_query::engine::Cause;
use hstream_query::{Evictable, Failure, MemoryUsage, StoppedView};
use hstream_store::{StoreError, background};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Memory for cached views, in addition to the one that was read last.
const MAX_CACHED_BYTES: usize = 256 << 20;
/// A view leaves the cache this long after its last read.
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);

/// The stopped views that were read recently, by query name.
#[derive(Debug, Default)]
pub(crate) struct StoppedViews {
    views: Arc<Mutex<HashMap<String, CachedView>>>,
    /// Held during a replay. One replay at a time bounds the memory, and concurrent reads of a view share it.
    loading: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug)]
struct CachedView {
    definition: Arc<Definition>,
    view: Arc<StoppedView>,
    last_read: Instant,
    _offer: Evictable,
}

/// Refuses a replay that would fail as the view's last run did, but only after taking all free memory.
fn check_room(context: &QueryContext, view: &Definition) -> Result<(), Failure> {
    let report = context.catalog.read().report(&view.id).cloned().unwrap_or_default();
    let bytes = report.held_bytes as usize;
    if report.current_shortage(view.intent).is_none_or(Shortage::had_lower_limit)
        || MemoryUsage::now().can_restore(view.is_table, bytes)
    {
        return Ok(());
    }
    let text = format!(
        "its state of {} MiB needs more memory than the node has left, and the node's memory limit is {}. Raise the \
         limit or free memory",
        bytes.div_ceil(1 << 20),
        hstream_store::memory::limit(),
    );
    Err(Cause::Memory.error(text).into())
}

impl StoppedViews {
    /// Returns the last state of a view. If the caller gives up, the replay continues for the next read.
    ///
    /// # Errors
    /// As [`StoppedView::load`].
    pub async fn get(
        &self,
        context: &QueryContext,
        definition: &Arc<Definition>,
    ) -> Result<Arc<StoppedView>, Failure> {
        let journal = context.journal_of(definition)?;
        context.journals.catch_up(&[journal]).await?;
        let tail = context.journals.tail(journal)?;
        let cached = || {
            let mut views = self.views.lock();
            let is_current = |cached: &&mut CachedView| {
                cached.definition == *definition && cached.view.journal_tail() >= tail
            };
            let cached = views.get_mut(&definition.id).filter(is_current)?;
            cached.last_read = Instant::now();
            Some(cached.view.clone())
        };
        if let Some(view) = cached() {
            return Ok(view);
        }
        let loading = self.loading.clone().lock_owned().await;
        if let Some(view) = cached() {
            return Ok(view);
        }
        self.evict(&definition.id);
        self.make_room();
        check_room(context, definition)?;
        let load = StoppedView::load(context.journals.clone(), journal, context.plan(definition)?);
        let views = self.views.clone();
        let definition = definition.clone();
        let replay = background::spawn(async move {
            let _loading = loading;
            let view = Arc::new(load.await?);
            let id = definition.id.clone();
            let bytes = view.status().held_bytes;
            let cache = Arc::downgrade(&views);
            let key = id.clone();
            let evict = move || drop(cache.upgrade().and_then(|views| views.lock().remove(&key)));
            let _offer = Evictable::new(move || bytes, evict);
            views
                .lock()
                .insert(id, CachedView { definition, view: view.clone(), last_read: Instant::now(), _offer });
            Ok(view)
        });
        let ended =
            |error| Err(StoreError::Io(format!("the replay of the journal ended early: {error}")).into());
        replay.await.unwrap_or_else(ended)
    }

    /// Evicts the least recently read views until the rest fit in the cache.
    fn make_room(&self) {
        let mut views = self.views.lock();
        while views.values().map(|cached| cached.view.status().held_bytes).sum::<usize>()
            > scaled(MAX_CACHED_BYTES)
        {
            let oldest = views.values().map(|cached| cached.last_read).min();
            views.retain(|_, cached| Some(cached.last_read) != oldest);
        }
    }

    /// Whether a read is restoring a state, whose memory is not fully counted yet.
    pub fn is_loading(&self) -> bool {
        self.loading.try_lock().is_err()
    }

    /// Returns the size of a view's state if it is cached, and otherwise 0.
    pub fn cached_bytes(&self, id: &str) -> usize {
        self.views.lock().get(id).map_or(0, |cached| cached.view.status().held_bytes)
    }

    pub fn evict(&self, id: &str) {
        let evicted = self.views.lock().remove(id);
        // Freeing a large state takes time, so it happens outside the lock.
        drop(evicted);
    }

    pub fn evict_idle(&self) {
        let is_idle = |_: &String, cached: &mut CachedView| cached.last_read.elapsed() >= MAX_IDLE_TIME;
        let evicted: Vec<_> = self.views.lock().extract_if(is_idle).collect();
        drop(evicted);
    }
}
