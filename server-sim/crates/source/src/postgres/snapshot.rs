//! Reads the existing rows of tables with `COPY`.

use super::{
    captured::Captured,
    context::Context,
    copy_row::CopyRow,
    layout::Layout,
    prerequisites::naming_the_option,
    progress::{Position, TableIdentity},
    roster::Roster,
    table::Table,
    wire::Connection,
};
use crate::{
    condition::Condition,
    emitter::{Operation, Truncation},
    order,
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
}

impl Snapshot {
    /// Locks the tables against `ALTER TABLE` and `TRUNCATE`.
    pub fn open(connection: &mut Connection, position: Lsn, requests: Vec<Request>) -> Result<Snapshot> {
        for Request { row_source, .. } in &requests {
            let doing = format!("lock {} for its snapshot", row_source.trim_start_matches("ONLY "));
            connection.query(&format!("SELECT FROM {row_source} LIMIT 0"), &doing)?;
        }
        let signatures = Table::signatures(connection, &oids(&requests))?;
        connection.query("SAVEPOINT locked", "begin the snapshot")?;
        Ok(Snapshot { position, requests, signatures })
    }

    /// Emits the tables and states with the position `saved`, and ends the transaction.
    pub fn emit(
        self,
        connection: &mut Connection,
        roster: &mut Roster,
        saved: &Position,
        context: &mut Context<'_>,
    ) -> Result<()> {
        let tables = self.unchanged_tables(roster, context)?;
        for table in &tables {
            let Some(captured) = roster.get(table.oid) else { continue };
            (captured.progress.since, captured.follows_from) = (None, None);
            context.emitter.condition(&captured.stream, Condition::Copying, "")?;
        }
        roster.save(saved, context)?;
        for (remaining, table) in (0..tables.len() as u32).rev().zip(tables) {
            let Some(captured) = roster.get(table.oid) else { continue };
            match copy(connection, &table, context) {
                Ok((rows, layout)) => {
                    context.emitter.end_snapshot(&captured.stream, self.position.0)?;
                    let message = format!("the snapshot of {} has {rows} rows", table.sql_name);
                    captured.restart(table, self.position);
                    layout.note_inexact(&mut captured.progress.inexact_columns);
                    context.has_unsaved_progress = true;
                    if rows >= LARGE_ROWS || remaining % roster.state_spacing() == 0 {
                        roster.save(saved, context)?;
                    }
                    output::log("INFO", &message)?;
                }
                Err(failure) if failure.kind != FailureKind::Config => return Err(failure),
                Err(failure) if context.config.policy.isolates_tables && connection.recover()? => {
                    connection.query("ROLLBACK TO locked", "continue the snapshot")?;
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
        let parents = |table: &Table| table.foreign_keys.iter().map(|key| key.parent.clone()).collect();
        Ok(order::parents_first(tables, |table| (table.stream(), parents(table))))
    }
}

fn oids(requests: &[Request]) -> Vec<u32> {
    requests.iter().map(|request| request.oid).collect()
}

/// Returns the number of rows, and the layout that has written them.
fn copy(
    connection: &mut Connection,
    table: &Table,
    Context { emitter, lookup, .. }: &mut Context<'_>,
) -> Result<(u64, Layout)> {
    let doing = format!("read the rows of {}", table.sql_name);
    let malformed = || Failure::system(format!("cannot {doing}: they do not have the table's columns"));
    let layout = Layout::of(table, lookup)?.ok_or_else(malformed)?;
    let columns: Vec<String> = layout.fields.iter().map(|field| escape_identifier(&field.name)).collect();
    let filter = table.filter.as_ref().map_or(String::new(), |filter| format!(" WHERE {filter}"));
    let sql = format!("COPY (SELECT {} FROM {}{filter}) TO STDOUT", columns.join(", "), table.row_source());
    layout.declare(emitter)?;
    emitter.truncate(&table.stream(), Truncation::Snapshot)?;
    let (mut row, mut count) = (CopyRow::default(), 0);
    connection.copy(&sql, &doing, |line| {
        let cell = row.parse(line, columns.len()).ok_or_else(malformed)?;
        count += 1;
        layout.upsert(emitter, Operation::Snapshot, None, cell)
    })?;
    Ok((count, layout))
}
