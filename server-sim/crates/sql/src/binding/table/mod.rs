//! Binds the statements about tables.
//!
//! A table is a view whose query is its `CREATE TABLE`. `INSERT`, `UPDATE` and `DELETE` become change records for its
//! stream, or a plan for its owner if they have an outcome.

mod alter;
mod change_plan;
mod change_record;
mod changes;
mod clauses;
mod definition;
mod prepared_change;
mod row_expression;
mod source_columns;
mod source_options;
mod stream_insert;
mod zoned_defaults;

pub(crate) use change_record::deletion_record;
pub(crate) use definition::{blocks, is_table, plan, with_definition};
pub(super) use prepared_change::PreparedChange;
pub(crate) use prepared_change::prepared_change;
pub(crate) use row_expression::{Clause, is_volatile, quoted, row_expression, size};
pub(crate) use source_columns::{migrated, source_schema};

use super::scope::Binder;
use crate::syntax::Source;
use crate::syntax::check_stored_size;
use crate::syntax::table::TableStatement;
use crate::syntax::table_change::{Body, ChangeStatement, Insert, Inserted, Target};
use chrono::{SubsecRound as _, Utc};
use clauses::RowScope;
use hstream_query::engine::{Action, Context, QueryCreation, QueryTarget, SqlError};

/// Binds a statement. Returns `None` if it is also a statement about a stream, and must be bound as that.
pub(super) fn statement(
    statement: TableStatement,
    source: &Source<'_>,
    context: &Context,
) -> Result<Option<Action>, SqlError> {
    let mut binder = Binder::new(source, context)?;
    if !matches!(statement, TableStatement::Change(_)) {
        check_stored_size(source.text)?;
    }
    let action = match statement {
        TableStatement::Create { table, is_explained } => {
            let is_stream = binder.rules.session.keyless_tables
                && table.columns.primary_key.is_empty()
                && table.follows.is_none()
                && !is_explained;
            let (plan, query, options) = match definition::bind(&table, source) {
                // A table that a stream cannot replace, such as one with defaults, keeps its error.
                Err(error) if is_stream => return binder.keyless_table(table).map(Some).map_err(|_| error),
                bound => bound?,
            };
            for (column, written) in plan.columns.iter().zip(&table.columns.columns) {
                let Some(default) = &written.default else { continue };
                binder.check_default_year(default, &column.declared)?;
                // The default must mean the same in the session.
                if binder.rules.session.checks_meaning {
                    binder.column_default(default, &column.declared)?;
                }
            }
            if is_explained {
                return Ok(Some(Action::Explain(query)));
            }
            let creation = QueryCreation::new(QueryTarget::View, table.target.name, query, options);
            Action::CreateQuery(QueryCreation { if_not_exists: table.if_not_exists, ..creation })
        }
        TableStatement::FromSource(tables, options) => binder.source_tables(tables, &options)?,
        TableStatement::Alter(target, alterations) => {
            let rule = "ALTER TABLE changes only tables; a table without a primary key is a stream, so use ALTER STREAM";
            let stored = stored_text(&target, source, context, rule)?;
            binder.alter_table(&target, stored, &alterations)?
        }
        TableStatement::ClearWarnings(target) => {
            stored_text(&target, source, context, "ALTER TABLE changes only tables")?;
            Action::ClearWarnings(target.name)
        }
        TableStatement::Change(statement) => match binder.change(&statement, context)? {
            Some(action) => action,
            None => return Ok(None),
        },
    };
    binder.check_parameters().map(|()| Some(action))
}

fn stored_text<'c>(
    target: &Target,
    source: &Source<'_>,
    context: &'c Context,
    rule: &str,
) -> Result<&'c str, SqlError> {
    let message = || format!("there is no table {}, and {rule}", target.name);
    context.tables.get(&target.name).map(String::as_str).ok_or_else(|| SqlError {
        at: source.error(target.at, "").at,
        ..hstream_query::engine::Cause::NoTable.error(message())
    })
}

impl Binder<'_> {
    /// Returns `None` for a continuous `INSERT … SELECT`.
    pub(super) fn change(
        &mut self,
        statement: &ChangeStatement,
        context: &Context,
    ) -> Result<Option<Action>, SqlError> {
        let ChangeStatement { target, body, returning, .. } = statement;
        let rule = match body {
            Body::Insert(insert) if !context.tables.contains_key(&target.name) => {
                return self.stream_insert(statement, insert, context);
            }
            Body::Truncate => {
                "TRUNCATE is not supported for a view or a stream; `hstream stream trim` empties a stream"
            }
            _ => {
                "UPDATE and DELETE need one: a stream is append-only, and a view follows its query; \
                 CREATE TABLE … (… PRIMARY KEY) makes rows that can change"
            }
        };
        let definition = stored_text(target, self.source, context, rule)?;
        let table = &self.with_zoned_defaults(definition::cached_plan(definition)?, definition)?;
        if let (name, Some(stream)) = (&table.name, &table.follows) {
            let message = format!(
                "table {name} follows the stream {stream}, so statements cannot change it: append the change to {stream}"
            );
            return Err(self.error(target.at, message));
        }
        let waits = context.waits || context.is_strict;
        if let (
            Body::Insert(Insert { columns: None, rows: Inserted::Select(select, _), conflict: None }),
            None,
        ) = (body, returning)
            && (!waits || select.emit.is_some())
        {
            return self.check_selected(table, select).map(|()| None);
        }
        self.is_postgres = true;
        let now = self.now.unwrap_or_else(Utc::now).trunc_subsecs(6);
        let scope = RowScope { table, context, now, excluded: None, is_qualified: false, has_outcome: false };
        if !waits
            && returning.is_none()
            && let Some(records) = self.change_records(scope, body)?
        {
            return Ok(Some(records));
        }
        let action = self.change_plan(RowScope { has_outcome: true, ..scope }, statement, definition)?;
        self.note_change(table, body, &action);
        Ok(Some(action))
    }
}
