//! Collects the effects of one statement within its limits. The table gets them only once the whole statement has
//! succeeded.

use super::echo::echo;
use crate::expressions::Expression;
use crate::logical::table::TablePlan;
use crate::operators::materialize::MAX_ROW_BYTES;
use crate::operators::results::write_field;
use crate::state::row_store::StoredRow;
use crate::values::Value;
use hstream_query::RowChange;
use hstream_query::engine::{Applied, Cause, Execution, Output, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The table applies nothing else while it evaluates a statement.
const MAX_DURATION: Duration = Duration::from_secs(60);
/// The memory that a changed row takes beside its bytes.
const ROW_OVERHEAD_BYTES: usize = 64;

/// The limits of one execution, and the form of its errors.
#[derive(Clone, Copy)]
pub(super) struct Limits<'a> {
    pub(super) execution: &'a Execution<'a>,
    pub(super) started: Instant,
}

impl Limits<'_> {
    pub(super) fn check_time(self) -> Result<(), SqlError> {
        match self.started.elapsed() < MAX_DURATION {
            true => Ok(()),
            false => Err(Cause::Limit.error(format!(
                "the statement was not applied, because it takes more than {} seconds: change fewer rows at once",
                MAX_DURATION.as_secs()
            ))),
        }
    }

    /// The error for a failed expression. Its message may quote stored values.
    pub(super) fn failure(self, why: Fault) -> SqlError {
        match self.execution.shows_values {
            true => Cause::Evaluation.error(why),
            false => Cause::Evaluation
                .error(SqlState::OutOfRange.fault(
                    "an expression fails or does not fit its column; the details need the right read",
                )),
        }
    }
}

pub(super) struct Draft<'a> {
    table: &'a TablePlan,
    returning: &'a [(String, Expression)],
    limits: Limits<'a>,
    /// The new fields by ordered key. `None` deletes the row.
    pub(super) rows: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    pub(super) echoes: Vec<Output>,
    pub(super) applied: Applied,
    old_bytes: usize,
    new_bytes: usize,
    returned_bytes: usize,
    /// Buffers for the fields of rows.
    old: Vec<u8>,
    new: Vec<u8>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        table: &'a TablePlan,
        returning: &'a [(String, Expression)],
        limits: Limits<'a>,
    ) -> Draft<'a> {
        let (rows, echoes, applied, old_bytes, new_bytes, returned_bytes, old, new) = Default::default();
        Draft {
            table,
            returning,
            limits,
            rows,
            echoes,
            applied,
            old_bytes,
            new_bytes,
            returned_bytes,
            old,
            new,
        }
    }

    pub(super) fn set(
        &mut self,
        key: &[u8],
        old: Option<StoredRow<'_>>,
        values: &[Value<'_>],
    ) -> Result<(), SqlError> {
        self.new.clear();
        for (column, value) in self.table.columns.iter().zip(values) {
            write_field(&mut self.new, &column.declared.name, value)
                .map_err(|(_, why)| self.limits.failure(why))?;
        }
        check("a row", self.new.len(), MAX_ROW_BYTES, "store smaller values")?;
        self.add(key, old, Some(self.new.clone()), values)
    }

    pub(super) fn delete(&mut self, old: StoredRow<'_>, values: &[Value<'_>]) -> Result<(), SqlError> {
        self.add(old.key, Some(old), None, values)
    }

    fn add(
        &mut self,
        key: &[u8],
        old: Option<StoredRow<'_>>,
        new: Option<Vec<u8>>,
        values: &[Value<'_>],
    ) -> Result<(), SqlError> {
        let Execution { max_echo_bytes, max_changed_bytes, .. } = *self.limits.execution;
        self.old.clear();
        let old = old.map(|row| row.write_fields(&mut self.old)).map(|()| &self.old[..]);
        let output = echo(self.table, RowChange { key, old, new: new.as_deref() })?;
        check(
            "the record of a row",
            output.record.len(),
            max_echo_bytes,
            "store smaller values, or raise --max-record-size",
        )?;
        self.echoes.push(output);
        self.new_bytes += new.as_ref().map_or(0, Vec::len);
        self.old_bytes += match self.rows.insert(key.to_vec(), new) {
            Some(replaced) => replaced.map_or(0, |fields| fields.len()),
            None => self.old.len(),
        };
        self.applied.row_count += 1;
        let advice = "change one range of keys at a time; TRUNCATE has no such limit";
        check("its old and new rows", self.changed_bytes(), max_changed_bytes, advice)?;
        if self.returning.is_empty() { Ok(()) } else { self.add_returned(values) }
    }

    fn add_returned(&mut self, values: &[Value<'_>]) -> Result<(), SqlError> {
        let mut row = Vec::new();
        let max_bytes = self.limits.execution.max_returned_bytes;
        for (name, item) in self.returning {
            let written = item
                .evaluate(values)
                .and_then(|value| write_field(&mut row, name, &value).map_err(|(_, why)| why));
            written.map_err(|why| self.limits.failure(why.about(format_args!("RETURNING {name}"))))?;
            check(
                "the rows of RETURNING",
                self.returned_bytes + row.len(),
                max_bytes,
                "return fewer rows or columns",
            )?;
        }
        self.returned_bytes += row.len();
        self.applied.rows.push(row.into());
        Ok(())
    }

    pub(super) fn changed_bytes(&self) -> usize {
        self.old_bytes + self.new_bytes + self.echoes.len() * ROW_OVERHEAD_BYTES
    }

    fn stored_bytes(&self) -> usize {
        let echo_bytes = self.echoes.iter().map(|echo| echo.record.len()).sum();
        self.limits.execution.store.needed(echo_bytes, self.changed_bytes())
    }

    pub(super) fn check_space(&self) -> Result<(), SqlError> {
        self.limits.execution.store.check_rows(self.stored_bytes(), self.new_bytes == 0)
    }

    /// The limits that this statement leaves to a further one.
    pub(super) fn remaining<'e>(&self, execution: Execution<'e>) -> Execution<'e> {
        Execution {
            max_growth: execution.max_growth.saturating_sub(self.new_bytes.saturating_sub(self.old_bytes)),
            max_changed_bytes: execution.max_changed_bytes.saturating_sub(self.changed_bytes()),
            max_returned_bytes: execution.max_returned_bytes.saturating_sub(self.returned_bytes),
            store: execution.store.after(self.stored_bytes()),
            ..execution
        }
    }

    pub(super) fn check_growth(&self) -> Result<(), SqlError> {
        let state = match self.limits.execution.max_growth {
            room if self.new_bytes.saturating_sub(self.old_bytes) <= room => return Ok(()),
            0 => "is full and accepts only deletions",
            _ => "has no room for its rows",
        };
        Err(Cause::Memory
            .error(format!("the statement was not applied, because table {} {state}", self.table.name)))
    }
}

fn check(what: &str, bytes: usize, max_bytes: usize, advice: &str) -> Result<(), SqlError> {
    match bytes <= max_bytes {
        true => Ok(()),
        false => Err(Cause::Limit.error(format!(
            "the statement was not applied, because {what} would have more than {max_bytes} bytes: {advice}"
        ))),
    }
}
