//! Binds an `INSERT … SELECT` that appends to a stream once. The stream stands in for a table without a key.

use super::clauses::RowScope;
use crate::binding::scope::Binder;
use crate::logical::table::{SourceOptions, TableColumn, TablePlan};
use crate::logical::table_change::{NewRows, StreamInsert};
use crate::syntax::NEEDS_TABLE;
use crate::syntax::table_change::{ChangeStatement, Insert, Inserted, Target};
use crate::values::declared::DeclaredColumn;
use chrono::Utc;
use hstream_query::engine::{
    Action, Context, Schema, SchemaColumn, SchemaKind, SqlError, TableStatement, Verb,
};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::sync::Arc;

const KEY: &str = "@key";

impl Binder<'_> {
    /// Returns `None` for a continuous query.
    pub(super) fn stream_insert(
        &mut self,
        ChangeStatement { target, returning, .. }: &ChangeStatement,
        insert: &Insert,
        context: &Context,
    ) -> Result<Option<Action>, SqlError> {
        if !matches!(&insert.rows, Inserted::Select(select, _) if select.emit.is_none()) {
            return Ok(None);
        } else if insert.conflict.is_some() || returning.is_some() {
            return Err(self.error(target.at, SqlState::Unsupported.fault(NEEDS_TABLE)));
        }
        let table = self.as_table(target, insert).map_err(|why| self.bind_error(target.at, why))?;
        let scope = RowScope {
            table: &table,
            context,
            now: Utc::now(),
            excluded: None,
            is_qualified: false,
            has_outcome: true,
        };
        let NewRows::Selected(mut selection, values) = self.new_rows(scope, insert)? else { return Ok(None) };
        // The server also reads the stream itself, before it appends.
        selection.target = None;
        let key = table.schema.columns.iter().position(|column| column.name == KEY && !column.is_quoted);
        let columns = table.columns.into_iter().map(|column| column.declared).zip(values).collect();
        Ok(Some(Action::AppendSelected(TableStatement {
            table: table.name,
            definition: String::new(),
            verb: Verb::Insert,
            returning: None,
            reads_table: false,
            reads: Vec::new(),
            bound: Arc::new(StreamInsert { selection, columns, key }),
        })))
    }

    /// The columns are the declared ones, or else the listed ones. `@key` counts as a column.
    fn as_table(&self, Target { name, .. }: &Target, insert: &Insert) -> Result<TablePlan, Fault> {
        let declared = self.schemas.get(name).filter(|schema| schema.is_declared());
        let mut columns = declared.map(|schema| schema.columns.clone()).unwrap_or_default();
        for listed in insert.columns.iter().flatten() {
            if !listed.is_quoted && listed.name.eq_ignore_ascii_case(KEY) {
                columns.push(SchemaColumn { is_quoted: false, ..SchemaColumn::of_field(KEY, "") });
            } else if !listed.is_quoted && listed.name.starts_with('@') {
                return Err("INSERT can set only @key and fields".into());
            } else if declared.is_none() {
                columns.push(SchemaColumn::of_field(&listed.name, ""));
            }
        }
        if columns.is_empty() {
            return Err(format!(
                "{name} has no declared columns: list the fields after its name, or add EMIT CHANGES for a continuous query"
            ).into());
        }
        let column = |column: &SchemaColumn| {
            DeclaredColumn::try_from(column).map(|declared| TableColumn {
                declared,
                default: None,
                is_kept: true,
            })
        };
        Ok(TablePlan {
            name: name.clone(),
            columns: columns.iter().map(column).collect::<Result<_, _>>()?,
            schema: Arc::new(Schema { kind: SchemaKind::Stream, columns, primary_key: Vec::new() }),
            key: Vec::new(),
            follows: None,
            change_column: None,
            source: SourceOptions::default(),
        })
    }
}
