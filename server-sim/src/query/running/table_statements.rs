//! Passes statements to the run of a table that this node owns.

use super::manager::Queries;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::shortage::Full;
use crate::query::definitions::statement::invalid_sql;
use crate::stream::holds::{Reader, ReaderId};
use hstream_query::engine::{Applied, Cause, ChangeError, MAKE_SPACE, SqlError, Verb};
use hstream_query::{Rejection, StatementRequest};
use hstream_store::condition::Priority;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

/// Poll interval while the table has no active run.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum wait for a table that waits for space to begin a statement.
const STALLED_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of followers in an error message.
const MAX_NAMED_FOLLOWERS: usize = 10;

impl Queries {
    /// Applies a statement unless the deadline passes before it begins. Returns `None`, without an effect, if it must
    /// be parsed again because the table has changed, or if it would have to wait for a run although the node is
    /// `draining`. An error names only the followers that the caller `sees`.
    ///
    /// # Errors
    /// `UNAVAILABLE` without a class if the statement may have been applied. After any other error it was not.
    pub(crate) async fn change_table(
        &self,
        table: &Definition,
        request: StatementRequest,
        deadline: Instant,
        draining: &CancellationToken,
        sees: &(dyn Fn(&ReaderId) -> bool + Sync),
    ) -> Result<Option<Applied>> {
        let mut request = Arc::new(request);
        let name = &table.result.name;
        let refused = |class, why: &str| {
            ServerError::new(class, format!("the statement was not applied, because table {name} {why}"))
        };
        let not_ready =
            |why: &str| refused(Class::ServerNotAvailable, &format!("is not ready: {why}; try again"));
        let trouble_or = |why: &str| not_ready(self.report_of(&table.id).trouble().as_deref().unwrap_or(why));
        let begun = Instant::now();
        if !table.has_echoes {
            match timeout_at(deadline, Box::pin(self.mark_echoes(table))).await {
                Ok(Err(error)) if error.class() == Some(Class::QueryNotFound) => return Ok(None),
                Ok(Err(error)) if error.class().is_none() => return Err(not_ready(&error.detail())),
                Ok(marked) => marked?,
                Err(_) => return Err(not_ready("its definition is being changed")),
            }
        }
        loop {
            let next_check = deadline.min(Instant::now() + STALLED_TIMEOUT);
            let is_stalled = || self.waits_for_disk_space(table);
            let until = if self.is_store_full(table) { next_check } else { deadline };
            let outcome = match self.manager.known(&table.id) {
                Some(query) => {
                    query.table.execute(&*self.context.journals, &query.hold, &request, until).await
                }
                None => Err(Rejection::NotRunning),
            };
            match outcome {
                Ok(applied) => return Ok(Some(applied)),
                Err(Rejection::Outdated) => return Ok(None),
                Err(Rejection::Failed(ChangeError { error, .. }))
                    if Cause::of(&error) == Some(Cause::Space)
                        && matches!(request.statement.verb, Verb::Delete | Verb::Truncate) =>
                {
                    if request.log_drains || !Box::pin(self.try_drain_log(table)).await {
                        return Err(self.no_space_to_delete(table, error, sees));
                    }
                    Arc::make_mut(&mut request).log_drains = true;
                }
                Err(Rejection::TimedOut | Rejection::NotRunning)
                    if self.is_store_full(table)
                        && is_stalled()
                        && self.stop_reason(table).is_none()
                        && begun.elapsed() >= STALLED_TIMEOUT =>
                {
                    let text = format!(
                        "the statement was not applied, because the store is full and table {name} waits: {MAKE_SPACE}"
                    );
                    return Err(invalid_sql(&Cause::Space.error(text)));
                }
                Err(Rejection::TimedOut) if until < deadline => {}
                Err(Rejection::Failed(ChangeError { error, violation })) => {
                    return Err(invalid_sql(&error).with_violation(violation.map(|boxed| *boxed)));
                }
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

    fn is_store_full(&self, table: &Definition) -> bool {
        let room = self
            .context
            .journal_of(table)
            .ok()
            .and_then(|shard| self.context.journals.room(shard, Priority::Normal));
        room.is_some_and(|room| room < self.context.max_record_size as u64)
    }

    /// Ends a change log that has no followers. Returns whether the old rows of a deletion would soon leave the store.
    async fn try_drain_log(&self, table: &Definition) -> bool {
        let Some(log) = &table.change_log else { return false };
        let followers = self.log_readers(log.stream);
        if followers.is_empty() {
            let closed = !self.is_log_requested(&table.id) && self.close_log(&table.id, log).await.is_ok();
            return closed && self.manager.definition(&table.id).is_some_and(|now| now.change_log.is_none());
        }
        // Any other query stores a result for each row.
        let keeps_up = |follower: &Reader| {
            self.of_reader(&follower.id).is_some_and(|query| {
                query.is_view
                    && self.stop_reason(&query).is_none()
                    && self.report_of(&query.id).build.is_none()
            })
        };
        followers.iter().all(keeps_up) && !self.context.quiesce.keeps_journals()
    }

    /// Adds the way to empty a table in a full store to the refusal of a deletion.
    fn no_space_to_delete(
        &self,
        table: &Definition,
        mut error: SqlError,
        sees: &dyn Fn(&ReaderId) -> bool,
    ) -> ServerError {
        let followers = table.change_log.as_ref().map(|log| self.log_readers(log.stream));
        let condition = match followers.as_deref() {
            None => String::new(),
            Some([]) => " once the table's change log has ended, within a minute".to_owned(),
            Some(followers) => {
                let seen = followers.iter().filter(|one| sees(&one.id)).map(|one| one.id.to_string());
                let names = Vec::from_iter(seen.take(MAX_NAMED_FOLLOWERS)).join(", ");
                let names = if names.is_empty() { names } else { format!(" ({names})") };
                format!(" once you drop the views, queries and sinks that follow the table{names}")
            }
        };
        error.text = format!(
            "{}. A DELETE of fewer rows needs less, so delete in parts. TRUNCATE needs almost no space{condition}",
            error.text
        );
        invalid_sql(&error)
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
