//! Creates, alters and drops tables. A table is a view, with a stream of changes of the same name unless it follows
//! another one.
//!
//! Its own stream is created first and deleted before its definition. The stream has a [mark](SchemaKind::Table), so
//! that after a crash `CREATE TABLE` can adopt it and `DROP TABLE` can remove it.

use crate::auth::{Principal, Right};
use crate::cluster::ownership::Claim;
use crate::error::{Class, Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::{NewStatement, made_as, name_taken, refused};
use crate::query::planning::parsed::SqlText;
use crate::query::planning::resolving::Resolved;
use crate::query::planning::settings::Settings;
use crate::query::running::handle::QueryHandle;
use crate::query::running::manager::{Queries, STOP_GRACE};
use crate::stream::{NewStream, Stream, check_name, check_shard_count};
use crate::task::{DesiredState, TaskHandle as _};
use hstream_query::engine::{Action, SchemaKind, TableChange, TableInfo, quoted_name};
use std::sync::Arc;

/// Memory for the read that waits for a table to catch up. It returns no rows.
const PROBE_BYTES: usize = 1 << 20;

impl Queries {
    /// Returns the table that a statement creates, if it creates one.
    pub(super) fn table_of(&self, read: &NewStatement) -> Option<TableInfo> {
        self.context.engine().table(&read.query, &read.context)
    }

    /// Checks the name of a new table, and gives it its own stream. Returns whether this call has created that stream.
    pub(super) async fn prepare_table(
        &self,
        caller: &Principal,
        read: &NewStatement,
        table: TableInfo,
    ) -> Result<bool> {
        let name = &read.result;
        let streams = &self.context.streams;
        check_name(Class::InvalidViewId, name)?;
        caller.check(Right::Manage, name)?;
        self.context.catalog.catch_up().await?;
        if let Some(view) = self.context.catalog.read().view(name) {
            return Err(name_taken(view));
        }
        match streams.find(name).await? {
            Some(stream) if table.follows.is_none() && self.is_marked(&stream) => Ok(false),
            Some(_) => {
                let text = format!(
                    "{name} is a stream; give the table another name, and add FROM {name} if it is to follow that stream"
                );
                // `IF NOT EXISTS` would ignore the class of an existing stream.
                Err(ServerError::plain(Code::AlreadyExists, text))
            }
            None if table.follows.is_some() => Ok(false),
            None => {
                let (replication_factor, backlog_secs, shard_count) = made_as(&read.options);
                check_shard_count(shard_count)?;
                let new = NewStream { name: name.clone(), replication_factor, backlog_secs, shard_count };
                streams.create_held(new, None, Some(Arc::new(table.schema))).await.map(|_| true)
            }
        }
    }

    /// Resolves the stream of changes of a new table.
    pub(super) async fn resolve_changes(
        &self,
        caller: &Principal,
        read: &NewStatement,
        table: &TableInfo,
    ) -> Result<Resolved> {
        let mut resolved = Resolved::default();
        for name in &read.query.sources {
            if table.follows.is_some() {
                caller.check(Right::Read, name)?;
                if self.view_as_source(name).is_some() {
                    return Err(refused(format!(
                        "a table follows a stream, and {name} is a table or a view; use CREATE VIEW to derive rows from it"
                    )));
                }
            }
            let stream = self.context.streams.find(name).await?;
            resolved
                .push_stream(&*stream.ok_or_else(|| ServerError::new(Class::StreamNotFound, name.as_str()))?);
        }
        Ok(resolved)
    }

    fn is_marked(&self, stream: &Stream) -> bool {
        self.context.streams.schema(stream).is_some_and(|schema| schema.kind == SchemaKind::Table)
    }

    /// Deletes the stream of a table whose creation has failed or was interrupted. Returns whether there was one.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; store errors.
    pub async fn drop_unfinished_table(&self, caller: &Principal, name: &str) -> Result<bool> {
        self.context.catalog.catch_up().await?;
        let stream = self.context.streams.find(name).await?;
        let is_unfinished = stream.is_some_and(|stream| self.is_marked(&stream))
            && self.context.catalog.read().view(name).is_none();
        if !is_unfinished || caller.check(Right::Describe, name).is_err() {
            return Ok(false);
        }
        caller.check(Right::Manage, name)?;
        self.delete_changes(name, false).await.map(|()| true)
    }

    /// Refuses to delete the stream or the view of a table on its own.
    ///
    /// # Errors
    /// `FAILED_PRECONDITION`.
    pub fn check_not_table(&self, caller: &Principal, name: &str) -> Result<()> {
        let table = self.context.catalog.read().view(name).filter(|view| view.is_table).cloned();
        let Some(table) = table else { return Ok(()) };
        table.check_change(caller)?;
        Err(ServerError::plain(
            Code::FailedPrecondition,
            format!("{name} is a table; run DROP TABLE {}", quoted_name(name)),
        ))
    }

    /// Like [`Queries::check_not_table`], for the name of a stream.
    ///
    /// # Errors
    /// `FAILED_PRECONDITION`; store errors.
    pub async fn check_not_table_stream(&self, caller: &Principal, name: &str) -> Result<()> {
        if !self.context.streams.find(name).await?.is_some_and(|stream| self.is_marked(&stream)) {
            return Ok(());
        }
        self.context.catalog.catch_up().await?;
        self.check_not_table(caller, name)
    }

    /// Refuses to drop a table while a subscription reads its own stream.
    pub(super) async fn check_unsubscribed(&self, table: &Definition) -> Result<()> {
        match table.own_stream() {
            Some(own) if self.context.subscriptions.is_read(own.stream).await? => {
                let text = format!("a subscription reads the changes of table {}; delete it first", own.name);
                Err(ServerError::new(Class::FoundSubscription, text))
            }
            _ => Ok(()),
        }
    }

    /// Gives a table that this node serves the columns of a new `CREATE TABLE` statement, and keeps its rows. Returns
    /// warnings.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`], [`Class::PermissionDenied`]; `FAILED_PRECONDITION` if the table does not run, or if a
    /// query depends on a dropped or widened column; store errors.
    pub async fn alter_table(&self, caller: &Principal, change: TableChange) -> Result<Vec<String>> {
        let TableChange { name, statement, previous, dropped, widened } = change;
        let table = self.view(&name).await?;
        table.check_change(caller)?;
        // After a restart or a move, the supervisor needs the turn to start the table.
        self.catch_up_with_changes(caller, &table).await?;
        let query = self.manager.entry(&table.id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(&table.id).await?;
        let before = self.manager.find(&table.id).await?;
        if !before.is_table || before.sql != previous {
            let text = format!("table {name} was changed by another statement at the same time; try again");
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
        let mut after = (*before).clone();
        after.sql = statement;
        self.context.catalog.catch_up().await?;
        let following = self.plan_altered(caller, &mut after)?;
        // A new column publishes a further field of the followed stream.
        let adds_fields = before.own_stream().is_none() && self.adds_columns(&before, &after)?;
        if adds_fields {
            before.check_read_records(caller)?;
        }
        self.check_readers(caller, &name, &dropped, &widened)?;
        if query.view_reads().is_none() {
            let text = format!("table {name} has stopped while it was being altered; try again");
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
        self.catch_up_with_changes(caller, &before).await?;
        self.check_alter_fits(&before, &after)?;
        let has_rows = self.report_of(&before.id).read > 0;
        let after = self.restart_altered(&query, claim, &before, after).await?;
        let remedy = match after.captured {
            Some(_) => "to fill it, reset the table in its source connector",
            None => "to read the stored records again, drop the table and create it with that column",
        };
        let width = |table: &Definition| Some(self.schema_of(table).ok()??.columns.len());
        let is_renaming = dropped.is_empty() && width(&before) == width(&after);
        let unfilled = (adds_fields && !is_renaming && has_rows).then(|| {
            format!(
                "the existing rows of table {name} have the default or NULL in a new column until their next change, whatever \
                 their records had; {remedy}"
            )
        });
        tracing::info!(table = name, "the columns of a table were changed");
        Ok(unfilled.into_iter().chain(following).chain(self.readers_left_outdated(caller, &after)).collect())
    }

    /// Stores the new definition of a table, and restarts it. It keeps its rows in memory if it only gains columns.
    ///
    /// # Errors
    /// Store errors. The supervisor then restarts the table with the statement that is stored.
    pub(super) async fn restart_altered(
        &self,
        query: &Arc<QueryHandle>,
        claim: Claim,
        before: &Definition,
        after: Definition,
    ) -> Result<Arc<Definition>> {
        let last_rows = self.only_appends_columns(before, &after).then(|| query.last_rows.request());
        query.end(STOP_GRACE).await;
        let kept = last_rows.and_then(|mut rows| rows.try_recv().ok());
        self.stopped_views.evict(&before.id);
        let change = query.change(&claim, |stored| {
            stored.sql = after.sql;
            stored.release = after.release;
            stored.features = after.features;
            stored.captured = after.captured;
            stored.intent.want(stored.intent.wanted);
            Ok(())
        });
        let after = change.await?;
        if after.intent.wanted == DesiredState::Running {
            *query.kept.lock() = kept;
            self.manager.start(query, claim, self.report_of(&after.id).task, after.intent.revision);
        }
        Ok(after)
    }

    /// Whether it is worth passing the rows on. The new operator makes the exact check.
    fn only_appends_columns(&self, before: &Definition, after: &Definition) -> bool {
        let (Ok(Some(old)), Ok(Some(new))) = (self.schema_of(before), self.schema_of(after)) else {
            return false;
        };
        let mut pairs = old.columns.iter().zip(&new.columns);
        old.columns.len() <= new.columns.len()
            && pairs.all(|(old, new)| old.name == new.name && old.data_type == new.data_type)
    }

    /// Plans an altered table, and enters the effects of `RENAME COLUMN` and `FOLLOW SOURCE`. Returns the warning for
    /// the latter.
    pub(super) fn plan_altered(&self, caller: &Principal, table: &mut Definition) -> Result<Option<String>> {
        let info = self.context.table_info(&table.sql);
        let Some(info) = info.filter(|info| info.follows_source || !info.lineage.is_empty()) else {
            return self.check_plan(table).map(|_| None);
        };
        self.check_no_copies(caller, &table.result.name)?;
        self.choose_plan(table, table.context().schemas)?;
        if !info.follows_source || table.follows_source() {
            return Ok(None);
        }
        table.check_read_records(caller)?;
        table.captured.get_or_insert_default().adopted = Some((0, 0));
        Ok(Some(format!(
            "table {} now takes its columns and key from its source; to correct its existing rows, reset it in its source connector",
            table.result.name
        )))
    }

    /// Ends the warnings about the changes that a table on this node has dropped so far. Its status keeps their counts.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`], [`Class::PermissionDenied`]; `FAILED_PRECONDITION` if the table does not run; store
    /// errors.
    pub(crate) async fn clear_warnings(&self, caller: &Principal, name: &str) -> Result<()> {
        let table = self.view(name).await?;
        table.check_change(caller)?;
        self.catch_up_with_changes(caller, &table).await?;
        let query = self.manager.entry(&table.id);
        let _turn = query.turn.lock().await;
        let claim = self.manager.claim(&table.id).await?;
        let mut report = self.report_of(&table.id);
        report.count_removed(self.context.streams.known_removed_unread(&table.reader_id()));
        let change = query.change(&claim, |stored| {
            stored.cleared_rows =
                report.dropped.into_iter().map(|(reason, lost)| (reason, lost.rows)).collect();
            Ok(())
        });
        change.await.map(drop)
    }

    /// Whether a new definition of a table has a column that the previous one lacks.
    fn adds_columns(&self, before: &Definition, after: &Definition) -> Result<bool> {
        let (Some(old), Some(new)) = (self.schema_of(before)?, self.schema_of(after)?) else {
            return Ok(true);
        };
        Ok(new.columns.iter().any(|column| old.position(&column.name, true).is_none()))
    }

    /// Waits until a view or a table reflects all earlier appends. Returns `false` if it is stopped.
    pub(super) async fn await_view(&self, caller: &Principal, name: &str) -> Result<bool> {
        let text = format!("SELECT * FROM {} LIMIT 0;", quoted_name(name));
        let (Action::Select { query, .. }, parsed) =
            self.parse_cached(caller, SqlText::new(&text, Settings::new(None)))?
        else {
            return Err(ServerError::new(Class::ViewNotFound, name));
        };
        Ok(self.read_view(name, &query, &parsed.context, PROBE_BYTES, None).await?.state.is_none())
    }

    /// Waits until a table has applied all earlier changes, so that none of them is read with other columns.
    async fn catch_up_with_changes(&self, caller: &Principal, table: &Definition) -> Result<()> {
        let name = &table.result.name;
        let id = &table.id;
        if self.await_view(caller, name).await? {
            return Ok(());
        }
        let text = format!(
            "table {name} is not applying changes, so it cannot be altered; run RESUME QUERY {id} first"
        );
        Err(ServerError::plain(Code::FailedPrecondition, text))
    }
}
