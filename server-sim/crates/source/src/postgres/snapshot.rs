//! Reads the existing rows of tables with `COPY`.

use super::{
    captured::Captured,
    config::Config,
    context::Context,
    copy_row::CopyRow,
    key_order,
    layout::{Cell, Layout},
    locks,
    prerequisites::naming_the_option,
    progress::{Position, TableIdentity},
    roster::Roster,
    session,
    table::Table,
    wire::Connection,
};
use crate::{
    condition::Condition,
    emitter::{Operation, Truncation},
    lineage::Lineage,
    lookout::Lookout,
    order,
    parts::{Bookmark, Undivided},
    quiet::GAVE_WAY,
};
use hstream_airbyte::{
    failure::{Failure, FailureKind, Result},
    output,
};
use pg_walstream::Lsn;
use postgres_protocol::escape::escape_identifier;
use std::collections::HashMap;

/// A table with this many rows is always followed by a state. Among many tables, smaller ones share a state.
const LARGE_ROWS: u64 = 10_000;

/// A table as it was before the snapshot's slot was created.
#[derive(Debug, Clone)]
pub struct Request {
    pub oid: u32,
    row_source: String,
    identity: TableIdentity,
}

impl Request {
    pub fn of(Captured { table, progress, .. }: &Captured) -> Request {
        Request { oid: table.oid, row_source: table.row_source(), identity: progress.identity.clone() }
    }
}

/// A transaction that sees exactly the commits before `position`.
#[derive(Debug)]
pub struct Snapshot {
    pub position: Lsn,
    requests: Vec<Request>,
    /// The signatures that the tables had at `position`.
    signatures: Vec<u64>,
    lookout: Lookout,
}

impl Snapshot {
    /// Locks the tables against `ALTER TABLE` and `TRUNCATE`.
    pub fn open(
        connection: &mut Connection,
        position: Lsn,
        requests: Vec<Request>,
        config: &Config,
    ) -> Result<Snapshot> {
        let lookout = locks::watch(config, session::process(connection)?);
        let signatures = match lock(connection, &requests) {
            Err(_) if lookout.has_given_way() => Vec::new(),
            signatures => signatures?,
        };
        Ok(Snapshot { position, requests, signatures, lookout })
    }

    /// Emits the tables and states with the position `saved`, and ends the transaction.
    ///
    /// Returns whether it has given way. The connection is then lost, and the unfinished tables stay due.
    pub fn emit(
        self,
        connection: &mut Connection,
        roster: &mut Roster,
        saved: &Position,
        context: &mut Context<'_>,
    ) -> Result<bool> {
        let emitted = match self.lookout.has_given_way() {
            true => Ok(()),
            false => self.emit_tables(connection, roster, saved, context),
        };
        let has_other_cause = emitted.as_ref().is_err_and(|failure| failure.kind != FailureKind::Transient);
        if !self.lookout.end() || has_other_cause {
            return emitted.and_then(|()| context.quiet.clear()).map(|()| false);
        }
        for request in &self.requests {
            if let Some(captured) = roster.get(request.oid).filter(|found| found.progress.since.is_none()) {
                captured.cause = Some(GAVE_WAY.to_owned());
                captured.report(context)?;
            }
        }
        context.quiet.begin()?;
        roster.save(saved, context).map(|()| true)
    }

    fn emit_tables(
        &self,
        connection: &mut Connection,
        roster: &mut Roster,
        saved: &Position,
        context: &mut Context<'_>,
    ) -> Result<()> {
        let tables = self.unchanged_tables(roster, context)?;
        for table in &tables {
            let Some(captured) = roster.get(table.oid) else { continue };
            if !captured.bookmark().is_some_and(|at| key_order::can_continue(table, at, context)) {
                captured.unfollow();
            }
            context.emitter.condition(&captured.stream, Condition::Copying, "")?;
        }
        roster.save(saved, context)?;
        for (remaining, table) in (0..tables.len() as u32).rev().zip(tables) {
            let bookmark = roster.get(table.oid).and_then(|captured| captured.bookmark().cloned());
            let copied = copy(connection, &table, bookmark.as_ref(), context, |next, layout, context| {
                if let Some(captured) = roster.get(table.oid) {
                    captured.note_part(&table, self.position, next);
                    layout.note_inexact(&mut captured.progress.inexact_columns);
                }
                roster.save(saved, context)
            });
            let Some(captured) = roster.get(table.oid) else { continue };
            match copied {
                Ok((rows, layout)) => {
                    // The changes since the interruption can have large values that were read after the slot's
                    // position.
                    let (end, further) =
                        if bookmark.is_some() { (table.position, " further") } else { (0, "") };
                    context.emitter.end_snapshot(&captured.stream, self.position.0.max(end))?;
                    let is_large = rows >= LARGE_ROWS || captured.bookmark().is_some();
                    let message = format!("the snapshot of {} has {rows}{further} rows", table.sql_name);
                    captured.restart(table, self.position);
                    layout.note_inexact(&mut captured.progress.inexact_columns);
                    context.has_unsaved_progress = true;
                    if is_large || remaining % roster.state_spacing() == 0 {
                        roster.save(saved, context)?;
                    }
                    output::log("INFO", &message)?;
                }
                Err(failure) if failure.kind != FailureKind::Config => return Err(failure),
                Err(failure) if context.config.policy.isolates_tables && connection.recover()? => {
                    connection.query("ROLLBACK TO locked", "continue the snapshot")?;
                    captured.unfollow();
                    captured.postpone(&failure, context)?;
                }
                Err(failure) => return Err(naming_the_option(failure, context.config)),
            }
        }
        connection.query("COMMIT", "end the snapshot").map(drop)
    }

