//! Pauses, resumes, terminates and deletes queries.

use crate::auth::Principal;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::running::manager::{Queries, STOP_GRACE};
use crate::task::{Activity, DesiredState, TaskHandle as _};

impl Queries {
    /// Terminates a query and releases its sources. It keeps its position, and can then be deleted, or continued with
    /// [`Queries::resume`].
    ///
    /// # Errors
    /// [`Class::QueryNotFound`]; [`Class::QueryNotRunning`] if it is already terminated; store errors.
    pub async fn terminate(&self, id: &str) -> Result<()> {
        self.stop(id, true).await
    }

    /// Pauses a query, keeping its position.
    ///
    /// # Errors
    /// As [`Queries::terminate`].
    pub async fn pause(&self, id: &str) -> Result<()> {
        self.stop(id, false).await
    }

    async fn stop(&self, id: &str, terminates: bool) -> Result<()> {
        self.manager.find(id).await?;
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        let definition = self.manager.find(id).await?;
        if definition.terminated {
            return Err(ServerError::new(Class::QueryNotRunning, id));
        }
        if definition.intent.wanted == DesiredState::Paused && !terminates {
            return Ok(());
        }
        let change = query.change(&claim, |definition| {
            definition.intent.want(DesiredState::Paused);
            definition.terminated = terminates;
            Ok(())
        });
        change.await?;
        query.end(STOP_GRACE).await;
        if terminates && let Err(error) = self.release(definition.sources.iter()).await {
            tracing::warn!(query = id, %error, "the data of a deleted source may remain until the next start");
        }
        Ok(())
    }

    /// Resumes a query from its saved position. Does nothing if it is running. If its result stream was
    /// deleted, it uses a new one with the same name.
    ///
    /// # Errors
    /// [`Class::QueryNotFound`]; [`Class::StreamNotFound`] if the records of a source are gone, or if the result
    /// stream is missing and cannot be created; store errors.
    pub async fn resume(&self, id: &str) -> Result<()> {
        self.resume_skipping(id, 0).await
    }

    /// Like [`Queries::resume`]. A strict query does not stop again for rows that were appended before this time.
    ///
    /// # Errors
    /// As [`Queries::resume`].
    pub async fn resume_skipping(&self, id: &str, before_ms: u64) -> Result<()> {
        self.manager.find(id).await?;
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(id).await?;
        let mut definition = (*self.manager.find(id).await?).clone();
        let runs = query.is_active() && self.report_of(id).task.activity != Activity::Failed;
        if runs && definition.intent.wanted == DesiredState::Running {
            return Ok(());
        }
        self.check_sources(&definition).await?;
        query.end(STOP_GRACE).await;
        self.stopped_views.evict(id);
        self.renew_targets(&mut definition).await?;
        let change = query.change(&claim, |stored| {
            (stored.result, stored.dead_letters) = (definition.result, definition.dead_letters);
            stored.intent.want(DesiredState::Running);
            stored.terminated = false;
            stored.skip_errors_before(before_ms);
            Ok(())
        });
        let changed = change.await?;
        self.restart(&query, claim, &changed).await
    }

    /// Refuses a query whose source was deleted together with its records.
    async fn check_sources(&self, definition: &Definition) -> Result<()> {
        let streams = &self.context.streams;
        streams.catch_up().await?;
        let Some(source) = definition.sources.iter().find(|source| streams.by_id(source.stream).is_none())
        else {
            return self.check_tables_exist(definition);
        };
        let text = format!(
            "stream {}, the source of query {}, was deleted; give the query a new source with CREATE OR REPLACE, or drop it",
            source.name, definition.id
        );
        Err(ServerError::explained(Class::StreamNotFound, text))
    }

    /// Deletes a query that is not running. The records that it wrote remain.
    ///
    /// # Errors
    /// [`Class::QueryNotFound`]; [`Class::QueryNotTerminated`]; [`Class::FoundAssociatedView`]; store errors.
    /// After a store error the query may be deleted, and its remaining data is removed later.
    pub async fn delete(&self, id: &str) -> Result<()> {
        let definition = self.manager.find(id).await?;
        if definition.is_view {
            let name = &definition.result.name;
            if definition.is_table {
                let text = format!("{name} is a table; run DROP TABLE {name}");
                return Err(ServerError::explained(Class::FoundAssociatedView, text));
            }
            return Err(ServerError::new(Class::FoundAssociatedView, id));
        }
        self.delete_if(id, false).await
    }

    /// Deletes a view by deleting its query. With `runs`, the query may still be running.
    ///
    /// # Errors
    /// As [`Queries::delete`]; `FAILED_PRECONDITION` while a stored query reads the view.
    pub async fn delete_view(&self, caller: &Principal, id: &str, runs: bool) -> Result<()> {
        self.delete_for(caller, id, runs).await
    }

    /// Deletes a query. With `runs`, it may still be running.
    pub(super) async fn delete_if(&self, id: &str, runs: bool) -> Result<()> {
        self.delete_for(&Principal::anonymous(), id, runs).await
    }

    /// An error names only the readers that `caller` may list.
    async fn delete_for(&self, caller: &Principal, id: &str, runs: bool) -> Result<()> {
        self.manager.find(id).await?;
        let query = self.manager.entry(id);
        {
            let _turn = query.turn.lock().await;
            let claim = self.manager.claim(id).await?;
            let definition = self.manager.find(id).await?;
            if definition.intent.wanted == DesiredState::Running
                && self.final_activity(&definition).is_none()
                && !runs
            {
                return Err(ServerError::new(Class::QueryNotTerminated, id));
            }
            if definition.is_view {
                definition.check_not_remnant()?;
                self.check_unread(caller, &definition).await?;
                self.check_unsubscribed(&definition).await?;
            }
            // Once this is written, the query is deleted even if this node fails.
            let change = query.change(&claim, |definition| {
                definition.intent.want(DesiredState::Deleted);
                Ok(())
            });
            let definition = change.await?;
            query.end(STOP_GRACE).await;
            self.remove(&query, &definition, &claim).await?;
            if let Err(error) = self.context.ownership.forget(&claim).await {
                tracing::warn!(query = id, %error, "cannot remove the owner record of a deleted query");
            }
        }
        self.manager.forget(&query);
        tracing::info!(query = id, "a query was deleted");
        Ok(())
    }
}
