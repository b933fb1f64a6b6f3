//! Changes the types of the columns that this program has added, and describes the values that do not fit.

use super::{
    column::Column,
    connection::Connection,
    layout::{Layout, Mapped},
};
use crate::{name::quoted, rejected::RejectionPolicy, schema::ColumnKind};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
    postgres::error::of_call,
};

impl Layout {
    /// Gives the copies of captured columns their declared types. Returns false if stored values prevent that.
    pub fn follow_source_types(&mut self, connection: &mut Connection) -> Result<bool> {
        if self.plan.policy.is_mirror {
            return Ok(true);
        }
        let table = &self.sql;
        for (index, mapped) in self.mapped.iter_mut().enumerate() {
            if !mapped.column.differs_from(mapped.kind) || !self.plan.follows_source(index) {
                continue;
            }
            let name = &self.plan.columns.names()[index];
            let mut column = Column::new(mapped.kind);
            (column.is_not_null, column.default) = (mapped.column.is_not_null, mapped.column.default.clone());
            let doing = format!(
                "make the column {name:?} of the table {table} {}, as in the source",
                column.sql_type
            );
            let change = format!(
                "ALTER TABLE {table} ALTER COLUMN {0} TYPE {1} USING {0}::text::{1}; {2}",
                quoted(name),
                column.sql_type,
                column.comment(table, name)
            );
            match connection.in_savepoint(|client| client.batch_execute(&change))? {
                Ok(()) => *mapped = Mapped::new(column, mapped.kind, mapped.is_document, true),
                Err(error) if super::sender::is_of_a_row(&error) => return Ok(false),
                // A view may use the column, and the values may still fit.
                Err(error) => output::log("WARN", &of_call(&error, &doing).message)?,
            }
        }
        Ok(true)
    }

    /// Whether a value may change the type of its column at all.
    pub fn may_widen(&self) -> bool {
        !self.plan.policy.has_fixed_types && !self.plan.policy.is_mirror
    }

    /// Returns whether a value that does not fit makes its column `text`. The catalog must allow strings in the field,
    /// and a user who has an error stream gets the record there instead. A captured column needs only one of the two.
    pub fn may_become_text(&self, column: usize) -> bool {
        let identity = &self.plan.identity;
        let mapped = &self.mapped[column];
        let allows_strings = mapped.kind == ColumnKind::Text || mapped.is_document;
        let would_fail = self.rejections.policy == RejectionPolicy::EndsTheRun;
        let is_wanted = if self.plan.follows_source(column) {
            allows_strings || would_fail
        } else {
            allows_strings && would_fail
        };
        // Text has another order, so a cursor keeps its type.
        is_wanted
            && self.may_widen()
            && identity.cursor() != Some(column)
            && mapped.column.may_become_text(identity.is_key() && identity.columns().contains(&column))
    }

    /// Changes the type of a column. Rows that were converted for the previous type still fit.
    pub fn widen(&mut self, connection: &mut Connection, column: usize, to: &str) -> Result<()> {
        let table = &self.sql;
        let name = &self.plan.columns.names()[column];
        let mapped = &mut self.mapped[column];
        let from = mapped.column.sql_type.clone();
        if from != to {
            mapped.column.widen(connection, table, name, to)?;
            if to == "text" {
                let option = if self.plan.policy.is_included {
                    "; the setting \"fixed_types\" prevents such changes"
                } else {
                    ""
                };
                let message = format!(
                    "a value does not fit the column {name:?} of {table}, so it changes from {from} to text{option}"
                );
                output::warn(&format!("type of {name:?} in {table}"), &message)?;
            }
        }
        *mapped = Mapped::new(mapped.column.clone(), mapped.kind, mapped.is_document, true);
        Ok(())
    }

    /// Names the record but not the value, because a user who may see the connector's status may
    /// lack the right to read the stream.
    pub fn conversion_error(&self, column: usize, id: Option<&str>, wider: &str) -> Failure {
        let table = &self.sql;
        let field = self.plan.columns.field(column);
        let name = &self.plan.columns.names()[column];
        let record = id.map_or_else(|| "a record".to_owned(), |id| format!("the record {id}"));
        let change =
            format!("change the column: ALTER TABLE {table} ALTER COLUMN {} TYPE {wider}", quoted(name));
        // Records with an id come from HStream, where they cannot be corrected.
        let remedy = match (id, self.rejections.policy) {
            (None, _) => format!("correct the records, or {change}"),
            (Some(_), RejectionPolicy::EndsTheRun) if !self.rejections.continues => {
                format!(
                    "set \"error_stream\" for the connector, so that such records are left out, or {change}"
                )
            }
            (Some(_), _) => format!("to keep such records, {change}"),
        };
        Failure::config(format!(
            "the field {field:?} of {record} in the {} does not fit its column in {table}, which is {}; {remedy}",
            self.stream, self.mapped[column].column.sql_type,
        ))
    }

    /// Describes a value that the server refuses for no single column. Its own message would reveal the value.
    pub fn data_error(&self, code: &str) -> Failure {
        Failure::config(format!(
            "cannot write to the table {}: a value of the {} does not fit (SQLSTATE {code}); the log of PostgreSQL names it",
            self.sql, self.stream
        ))
    }
}
