//! What users do with queries that exist.

use super::definition::Definition;
use super::manager::{Queries, STOP_GRACE};
use crate::error::{Class, Result, ServerError};
use crate::task::{Activity, DesiredState, TaskHandle as _};

impl Queries {
    /// Ends a query, which keeps its place. It can be deleted then, or go on with [`Queries::resume`].
    ///
    /// # Errors
    /// [`Class::QueryNotFound`]; [`Class::QueryNotRunning`] if it has ended; what the store reports.
    pub async fn terminate(&self, id: &str) -> Result<()> {
        self.stop(id, true).await
    }

    /// Stops a query, which keeps its place.
    ///
    /// # Errors
    /// As [`Queries::terminate`].
    pub async fn pause(&self, id: &str) -> Result<()> {
        self.stop(id, false).await
    }

    /// Whether no run follows before its user says something.
    pub(super) fn has_failed(&self, definition: &Definition) -> bool {
        let task = self.report_of(&definition.id).task;
        task.revision == definition.intent.revision && task.is_final()
    }

    async fn stop(&self, id: &str, for_good: bool) -> Result<()> {
        self.manager.find(id).await?;
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        let definition = self.manager.find(id).await?;
        if definition.terminated || (self.has_failed(&definition) && for_good) {
            return Err(ServerError::new(Class::QueryNotRunning, id));
        }
        if definition.intent.wanted == DesiredState::Paused && !for_good {
            return Ok(());
        }
        let change = query.change(&claim, |definition| {
            definition.intent.want(DesiredState::Paused);
            definition.terminated = for_good;
            Ok(())
        });
        change.await?;
        query.end(STOP_GRACE).await;
        Ok(())
    }

    /// Starts a query where it stopped. One that runs goes on. One whose result stream is gone gets another one of that name.
    ///
    /// # Errors
    /// [`Class::QueryNotFound`]; [`Class::StreamNotFound`] if there is no result stream and none can be made; what the stores report.
    pub async fn resume(&self, id: &str) -> Result<()> {
        self.context.engine()?;
        self.manager.find(id).await?;
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        let mut definition = (*self.manager.find(id).await?).clone();
        let runs = query.is_active() && self.report_of(id).task.activity != Activity::Failed;
        if runs && definition.intent.wanted == DesiredState::Running {
            return Ok(());
        }
        query.end(STOP_GRACE).await;
        self.renew_targets(&mut definition).await?;
        let change = query.change(&claim, |stored| {
            (stored.result, stored.dead_letters) = (definition.result, definition.dead_letters);
            stored.intent.want(DesiredState::Running);
            stored.terminated = false;
            Ok(())
        });
        let changed = change.await?;
        let earlier = self.report_of(id).task;
        self.manager.start(&query, claim, earlier, changed.intent.revision);
        Ok(())
    }

    /// Removes a query that does not run. What it wrote stays.
    ///
    /// # Errors
    /// [`Class::QueryNotFound`]; [`Class::QueryNotTerminated`]; [`Class::FoundAssociatedView`]; what the store reports: then it may be deleted, and what is left of it
    /// goes later.
    pub async fn delete(&self, id: &str) -> Result<()> {
        let definition = self.manager.find(id).await?;
        if definition.is_view {
            return Err(ServerError::new(Class::FoundAssociatedView, id));
        }
        self.delete_if(id, false).await
    }

    /// Removes the query of a view, and so the view; one that runs only if `runs` says so.
    ///
    /// # Errors
    /// As [`Queries::delete`].
    pub async fn delete_view(&self, id: &str, runs: bool) -> Result<()> {
        self.delete_if(id, runs).await
    }

    /// The same also if it runs.
    pub(super) async fn delete_if(&self, id: &str, runs: bool) -> Result<()> {
        self.manager.find(id).await?;
        let query = self.manager.entry(id);
        {
            let _turn = query.turn.lock().await;
            let claim = self.manager.claim(id).await?;
            let definition = self.manager.find(id).await?;
            if definition.intent.wanted == DesiredState::Running && !self.has_failed(&definition) && !runs {
                return Err(ServerError::new(Class::QueryNotTerminated, id));
            }
            // From here on it is deleted, whatever happens to this node.
            let change = query.change(&claim, |definition| {
                definition.intent.want(DesiredState::Deleted);
                Ok(())
            });
            let definition = change.await?;
            query.end(STOP_GRACE).await;
            self.remove(&query, &definition, &claim).await?;
            if let Err(error) = self.context.ownership.forget(&claim).await {
                tracing::warn!(query = id, %error, "who owned a deleted query is still written");
            }
        }
        self.manager.forget(&query);
        tracing::info!(query = id, "a query was deleted");
        Ok(())
    }
}
