//! Sends a batch, and isolates the rows that the server refuses.
//!
//! A refused part is halved until single rows remain, because errors do not name their row. The halves are sent in
//! order, which also resolves conflicts that arise only from merging the changes of one key.

use super::{
    batch::Batch,
    candidates::Candidates,
    connection::Connection,
    layout::Layout,
    route::Route,
    watchdog::{Call, ORDINARY},
};
use crate::{notices::Notices, plan::Identity};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::of_call,
};
use postgres::{Client, Error, error::SqlState};
use std::{
    collections::{HashMap, HashSet},
    io::Write as _,
};

/// Smaller batches do not repay the extra round trips of COPY.
const MIN_COPIED_ROWS: usize = 500;

/// A row that other changes may let through.
pub struct Conflict {
    pub row: usize,
    pub failure: Failure,
    /// Whether a foreign key refuses it, and not a unique value.
    pub is_of_reference: bool,
}

/// The rows that were not applied.
#[derive(Default)]
pub(super) struct Refused {
    pub conflicts: Vec<Conflict>,
    rejected: HashSet<usize>,
}

pub struct Sender<'a> {
    pub connection: &'a mut Connection,
    pub layout: &'a mut Layout,
    pub batch: &'a mut Batch,
    /// The reasons why rows are still in the batch after it was sent.
    pub conflicts: &'a mut Vec<Conflict>,
    pub candidates: &'a mut Option<Candidates>,
    pub notices: &'a mut Notices,
    /// Whether the keys of the next rows are probably not in the table, so that COPY is worth trying.
    pub expects_new_rows: &'a mut bool,
}

fn code(error: &Error) -> &str {
    error.code().map(SqlState::code).unwrap_or_default()
}

/// Whether the rows are the cause: a key that occurs twice, data errors, constraint violations, check options of
/// views, and keys too long for an index.
pub(super) fn is_of_a_row(error: &Error) -> bool {
    ["21000", "22", "23", "44", "54000"].iter().any(|class| code(error).starts_with(class))
}