    /// Returns the tables to read, parents first. One that has changed between the slot and its lock stays due: the
    /// snapshot would have newer columns than the log, or see no rows after a rewrite.
    fn unchanged_tables(&self, roster: &mut Roster, context: &mut Context<'_>) -> Result<Vec<Table>> {
        let described = context.describe(&oids(&self.requests))?;
        let mut described: HashMap<u32, Table> =
            described.into_iter().map(|table| (table.oid, table)).collect();
        let mut tables = Vec::new();
        for request in &self.requests {
            let Some(captured) = roster.get(request.oid) else { continue };
            let is_unchanged = |table: &Table| {
                self.signatures.contains(&table.signature)
                    && table.row_source() == request.row_source
                    && table.stream() == captured.stream
                    && TableIdentity::of(table, &context.publication) == request.identity
            };
            match described.remove(&request.oid).filter(is_unchanged) {
                Some(table) => tables.push(table),
                None => captured.defer(),
            }
        }
        Ok(order::parents_first(tables, Table::with_parents))
    }
}

/// Returns the signatures of the tables.
fn lock(connection: &mut Connection, requests: &[Request]) -> Result<Vec<u64>> {
    for Request { row_source, .. } in requests {
        let doing = format!("lock {} for its snapshot", row_source.trim_start_matches("ONLY "));
        connection.query(&format!("SELECT FROM {row_source} LIMIT 0"), &doing)?;
    }
    let signatures = Table::signatures(connection, &oids(requests))?;
    connection.query("SAVEPOINT locked", "begin the snapshot")?;
    Ok(signatures)
}

fn oids(requests: &[Request]) -> Vec<u32> {
    requests.iter().map(|request| request.oid).collect()
}

/// Returns the number of rows, and the layout that has written them. `save` gets the start of each further part.
fn copy(
    connection: &mut Connection,
    table: &Table,
    bookmark: Option<&Bookmark>,
    context: &mut Context<'_>,
    mut save: impl FnMut(Bookmark, &Layout, &mut Context<'_>) -> Result<()>,
) -> Result<(u64, Layout)> {
    let doing = format!("read the rows of {}", table.sql_name);
    let malformed = || Failure::system(format!("cannot {doing}: they do not have the table's columns"));
    let layout = Layout::of(table, &Lineage::default(), &mut context.lookup)?.ok_or_else(malformed)?;
    let columns: Vec<String> = layout.fields.iter().map(|field| escape_identifier(&field.name)).collect();
    let stream = table.stream();
    let filter = table.filter.as_deref().unwrap_or("true");
    let (mut parts, _warning) = match key_order::parts(table, context) {
        Ok(parts) => (parts, None),
        Err(cause) => (None, Some(Undivided::warn(&stream, &cause)?)),
    };
    let mut select = format!("SELECT {} FROM {} WHERE ({filter})", columns.join(", "), table.row_source());
    if parts.is_some() {
        // A sort would read the whole table before its first row, in every run.
        connection.query("SET LOCAL enable_sort = off", &doing)?;
        select += &key_order::clauses(table, bookmark);
    }
    layout.declare(&mut context.emitter)?;
    match parts.as_mut().zip(bookmark) {
        Some((parts, bookmark)) => parts.resume(bookmark, &stream, &mut context.emitter)?,
        None => context.emitter.truncate(&stream, Truncation::Snapshot)?,
    }
    let mut row = CopyRow::default();
    let mut count = 0;
    connection.copy(&format!("COPY ({select}) TO STDOUT"), &doing, |line| {
        let cell = row.parse(line, columns.len()).ok_or_else(malformed)?;
        let text = |&index: &usize| match cell(index) {
            Cell::Text(text) => String::from_utf8(text.to_vec()).ok(),
            _ => None,
        };
        let key = || layout.key.iter().map(text).collect();
        if let Some(parts) = &mut parts
            && let Some(next) = parts.before_row(&stream, &mut context.emitter, key)?
        {
            save(next, &layout, context)?;
        }
        count += 1;
        layout.upsert(&mut context.emitter, Operation::Snapshot, None, cell)
    })?;
    Ok((count, layout))
}
