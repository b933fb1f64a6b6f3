//! Binds the declarations of columns, and checks stored records against them.

use super::scope::Binder;
use crate::syntax::columns::{ColumnDefinition, ColumnList, ColumnName};
use crate::syntax::statement_ast::ColumnAction;
use crate::syntax::suggest::nearest;
use crate::values::declared::{ColumnType, DeclaredColumn, conform};
use crate::values::record::Records;
use bytes::Bytes;
use hstream_query::engine::{ColumnChange, ColumnEdit, Rows, Schema, SchemaColumn, SchemaKind, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::ops::Range;

const NO_KEY: &str = "a stream has no primary key: use CREATE TABLE, which keeps the newest row of each key";
const NO_DEFAULT: &str =
    "a stream has no defaults, because appends are stored as they are: use COALESCE in a query";

impl Binder<'_> {
    /// Binds the columns of a stream or a table. The columns of a primary key become `NOT NULL`.
    pub(super) fn declaration(&self, list: &ColumnList, kind: SchemaKind) -> Result<Schema, SqlError> {
        let mut schema = Schema { kind, columns: Vec::new(), primary_key: Vec::new() };
        for definition in &list.columns {
            if kind == SchemaKind::Stream {
                self.check_stream_column(definition)?;
            }
            schema.add(self.schema_column(definition)?).map_err(|why| self.error(definition.at, why))?;
        }
        for name in &list.primary_key {
            if kind == SchemaKind::Stream {
                return Err(self.error(name.at, NO_KEY));
            }
            let index = self.target_column("the table", &schema, name)?;
            let column = &mut schema.columns[index];
            if schema.primary_key.contains(&column.name) {
                return Err(self.error(name.at, format!("the primary key has column {} twice", column.name)));
            }
            column.not_null = true;
            schema.primary_key.push(column.name.clone());
        }
        Ok(schema)
    }

    /// Binds one action of `ALTER STREAM`.
    pub(super) fn column_change(&self, action: ColumnAction) -> Result<ColumnChange, SqlError> {
        Ok(match action {
            ColumnAction::Plain(change) => change,
            ColumnAction::Add { column, if_not_exists } => {
                self.check_stream_column(&column)?;
                ColumnChange::Add { column: self.schema_column(&column)?, if_not_exists }
            }
            ColumnAction::Type(ColumnName { name, is_quoted, .. }, tokens) => {
                ColumnChange::Edit { name, is_quoted, edit: ColumnEdit::Type(self.canonical_type(&tokens)?) }
            }
        })
    }

    /// Returns the index of a column of the stream or the table that a statement writes to.
    pub(super) fn target_column(
        &self,
        target: &str,
        schema: &Schema,
        name: &ColumnName,
    ) -> Result<usize, SqlError> {
        schema.position(&name.name, name.is_quoted).ok_or_else(|| {
            let near = nearest(&name.name, schema.columns.iter().map(|column| column.name.as_str()));
            self.bind_error(
                name.at,
                SqlState::UndefinedColumn.fault(format!("{target} has no column {}{near}", name.name)),
            )
        })
    }

    /// Refuses the properties that only the column of a table can have.
    fn check_stream_column(&self, column: &ColumnDefinition) -> Result<(), SqlError> {
        match (column.primary_key, &column.default) {
            (Some(at), _) => Err(self.error(at, NO_KEY)),
            (_, Some(value)) => Err(self.error(value.tokens.start - 1, NO_DEFAULT)),
            (None, None) => Ok(()),
        }
    }

    pub(super) fn schema_column(&self, definition: &ColumnDefinition) -> Result<SchemaColumn, SqlError> {
        let ColumnDefinition { at, ref name, is_quoted, ref data_type, not_null, .. } = *definition;
        if name.contains(char::is_control) {
            return Err(self.error(at, "the name of a column cannot contain a control character"));
        }
        Ok(SchemaColumn {
            name: name.clone(),
            data_type: self.canonical_type(data_type)?,
            not_null,
            is_quoted,
        })
    }

    pub(super) fn canonical_type(&self, tokens: &Range<usize>) -> Result<String, SqlError> {
        let parsed = ColumnType::parse(&self.source.compact(tokens.clone()));
        parsed.map(|data_type| data_type.to_string()).map_err(|why| self.error(tokens.start, why))
    }
}

/// Checks that an encoded record is an object whose values fit the declared columns.
///
/// # Errors
/// The reason why it does not fit.
pub(crate) fn check_record(schema: &Schema, record: &Bytes) -> Result<(), Fault> {
    let columns = schema.columns.iter().map(DeclaredColumn::try_from).collect::<Result<Vec<_>, _>>()?;
    let batch =
        [Rows { source: 0, shard: 0, lsn: 0, time_ms: 0, first: 0, records: std::slice::from_ref(record) }];
    let mut unreadable = None;
    let records = Records::read(&batch, None, |_, why| unreadable = Some(why));
    unreadable.map_or_else(|| conform(&columns, records.fields(0), &mut Vec::new()), Err)
}
