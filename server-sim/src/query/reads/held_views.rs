//! Stops several views of this node at the same batches, so that one `SELECT` reads them at one instant.

use crate::error::Result;
use crate::query::definitions::definition::{Definition, Source};
use crate::query::running::followed_tables::Awaited;
use crate::query::running::manager::Queries;
use crate::store::{LogStore, Lsn, ShardId};
use hstream_query::HoldGuard;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The last batch of each shard.
pub type Tails = BTreeMap<ShardId, Lsn>;

/// Views that process exactly the batches up to [`HeldViews::tails`], until this is dropped.
#[derive(Debug)]
pub struct HeldViews {
    tails: Tails,
    guards: Vec<HoldGuard>,
    log: Arc<dyn LogStore>,
    /// The views that lack writes of a stopped table at these tails.
    stale: Vec<Arc<Definition>>,
}

impl HeldViews {
    /// The batches at which the views stop.
    pub fn tails(&self) -> &Tails {
        &self.tails
    }

    /// Lets the views continue.
    pub fn release(&mut self) {
        self.guards.clear();
    }

    /// Whether no view can have processed a later batch so far.
    pub fn is_intact(&self) -> bool {
        let is_unchanged =
            |(shard, tail): (&ShardId, &Lsn)| self.log.tail(*shard).is_ok_and(|now| now == *tail);
        (!self.guards.is_empty() && self.guards.iter().all(HoldGuard::is_intact))
            || self.tails.iter().all(is_unchanged)
    }
}

impl Queries {
    /// Whether a view runs on this node.
    pub fn runs_here(&self, view: &Definition) -> bool {
        self.manager.known(&view.id).is_some_and(|query| query.view_reads().is_some())
    }

    /// Whether reads of a view on this node get its previous rows. It cannot be held then.
    pub(crate) fn is_rebuilding(&self, view: &Definition) -> bool {
        self.manager.known(&view.id).is_some_and(|query| query.previous.get().is_some())
    }

    /// Whether a held view lacks writes of a table that has resumed, so that its read may have no warning.
    pub(crate) fn has_resumed_table(&self, held: &HeldViews) -> bool {
        held.stale.iter().any(|view| self.stopped_tables(view).is_empty())
    }

    /// Holds views at the current tails of their streams. It waits for earlier holds of the same views.
    ///
    /// # Errors
    /// Store errors.
    pub async fn hold_views(&self, views: &[Arc<Definition>]) -> Result<HeldViews> {
        let log = self.context.journals.clone();
        let tables = BTreeMap::from_iter(views.iter().flat_map(|view| self.context.tables_of(view)));
        let shards: Vec<ShardId> = views
            .iter()
            .chain(tables.values())
            .flat_map(|view| &view.sources)
            .flat_map(Source::shards)
            .collect();
        log.catch_up(&Vec::from_iter(shards.iter().chain(tables.keys()).copied())).await?;
        // The tables of one source must stop at the same entry, also if the statement reads only their views.
        let captured = self.context.captured_tables(views.iter().map(Arc::as_ref));
        let siblings =
            Vec::from_iter(captured.values().filter(|all| all.len() > 1).flatten().map(|(table, _)| table));
        // The order of names prevents a deadlock between two statements.
        let queries: BTreeMap<_, _> = views
            .iter()
            .chain(siblings.iter().copied())
            .filter_map(|view| Some((view.id.clone(), self.manager.known(&view.id)?)))
            .collect();
        let mut guards = Vec::new();
        if siblings.iter().all(|table| self.runs_here(table)) {
            for query in queries.values() {
                guards.push(query.hold.begin().await);
            }
        }
        let tail = |shard| Some((shard, log.tail(shard).ok()?));
        let mut tails = Tails::new();
        if !captured.is_empty() {
            let commit_logs = Vec::from_iter(captured.keys().copied());
            log.catch_up(&commit_logs).await?;
            tails.extend(commit_logs.into_iter().filter_map(tail));
            // The tails must include the batches of those entries.
            log.catch_up(&shards).await?;
        }
        // All views have stopped taking batches, so none has passed these tails.
        tails.extend(shards.into_iter().filter_map(tail));
        guards.iter().for_each(|guard| guard.allow(&tails));
        let mut stale = Vec::new();
        // A log has its limit once its table has reached those tails. A held table adds no later commit.
        for view in views {
            let Awaited { batches, is_stale } = self.awaited_at(view, &tails).await?;
            // Records must keep waiting for a stopped table, and it does not reach the entry of its siblings.
            if is_stale && (batches.is_empty() || !siblings.is_empty()) {
                guards.clear();
            }
            tails.extend(batches);
            stale.extend(is_stale.then(|| view.clone()));
        }
        guards.iter().for_each(|guard| guard.allow(&tails));
        Ok(HeldViews { tails, guards, log, stale })
    }
}
