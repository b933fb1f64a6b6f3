//! The SQLite table of one stream: applies its records, one statement each.

use super::{
    error::{ErrorContext as _, is_of_a_row, reason},
    file::schema_version,
    layout::Layout,
    replacement::Candidates,
    statement::{Shape, Source, matching},
    values::Affinity,
};
use crate::{
    catalog::Stream,
    columns::Cell,
    name::quoted,
    notices::Notices,
    plan::Step,
    policy::Options,
    skipped::Rejections,
    snapshot::{Phase, Sweeps},
};
use hstream_airbyte::failure::{Failure, Result};
use rusqlite::{Connection, Error, Statement, ffi, types::Value};
use std::collections::HashMap;

const MAX_PREPARED_STATEMENTS: usize = 64;
/// Limits for the records that wait for a later record of their transaction to resolve a conflict.
const MAX_CONFLICTS: usize = 1000;
const MAX_CONFLICT_BYTES: usize = 1 << 20;

/// A record that takes a unique value which another row still has.
pub(super) struct Conflict {
    key: Vec<Value>,
    record: String,
    id: Option<String>,
    failure: Failure,
}

pub struct Table<'a> {
    pub layout: Layout<'a>,
    /// The version of the database's schema at which the table was opened.
    pub schema_version: i64,
    pub(super) statements: HashMap<Shape, Statement<'a>>,
    /// The values of the current record. The allocation is reused, as is that of `sources`.
    pub(super) values: Vec<Value>,
    sources: Vec<Source>,
    pub(super) conflicts: Vec<Conflict>,
    notices: Notices,
    pub(super) rejections: Rejections,
    pub(super) candidates: Option<Candidates>,
    pub(super) sweeps: Sweeps,
    /// Whether the transaction must last until the end of the snapshot.
    pub(super) defers_commit: bool,
}

