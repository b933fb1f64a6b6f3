//! Passes statements to the run of a table that this node owns.

use super::manager::Queries;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::shortage::Full;
use crate::query::definitions::statement::invalid_sql;
use hstream_query::internal::{Applied, Rejection, StatementRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

/// Poll interval while the table has no active run.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Queries {
    /// Applies a statement unless the deadline passes before it begins. Returns `None`, without an effect, if it must
    /// be parsed again because the table has changed, or if it would have to wait for a run although the node is
    /// `draining`.
    ///
    /// # Errors
    /// `UNAVAILABLE` without a class if the statement may have been applied. After any other error it was not.
    pub(crate) async fn change_table(
        &self,
        table: &Definition,
        request: StatementRequest,
        deadline: Instant,
        draining: &CancellationToken,
    ) -> Result<Option<Applied>> {
        let (request, name) = (Arc::new(request), &table.result.name);
        let refused = |class, why: &str| {
            ServerError::new(class, format!("the statement was not applied, because table {name} {why}"))
        };
        let not_ready =
            |why: &str| refused(Class::ServerNotAvailable, &format!("is not ready: {why}; try again"));
        let trouble_or = |why: &str| not_ready(self.report_of(&table.id).trouble().as_deref().unwrap_or(why));
        if !table.has_echoes {
            match timeout_at(deadline, Box::pin(self.mark_echoes(table))).await {
                Ok(Err(error)) if error.class() == Some(Class::QueryNotFound) => return Ok(None),
                Ok(Err(error)) if error.class().is_none() => return Err(not_ready(&error.detail())),
                Ok(marked) => marked?,
                Err(_) => return Err(not_ready("its definition is being changed")),
            }
        }
        loop {
            let outcome = match self.manager.known(&table.id) {
                Some(query) => {
                    query.table.execute(&*self.context.journals, &query.hold, &request, deadline).await
                }
                None => Err(Rejection::NotRunning),
            };
            match outcome {
                Ok(applied) => return Ok(Some(applied)),
                Err(Rejection::Outdated) => return Ok(None),
                Err(Rejection::Failed(error)) => return Err(invalid_sql(&error)),
                Err(Rejection::Interrupted) => return Err(interrupted(name)),
                Err(Rejection::Store(error)) => return Err(not_ready(&error.to_string())),
                Err(Rejection::QueueFull) => return Err(not_ready("too many statements are waiting")),
                Err(Rejection::TimedOut) => return Err(trouble_or("it is applying earlier changes")),
                Err(Rejection::NotRunning) if draining.is_cancelled() => return Ok(None),
                Err(Rejection::NotRunning) => {
                    let is_same = |now: &Arc<Definition>| now.task == table.task && !now.is_deleted();
                    let Some(current) = self.manager.definition(&table.id).filter(is_same) else {
                        return Ok(None);
                    };
                    if self.context.ownership.is_elsewhere(Kind::Query, &table.id) {
                        return Err(refused(Class::WrongServer, "is bound to a different node"));
                    } else if let Some(why) = self.stop_reason(&current) {
                        return Err(refused(Class::TableNotRunning, &why));
                    } else if Instant::now() >= deadline {
                        return Err(trouble_or("it is restoring its rows"));
                    }
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    /// If a table applies no changes and is not about to, returns the reason as a predicate, such as "is paused; …".
    pub(super) fn stop_reason(&self, table: &Definition) -> Option<String> {
        self.context.stop_reason(table, &self.report_of(&table.id))
    }

    /// Returns the table whose own stream has this name.
    pub(crate) fn table_of_stream(&self, name: &str) -> Option<Arc<Definition>> {
        self.context.catalog.read().view(name).filter(|view| view.own_stream().is_some()).cloned()
    }

    /// Returns the warning for a statement whose changes were stored in the stream of a table that does not run.
    pub(crate) fn unapplied_warning(&self, stream: &str) -> Option<String> {
        let why = self.stop_reason(&*self.table_of_stream(stream)?)?;
        Some(format!("the changes are stored, and wait because table {stream} {why}"))
    }

    /// Returns the warning for a statement that passes the waiting changes of a full table.
    pub(crate) fn backlog_warning(&self, table: &Definition) -> Option<String> {
        let full = self.manager.known(&table.id)?.fullness().filter(|full| full.has_backlog)?;
        Some(Full::of(full).describe(&format!(
            "the statement was applied before earlier changes: table {}",
            table.result.name
        )))
    }

    /// Sets [`Definition::has_echoes`], unless another statement has done so or the table is gone.
    async fn mark_echoes(&self, table: &Definition) -> Result<()> {
        let query = self.manager.entry(&table.id);
        let _turn = query.turn.lock().await;
        let is_unmarked =
            |now: Arc<Definition>| now.task == table.task && !now.is_deleted() && !now.has_echoes;
        if self.manager.definition(&table.id).is_some_and(is_unmarked) {
            let mark = |table: &mut Definition| {
                table.has_echoes = true;
                Ok(())
            };
            query.change(&self.manager.claim(&table.id).await?, mark).await?;
        }
        Ok(())
    }
}

/// It has no JSON body, because a body tells clients that nothing was applied.
fn interrupted(table: &str) -> ServerError {
    let text = format!("table {table} did not complete its commit, so the statement may have been applied");
    ServerError::plain(Code::Unavailable, text)
}
