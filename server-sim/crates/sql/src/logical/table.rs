//! The logical plan of a table.

use crate::expressions::Expression;
use crate::state::state_codec;
use crate::values::declared::{DeclaredColumn, Scalar};
use crate::values::{Types, Value, change, record};
use chrono::{DateTime, Utc};
use hstream_query::engine::{Lineage, Schema};
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

pub(crate) use crate::values::change::field;

/// A bound `CREATE TABLE`.
#[derive(Debug, Clone)]
pub(crate) struct TablePlan {
    pub(crate) name: String,
    pub(crate) schema: Arc<Schema>,
    pub(crate) columns: Vec<TableColumn>,
    /// The indexes of the primary key's columns.
    pub(crate) key: Vec<usize>,
    /// The stream after `FROM`.
    pub(crate) follows: Option<String>,
    /// The option `CHANGE_COLUMN`.
    pub(crate) change_column: Option<String>,
    pub(crate) source: SourceOptions,
}

/// The options of a table that follows a stream.
#[derive(Debug, Clone, Default)]
pub(crate) struct SourceOptions {
    /// Whether the statement has any of them.
    pub(crate) is_written: bool,
    pub(crate) input: change::Input,
    /// The option `FOLLOW_SOURCE`.
    pub(crate) is_followed: bool,
    pub(crate) lineage: Arc<Lineage>,
    /// The columns under their former names.
    pub(crate) former_columns: Vec<DeclaredColumn>,
}

#[derive(Debug, Clone)]
pub(crate) struct TableColumn {
    pub(crate) declared: DeclaredColumn,
    /// It reads no column, and may use `NOW()`.
    pub(crate) default: Option<Expression>,
    /// Whether rows hold the column. A query's copy may lack it.
    pub(crate) is_kept: bool,
}

impl TableColumn {
    /// The value of the column in a row that does not give one.
    ///
    /// # Errors
    /// The column needs a value.
    pub(crate) fn default_at(&self, now: DateTime<Utc>) -> Result<Value<'static>, Fault> {
        let value = match &self.default {
            Some(default) => default.clone().at(now).evaluate(&[])?.into_owned(),
            None => Value::Null,
        };
        self.declared.fit(value)
    }
}

impl TablePlan {
    /// The index and the types of each column of the primary key.
    pub(crate) fn typed_key(&self) -> Vec<(usize, Types)> {
        self.key.iter().map(|column| (*column, self.columns[*column].declared.types())).collect()
    }

    /// The index of the column that reads a field, also under a former name.
    pub(crate) fn column_of(&self, field: &[u8]) -> Option<usize> {
        let name = self.source.lineage.current(std::str::from_utf8(field).ok()?);
        self.columns.iter().position(|column| column.declared.accepts_name(name.as_bytes()))
    }

    /// The columns under all names that records can have.
    pub(crate) fn record_columns(&self) -> impl Iterator<Item = &DeclaredColumn> + Clone {
        self.columns.iter().map(|column| &column.declared).chain(&self.source.former_columns)
    }

    pub(crate) fn json_columns(&self) -> impl Iterator<Item = &DeclaredColumn> {
        let columns = self.columns.iter().map(|column| &column.declared);
        columns.filter(|column| column.data_type.is_some_and(|data_type| data_type.scalar == Scalar::Json))
    }

    /// The columns that rows hold, with their indexes.
    pub(crate) fn kept(&self) -> impl Iterator<Item = (usize, &TableColumn)> {
        self.columns.iter().enumerate().filter(|(_, column)| column.is_kept)
    }
}

impl change::Table for TablePlan {
    fn columns(&self) -> impl Iterator<Item = &DeclaredColumn> {
        self.columns.iter().map(|column| &column.declared)
    }

    fn primary_key(&self) -> &[String] {
        &self.schema.primary_key
    }

    fn change_column(&self) -> Option<&str> {
        self.change_column.as_deref()
    }

    fn follows_stream(&self) -> bool {
        self.follows.is_some()
    }

    fn input(&self) -> change::Input {
        self.source.input
    }
}

/// Writes the id of the row with these values of the primary key. Equal keys have the same id.
pub(crate) fn write_id<'k, 'v: 'k>(out: &mut Vec<u8>, key: impl IntoIterator<Item = &'k Value<'v>>) {
    key.into_iter().for_each(|value| state_codec::write(out, value));
}

/// The partition key for a row id: the text of a single value, or a JSON array.
pub(crate) fn partition_key(mut id: &[u8]) -> String {
    let values: smallvec::SmallVec<[Value<'_>; 4]> =
        std::iter::from_fn(|| state_codec::read(&mut id)).collect();
    match &values[..] {
        [value] => record::key_of(value),
        _ => Value::array(values.iter().map(Value::to_json)).to_text().into_owned(),
    }
}
