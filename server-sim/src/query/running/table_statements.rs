//! Passes statements to the run of a table that this node owns.
//!
//! A node of release 0.7 would apply the echoes of statements as new changes. The definition therefore has a mark from before the
//! first statement until the table has read its last echo, and has then been without statements for a while.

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
    /// Applies a statement unless the deadline passes before it begins. Returns `None`, without an effect, if it must be parsed
    /// again because the table has changed, or if it would have to wait for a run although the node is `draining`.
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
                Err(Rejection::NotAllowed) => {
                    match timeout_at(deadline, Box::pin(self.begin_echoes(&table.id))).await {
                        Ok(Err(error)) if error.class().is_none() => return Err(not_ready(&error.detail())),
                        Ok(begun) => begun?,
                        Err(_) => return Err(not_ready("its definition is being changed")),
                    }
                }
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

    async fn begin_echoes(&self, id: &str) -> Result<()> {
        let query = self.manager.entry(id);
        let _turn = query.turn.lock().await;
        if !query.table.allows_statements() {
            // The catalog may lack an earlier write that removes the mark, so this always writes.
            query.change(&self.manager.claim(id).await?, with_echoes(true)).await?;
            query.table.allow_statements();
        }
        Ok(())
    }

    /// Removes the mark from a running table that has been without statements and unread echoes for this long.
    pub(super) async fn end_echoes(&self, id: &str, idle: Duration) -> Result<()> {
        let Some(query) = self.manager.known(id) else { return Ok(()) };
        if let Ok(_turn) = query.turn.try_lock()
            && query.table.try_forbid_statements(idle)
        {
            query.change(&self.manager.claim(id).await?, with_echoes(false)).await?;
        }
        Ok(())
    }
}

fn with_echoes(has_echoes: bool) -> impl FnOnce(&mut Definition) -> Result<()> {
    move |table| {
        table.has_echoes = has_echoes;
        Ok(())
    }
}

/// It has no JSON body, because a body tells clients that nothing was applied.
fn interrupted(table: &str) -> ServerError {
    let text = format!("table {table} did not complete its commit, so the statement may have been applied");
    ServerError::plain(Code::Unavailable, text)
}