impl Sender<'_> {
    /// Applies and removes the rows of the batch, except those that conflict with other rows.
    pub fn send(&mut self) -> Result<()> {
        if self.batch.len() == 0 {
            return Ok(());
        }
        self.batch.inherit_unchanged(self.layout.plan.identity.columns());
        let (mut waiting, mut rows): (Vec<usize>, Vec<usize>) =
            (0..self.batch.len()).partition(|row| self.is_held_back(*row));
        if waiting.is_empty() && self.copy(&rows)? {
            self.keep(&std::mem::take(&mut rows))?;
        }
        self.conflicts.clear();
        while !rows.is_empty() {
            let Refused { conflicts, rejected: mut refused } = self.apply(&rows)?;
            let is_stuck = conflicts.len() == rows.len();
            if self.candidates.is_some() {
                refused.extend(conflicts.iter().map(|conflict| conflict.row));
                rows.retain(|row| !refused.contains(row));
                self.keep(&rows)?;
            }
            // If each row takes a unique value from its successor, the opposite order succeeds at once.
            rows = conflicts.iter().rev().map(|conflict| conflict.row).collect();
            *self.conflicts = conflicts;
            if !self.evict(&rows)? && is_stuck {
                break;
            }
        }
        self.keep(&rows)?;
        waiting.extend(rows);
        if waiting.is_empty() {
            self.batch.clear();
            return Ok(());
        }
        waiting.sort_unstable();
        *self.batch = self.batch.subset(&waiting);
        self.conflicts.sort_by_key(|conflict| conflict.row);
        for conflict in self.conflicts.iter_mut() {
            conflict.row = waiting.partition_point(|row| *row < conflict.row);
        }
        Ok(())
    }

    /// Deletes the stored rows that equal the only row of the batch in `columns`.
    pub fn delete_where(&mut self, columns: &[usize]) -> Result<()> {
        if let Err(error) = self.attempt(|client, route| route.delete(&[0], columns, None).run(client))? {
            let failure = self.explain(&error, 0)?;
            self.layout.rejections.reject(self.batch.id(0), failure)?;
        }
        self.batch.clear();
        Ok(())
    }

    /// Runs statements in a savepoint. If the rows cause an error, the transaction continues without their effects.
    pub(super) fn attempt<T>(
        &mut self,
        statements: impl FnOnce(&mut Client, &Route<'_>) -> std::result::Result<T, Error>,
    ) -> Result<std::result::Result<T, Error>> {
        let result = self.connection.in_savepoint(|client| {
            let _call = Call::within(ORDINARY);
            statements(client, &self.layout.route(self.batch))
        })?;
        match result {
            Err(error) if !is_of_a_row(&error) => {
                Err(of_call(&error, &format!("write to the table {}", self.layout.sql)))
            }
            result => Ok(result),
        }
    }

    /// Like [`Sender::attempt`], for statements that use only the keys of rows, and must succeed.
    pub(super) fn require<T>(
        &mut self,
        statements: impl FnOnce(&mut Client, &Route<'_>) -> std::result::Result<T, Error>,
    ) -> Result<T> {
        self.attempt(statements)?.map_err(|error| self.layout.data_error(code(&error)))
    }

    /// Tries to load all rows with COPY, and returns whether that has worked.
    fn copy(&mut self, rows: &[usize]) -> Result<bool> {
        let identity = &self.layout.plan.identity;
        let relation = &self.layout.relation;
        let is_promising = rows.len() >= MIN_COPIED_ROWS
            && (*self.expects_new_rows || *identity == Identity::None)
            && !relation.has_hooks
            && relation.other_kind.is_none()
            && !rows.iter().any(|row| self.batch.is_deletion(*row))
            && !self.batch.repeats_a_key(rows, identity.columns());
        let Some((sql, columns)) = is_promising.then(|| self.layout.route(self.batch).copy(rows)).flatten()
        else {
            return Ok(false);
        };
        let copied = self.attempt(|client, route| {
            // The statement is closed with the writer, so it does not outlive the transaction.
            let mut writer = client.copy_in(&sql)?;
            // A failed write shows up in `finish`, as an error or as a different row count.
            let _ = writer.write_all(&route.batch.copy_text(&columns));
            writer.finish()
        })?;
        *self.expects_new_rows = copied.is_ok();
        match copied {
            Ok(copied) if copied != rows.len() as u64 => Err(Failure::transient(format!(
                "cannot write to the table {}: PostgreSQL has taken {copied} rows of {}",
                self.layout.sql,
                rows.len()
            ))),
            copied => Ok(copied.is_ok()),
        }
    }

    /// Applies rows and rejects those that do not fit. Returns the rows that conflict with another row, except those
    /// that a later change of their key supersedes.
    pub(super) fn apply(&mut self, rows: &[usize]) -> Result<Refused> {
        let mut parts = vec![rows];
        let mut conflicts = Vec::new();
        let mut rejected = HashSet::new();
        while let Some(part) = parts.pop() {
            let error = match self.attempt(|client, route| change(client, route, part))? {
                Ok(Counts { written, without_row }) => {
                    self.notices.without_row += without_row;
                    // Only a redelivery repeats a record id, and it leaves its row unchanged.
                    if let Identity::Record(_) = self.layout.plan.identity {
                        *self.expects_new_rows = written == rows.len() as u64;
                    }
                    continue;
                }
                Err(error) => error,
            };
            if let Some(failure) = self.missing_definition(&error) {
                return Err(failure);
            }
            let is_of_reference = matches!(code(&error), "23503" | "23001");
            if let Some(failure) =
                self.layout.orphaned.as_ref().filter(|_| is_of_reference && !self.batch.is_deletion(part[0]))
            {
                return Err(failure.clone());
            }
            if code(&error).starts_with("22") && self.widen(part)? {
                parts.push(part);
            } else if let [row] = *part {
                let failure = self.explain(&error, row)?;
                let may_pass_later =
                    matches!(code(&error), "23505" | "23P01") || (is_of_reference && self.layout.is_captured);
                if may_pass_later && self.layout.plan.identity.is_key() {
                    conflicts.push(Conflict { row, failure, is_of_reference });
                } else {
                    self.layout.rejections.reject(self.batch.id(row), failure)?;
                    rejected.insert(row);
                }
            } else {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
        }
        if !conflicts.is_empty() {
            let batch = &*self.batch;
            let identity = &self.layout.plan.identity;
            let key = |row: usize| batch.key(row, identity.columns());
            let mut last = HashMap::new();
            for (key, row) in
                rows.iter().filter(|row| !rejected.contains(*row)).filter_map(|row| Some((key(*row)?, *row)))
            {
                last.entry(key).and_modify(|last: &mut usize| *last = row.max(*last)).or_insert(row);
            }
            // With another cursor value, the server decides which row is the later one.
            let supersedes = |later: usize, row: usize| {
                let is_tie = identity
                    .cursor()
                    .is_none_or(|cursor| batch.value(later, cursor) == batch.value(row, cursor));
                later > row && (is_tie || batch.is_deletion(later))
            };
            conflicts.retain(|Conflict { row, .. }| {
                !key(*row).and_then(|key| last.get(&key)).is_some_and(|later| supersedes(*later, *row))
            });
        }
        Ok(Refused { conflicts, rejected })
    }

    /// A mirror does not follow new partitions and enum labels. Its table then waits for them, and skips no rows.
    fn missing_definition(&self, error: &Error) -> Option<Failure> {
        let problem = match error.as_db_error().filter(|_| self.layout.plan.policy.is_mirror)?.routine()? {
            "ExecFindPartition" => {
                "has no partition for a row; create the partition as in the source".to_owned()
            }
            "enum_in" => {
                let columns = (0..self.layout.width()).map(|column| self.layout.column(column));
                let types: Vec<&str> =
                    columns.filter(|column| !column.is_built_in).map(|column| &*column.base_type).collect();
                format!(
                    "lacks a label of the enum {}; add it with ALTER TYPE … ADD VALUE as in the source",
                    types.join(" or ")
                )
            }
            _ => return None,
        };
        Some(Failure::config(format!("the table {} {problem}", self.layout.sql)))
    }

    fn fits(&mut self, rows: &[usize], column: usize) -> Result<bool> {
        Ok(self.attempt(|client, route| route.probe(rows, column).run(client))?.is_ok())
    }

    /// Widens a column whose values only the server can check, such as times. Returns whether there was one.
    fn widen(&mut self, rows: &[usize]) -> Result<bool> {
        for column in 0..self.layout.width() {
            if self.layout.may_become_text(column) && !self.fits(rows, column)? {
                return self.layout.widen(self.connection, column, "text").map(|()| true);
            }
        }
        Ok(false)
    }

    /// Describes the error of a single row, without its values.
    fn explain(&mut self, error: &Error, row: usize) -> Result<Failure> {
        if !code(error).starts_with("22") {
            let record = self.batch.id(row).map_or_else(String::new, |id| format!(" the record {id}"));
            return Ok(of_call(error, &format!("write{record} to the table {}", self.layout.sql)));
        }
        for column in 0..self.layout.width() {
            let is_text = self.layout.column(column).sql_type == "text";
            if !is_text && self.batch.value(row, column).is_some() && !self.fits(&[row], column)? {
                return Ok(self.layout.conversion_error(column, self.batch.id(row), "text"));
            }
        }
        Ok(self.layout.data_error(code(error)))
    }
}

#[derive(Default)]
pub(super) struct Counts {
    written: u64,
    without_row: u64,
}

/// Runs the statements for some rows. Every deletion applies, so a later row of its key starts from the defaults.
pub(super) fn change(
    client: &mut Client,
    route: &Route<'_>,
    mut rows: &[usize],
) -> std::result::Result<Counts, Error> {
    let mut counts = Counts::default();
    while !rows.is_empty() {
        let (run, rest) = rows.split_at(route.run_length(rows));
        let deletions: Vec<usize> = run.iter().copied().filter(|row| route.batch.is_deletion(*row)).collect();
        if !deletions.is_empty() {
            route.delete(&deletions, route.identity.columns(), route.identity.cursor()).run(client)?;
        }
        if let Some(statement) = route.without_stored_row(run) {
            counts.without_row += statement.run(client)?;
        }
        if deletions.len() < run.len() {
            counts.written += route.upsert(run).run(client)?;
        }
        rows = rest;
    }
    Ok(counts)
}
