//! Starts the queries that this node owns, and removes orphaned query data.

use super::{migrations, temporary};
use crate::async_method::async_method;
use crate::cluster::ownership::{Kind, Ownership};
use crate::error::Result;
use crate::query::definitions::change_log::CHANGE_LOGS;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::versions::fields::{JOURNAL_PREFIXES, PUSH_RESULT_PREFIXES};
use crate::query::running::context::QueryContext;
use crate::query::running::manager::Queries;
use crate::query::running::{quiesce, table_upkeep};
use crate::store::{Expect, background, now_ms};
use crate::task::{DesiredState, TaskHandle as _, Tasks};
use hstream_store::concurrently;
use std::sync::Arc;
use std::time::Duration;

/// A journal of this age without a query is the remains of an interrupted creation.
const ORPHAN_AGE: Duration = Duration::from_secs(600);
/// Interval at which a node republishes its capabilities and its free memory, if they have changed.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(2);

impl Queries {
    /// Claims a query that is placed on this node, and starts or deletes it.
    async fn start_or_delete(&self, id: &str) -> Result<()> {
        let query = self.manager.entry(id);
        // Another call is changing the query.
        let Ok(turn) = query.turn.try_lock() else { return Ok(()) };
        let claim = self.manager.take_over(id).await?;
        if self.manager.definition(id).is_some_and(|one| one.is_remnant()) {
            self.context.catalog.catch_up().await?;
        }
        let Some(mut definition) = self.manager.definition(id).filter(|one| self.is_to_do(one)) else {
            return Ok(());
        };
        if self.is_unused(&definition) {
            let delete = |definition: &mut Definition| {
                definition.intent.want(DesiredState::Deleted);
                Ok(())
            };
            definition = query.change(&claim, delete).await?;
        }
        // A run that lost its claim may still be ending.
        query.end(Duration::ZERO).await;
        if definition.intent.wanted == DesiredState::Deleted {
            self.remove(&query, &definition, &claim).await?;
            self.context.ownership.forget(&claim).await?;
            drop(turn);
            self.manager.forget(&query);
            return Ok(());
        }
        if self.must_rest(&definition) {
            // The new revision ends a failure, so that resuming a follower tries again.
            let renew = |definition: &mut Definition| {
                definition.intent.want(DesiredState::Running);
                Ok(())
            };
            return query.change(&claim, renew).await.map(drop);
        }
        if self.paused_start.applies_to(&definition) {
            let pause = |definition: &mut Definition| {
                definition.intent.want(DesiredState::Paused);
                Ok(())
            };
            query.change(&claim, pause).await?;
            tracing::warn!(query = id, "--pause-queries has paused a query; RESUME QUERY continues it");
            return Ok(());
        }
        let earlier = self.report_of(id).task;
        let revision = definition.intent.revision;
        if self.shortage_of(&definition).is_none() && self.due_rebuild(&definition).is_none() {
            self.manager.start_when_due(&query, claim, earlier, revision);
        } else if !self.stopped_views.is_loading() && !self.rebuild_awaits_commit(&definition).await? {
            tracing::info!(query = id, "a query that lacked memory resumes");
            self.stopped_views.evict(id);
            self.restart(&query, claim, &definition).await?;
        }
        Ok(())
    }

    /// Starts running the queries that this node owns, until the manager is closed.
    pub fn start(self: &Arc<Self>) {
        let closed = self.manager.closed();
        background::spawn(self.manager.supervise(Arc::downgrade(self)));
        background::spawn(temporary::sweep(Arc::downgrade(self), closed.clone()));
        background::spawn(table_upkeep::keep_up(Arc::downgrade(self), closed.clone()));
        background::spawn(migrations::follow(Arc::downgrade(self), closed.clone()));
        let QueryContext { meta, quiesce, .. } = &*self.context;
        background::spawn(quiesce::follow(meta.watch(quiesce::REQUEST), quiesce.clone(), closed.clone()));
        let queries = Arc::downgrade(self);
        background::spawn(async move {
            let Some(mut terms) = queries.upgrade().map(|own| own.context.ownership.session().terms()) else {
                return;
            };
            if let Some(queries) = queries.upgrade()
                && let Err(error) = queries.clean().await
            {
                tracing::warn!(%error, "cannot remove orphaned query data; it remains until the next start");
            }
            loop {
                terms.mark_unchanged();
                let Some(queries) = queries.upgrade() else { return };
                if let Err(error) = queries.publish_capabilities().await {
                    tracing::debug!(%error, "cannot publish this node's SQL capabilities, retrying");
                }
                drop(queries);
                tokio::select! {
                    () = closed.cancelled() => return,
                    Ok(()) = terms.changed() => {}
                    () = tokio::time::sleep(PUBLISH_INTERVAL) => {}
                }
            }
        });
    }

    /// Removes hidden streams whose query was never created, and keys whose query is gone.
    async fn clean(&self) -> Result<()> {
        let QueryContext { streams, catalog, .. } = &*self.context;
        let old = now_ms().saturating_sub(u64::try_from(ORPHAN_AGE.as_millis()).unwrap_or(u64::MAX));
        let hidden = JOURNAL_PREFIXES
            .into_iter()
            .chain(PUSH_RESULT_PREFIXES)
            .chain([CHANGE_LOGS])
            .flat_map(|prefix| streams.with_prefix(prefix));
        let hidden: Vec<String> =
            hidden.filter(|one| one.created_ms < old).map(|one| one.name.clone()).collect();
        catalog.catch_up().await?;
        for stream in hidden {
            let is_used = catalog.read().definitions().any(|one| one.owns(&stream));
            if !is_used {
                self.drop_stream(&stream).await?;
            }
        }
        let orphans = catalog.read().orphaned_keys();
        concurrently::try_all(orphans.iter().map(|key| catalog.delete(key, Expect::Any))).await?;
        Ok(())
    }

    /// Whether a query is a push query that was closed or has expired, or a remnant without followers.
    fn is_unused(&self, definition: &Definition) -> bool {
        let catalog = self.context.catalog.read();
        (definition.is_push() && catalog.is_over(definition))
            || catalog.remnant_demand(definition) == Some(DesiredState::Deleted)
    }

    /// Whether a query is a remnant whose followers are all stopped.
    fn must_rest(&self, definition: &Definition) -> bool {
        !definition.is_deleted()
            && self.context.catalog.read().remnant_demand(definition) == Some(DesiredState::Paused)
    }

    /// Returns whether the query's owner must start, stop or delete it.
    fn is_to_do(&self, definition: &Definition) -> bool {
        let is_active = self.manager.known(&definition.id).is_some_and(|query| query.is_active());
        if self.must_rest(definition) {
            return is_active || self.has_failed(definition);
        }
        self.is_unused(definition)
            || (!is_active && self.report_of(&definition.id).task.leaves_to_do(definition.intent))
            || (!is_active && self.shortage_of(definition).is_some())
    }
}

impl Tasks for Queries {
    const KIND: Kind = Kind::Query;

    fn ownership(&self) -> &Ownership {
        &self.context.ownership
    }

    fn to_do(&self) -> Vec<String> {
        self.admit(self.manager.definitions().into_iter().filter(|one| self.is_to_do(one)).collect())
    }

    async_method!(
        async fn take<'a>(queries: &Queries, id: &'a str) -> Result<()> {
            queries.start_or_delete(id).await
        }
    );

    async_method!(
        async fn tidy(_queries: &Queries) -> () {
            // Queries keep no files on the node's disk.
        }
    );
}
