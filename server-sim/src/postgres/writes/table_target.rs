//! Stores each part of a `COPY … FROM` in a table with one `INSERT`, which applies the defaults and refuses duplicate keys.

use super::changes::apply;
use super::target::{FailedPart, Target, misfit};
use crate::node_state::access::Access;
use crate::postgres::errors::pg_error;
use crate::statement::Described;
use futures::future::BoxFuture;
use hstream_pgwire::{Column, Error, Result};
use hstream_query::internal::{ParameterSets, Repetition};
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::declared::DeclaredColumn;
use std::sync::Arc;

/// An estimate of the bytes that a stored field has beside its name and its value.
const FIELD_OVERHEAD_BYTES: usize = 32;

pub(super) struct TableTarget {
    insert: Arc<Described>,
    /// The `NOT NULL` columns, with their positions in a row. They are checked here, so that the error has a line.
    required: Vec<(usize, DeclaredColumn)>,
    sets: ParameterSets,
    rows: usize,
    row_overhead_bytes: usize,
}

impl TableTarget {
    pub(super) async fn new(
        node: &Access,
        table: &str,
        fields: Vec<DeclaredColumn>,
        columns: &[Column],
    ) -> Result<TableTarget> {
        let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
        let names = Vec::from_iter(columns.iter().map(|column| quoted(&column.name))).join(",");
        let values = Vec::from_iter((1..=columns.len()).map(|number| format!("${number}"))).join(",");
        let sql = format!("INSERT INTO {} ({names}) VALUES ({values})", quoted(table));
        let insert = Box::pin(Described::new(node, &sql, &[]))
            .await
            .map_err(|error| without_position(pg_error(&error, "")))?;
        let row_overhead_bytes = fields.iter().map(|field| field.name.len() + FIELD_OVERHEAD_BYTES).sum();
        let required = fields.into_iter().filter(|field| field.not_null);
        let required = required
            .filter_map(|field| Some((columns.iter().position(|column| column.name == field.name)?, field)));
        let sets = ParameterSets::new(Repetition::Rows);
        Ok(TableTarget {
            insert: Arc::new(insert),
            required: required.collect(),
            sets,
            rows: 0,
            row_overhead_bytes,
        })
    }
}

impl Target for TableTarget {
    fn push(&mut self, row: &[Value<'_>]) -> Result<()> {
        if let Some((_, column)) =
            self.required.iter().find(|(at, _)| row.get(*at).is_none_or(Value::is_null))
        {
            column.fit(Value::Null).map_err(misfit)?;
        }
        self.sets.push(&self.insert.types, row);
        self.rows += 1;
        Ok(())
    }

    /// The values count twice, so that a part fits into a request to the table's owner.
    fn bytes(&self) -> usize {
        2 * self.sets.as_str().len() + self.rows * self.row_overhead_bytes
    }

    fn take(&mut self, node: Access) -> BoxFuture<'static, Result<Vec<String>, FailedPart>> {
        let insert = self.insert.clone();
        let sets = std::mem::replace(&mut self.sets, ParameterSets::new(Repetition::Rows));
        self.rows = 0;
        Box::pin(async move {
            let reply = apply(&node, &insert, sets.as_str()).await;
            reply
                .map(|reply| reply.warnings)
                .map_err(|failure| without_position(failure.into_error("")).into())
        })
    }
}

/// The client does not know the text of the `INSERT`.
fn without_position(error: Error) -> Error {
    Error { offset: None, ..error }
}