impl<'a> Table<'a> {
    /// Creates or extends the table as far as allowed, within the caller's transaction.
    pub fn open(
        connection: &'a Connection,
        options: &Options,
        stream: &Stream,
        rejections: Rejections,
    ) -> Result<Table<'a>> {
        let mut layout = Layout::read(connection, options, stream)?;
        layout.apply()?;
        layout.match_keys()?;
        let mut table = Table {
            layout,
            schema_version: schema_version(connection)?,
            statements: HashMap::new(),
            values: Vec::new(),
            sources: Vec::new(),
            conflicts: Vec::new(),
            notices: Notices::default(),
            rejections,
            candidates: None,
            sweeps: Sweeps::default(),
            defers_commit: false,
        };
        table.find_candidates().map(|()| table)
    }

    pub fn is_empty(&self) -> Result<bool> {
        let (Layout { connection, name, .. }, true) = (&self.layout, self.layout.exists()) else {
            return Ok(true);
        };
        let sql = format!("SELECT NOT EXISTS (SELECT 1 FROM {})", quoted(name));
        connection.query_row(&sql, (), |row| row.get(0)).reason(&format!("look at the table {name:?}"))
    }

    /// Applies a record, within the caller's transaction. Returns whether it was a truncation.
    pub fn write(&mut self, record: &str) -> Result<bool> {
        loop {
            let deleted_by = match self.layout.plan.read(record, &self.rejections)? {
                Step::Grow(fields) => {
                    // SQLite cannot alter a table that a statement is using.
                    self.statements.clear();
                    self.layout.grow(&fields)?;
                    if self.has_other_candidates() {
                        self.abandon_candidates()?;
                    }
                    self.layout.apply()?;
                    continue;
                }
                Step::Truncate => {
                    self.defers_commit = false;
                    return self.delete_all().map(|()| true);
                }
                Step::Rekey => {
                    self.statements.clear();
                    if self.layout.plan.may_replace_key() {
                        self.abandon_candidates()?;
                    }
                    let is_empty = self.is_empty()?;
                    self.layout.replace_key(is_empty)?;
                    continue;
                }
                Step::Reject(failure) => return self.reject(record, failure).map(|()| false),
                Step::Upsert => None,
                Step::Delete => Some(self.layout.plan.identity.columns().to_vec()),
                Step::DeleteWhere(columns) => Some(columns),
            };
            match (self.convert(record, deleted_by.as_deref()), deleted_by) {
                (Ok(()), None) => return self.upsert(record).map(|()| false),
                (Ok(()), Some(columns)) => {
                    let result = self.run(&Shape::Delete(columns));
                    return self.conclude(record, result).map(|()| false);
                }
                (Err(column), _) if self.layout.may_untype(column)? => {
                    self.statements.clear();
                    self.layout.untype(column)?;
                }
                (Err(column), _) => {
                    let failure = self.layout.conversion_error(column, self.layout.plan.columns.id(record));
                    return self.reject(record, failure).map(|()| false);
                }
            }
        }
    }

    fn reject(&self, record: &str, failure: Failure) -> Result<()> {
        self.rejections.reject(self.layout.plan.columns.id(record), failure)
    }

    /// Fills `values`, for a deletion only with the cursor and the columns `deleted_by`. Returns the first column that
    /// would alter its value.
    fn convert(&mut self, record: &str, deleted_by: Option<&[usize]>) -> std::result::Result<(), usize> {
        let plan = &self.layout.plan;
        let replaced = self.notices.replaced;
        self.values.clear();
        for (column, mapped) in self.layout.mapped.iter().enumerate() {
            let is_needed =
                deleted_by.is_none_or(|by| by.contains(&column) || plan.identity.cursor() == Some(column));
            let stored = plan.columns.stored_value(record, column);
            let is_json_null = mapped.stores_json_null && plan.columns.cell(column) == Cell::Null;
            let json = stored.as_deref().or(is_json_null.then_some("null")).filter(|_| is_needed);
            let convert = if mapped.is_document { Affinity::document } else { Affinity::value };
            self.values.push(convert(mapped.affinity, json, &mut self.notices.replaced).ok_or(column)?);
        }
        if self.notices.replaced > replaced && deleted_by.is_none() {
            self.rejections.note_altered(plan.columns.id(record));
        }
        Ok(())
    }

    fn upsert(&mut self, record: &str) -> Result<()> {
        let plan = &self.layout.plan;
        let mut sources = std::mem::take(&mut self.sources);
        let has_default =
            |column: usize| plan.constraints.with_default.contains(&plan.columns.names()[column]);
        sources.clear();
        sources.extend((0..self.values.len()).map(|column| match plan.columns.cell(column) {
            Cell::Unchanged if plan.identity.is_key() => Source::Stored,
            Cell::Missing | Cell::Unchanged if has_default(column) => Source::Default,
            _ => Source::Record,
        }));
        if sources.contains(&Source::Stored) {
            // The omitted values may be in a record that waits.
            if let Some(earlier) = self.conflicts.iter().find(|conflict| conflict.key == self.key()) {
                return self.postpone(record, earlier.failure.clone());
            }
            if !self.has_row()? {
                self.notices.without_row += 1;
                let is_required =
                    |column: usize| self.layout.column(column).is_some_and(|column| column.is_not_null);
                if (0..sources.len()).any(|column| sources[column] == Source::Stored && is_required(column)) {
                    return Ok(());
                }
            }
        }
        let shape = Shape::Upsert(sources);
        let mut result = self.run(&shape);
        while let (Err(error), Shape::Upsert(sources)) = (&result, &shape)
            && is_conflict(error)
            && !self.layout.connection.is_autocommit()
            && self.evict(sources)?
        {
            result = self.run(&shape);
        }
        if let Shape::Upsert(sources) = shape {
            self.sources = sources;
        }
        self.conclude(record, result)?;
        self.keep()
    }

    fn key(&self) -> Vec<Value> {
        self.layout.plan.identity.columns().iter().map(|column| self.values[*column].clone()).collect()
    }

    fn has_row(&self) -> Result<bool> {
        let sql = format!("SELECT 1 {}", matching(&self.layout, self.layout.plan.identity.columns()));
        let found = self.layout.connection.prepare(&sql).and_then(|mut statement| {
            let used = statement.parameter_count();
            statement.exists(rusqlite::params_from_iter(self.values.iter().take(used)))
        });
        found.reason(&format!("look at the table {:?}", self.layout.name))
    }

    pub(super) fn run(&mut self, shape: &Shape) -> rusqlite::Result<()> {
        let execute = |statement: &mut Statement<'_>| {
            let used = statement.parameter_count();
            statement.execute(rusqlite::params_from_iter(self.values.iter().take(used))).map(drop)
        };
        if let Some(statement) = self.statements.get_mut(shape) {
            return execute(statement);
        }
        if self.statements.len() >= MAX_PREPARED_STATEMENTS {
            self.statements.clear();
        }
        let statement = self.layout.connection.prepare(&shape.sql(&self.layout))?;
        execute(self.statements.entry(shape.clone()).or_insert(statement))
    }

    /// Handles the result of a record's statement.
    fn conclude(&mut self, record: &str, result: rusqlite::Result<()>) -> Result<()> {
        let Err(error) = result else {
            if !self.conflicts.is_empty() {
                let key = self.key();
                self.conflicts.retain(|conflict| conflict.key != key);
            }
            return Ok(());
        };
        let failure = reason(&error, &format!("write to the table {:?}", self.layout.name));
        // A constraint with ON CONFLICT ROLLBACK ends the transaction.
        if self.layout.connection.is_autocommit() || !is_of_a_row(&error) {
            Err(failure)
        } else if is_conflict(&error) && self.layout.plan.identity.is_key() {
            self.postpone(record, failure)
        } else {
            self.reject(record, failure)
        }
    }

    fn postpone(&mut self, record: &str, failure: Failure) -> Result<()> {
        let bytes: usize = self.conflicts.iter().map(|conflict| conflict.record.len()).sum();
        if self.conflicts.len() >= MAX_CONFLICTS || bytes > MAX_CONFLICT_BYTES {
            return self.reject(record, failure);
        }
        let id = self.layout.plan.columns.id(record).map(str::to_owned);
        self.conflicts.push(Conflict { key: self.key(), record: record.to_owned(), id, failure });
        Ok(())
    }

    /// Sweeps, and applies the postponed records for as long as one succeeds. Returns whether some still wait.
    pub fn retry(&mut self) -> Result<bool> {
        self.sweep()?;
        loop {
            let waiting = std::mem::take(&mut self.conflicts);
            waiting.iter().try_for_each(|conflict| self.write(&conflict.record).map(drop))?;
            if self.conflicts.len() == waiting.len() {
                return Ok(!waiting.is_empty());
            }
        }
    }

    /// Rejects the postponed records.
    pub fn give_up(&mut self) -> Result<()> {
        self.conflicts
            .drain(..)
            .try_for_each(|conflict| self.rejections.reject(conflict.id.as_deref(), conflict.failure))
    }

    /// Logs the warnings of the transaction that was committed.
    pub fn committed(&mut self) -> Result<()> {
        if self.phase() != Some(Phase::Copying) && std::mem::take(&mut self.layout.plan.is_replacing) {
            self.statements.clear();
        }
        let table = format!("the table {:?}", self.layout.name);
        self.sweeps.report(&table, self.phase() == Some(Phase::Sweeping))?;
        self.notices.send("SQLite", &table)
    }
}

/// Whether another row has one of the row's unique values.
fn is_conflict(error: &Error) -> bool {
    matches!(error, Error::SqliteFailure(cause, _) if cause.extended_code.get() == ffi::SQLITE_CONSTRAINT_UNIQUE)
}
