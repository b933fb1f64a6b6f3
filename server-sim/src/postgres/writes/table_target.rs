//! Stores each part of a `COPY … FROM` in a table with one `INSERT`, which applies the defaults and refuses duplicate
//! keys.

use super::changes::{Failure, apply};
use super::target::{FailedPart, PART_BYTES, Target, null_for};
use crate::error::Class;
use crate::node_state::access::Access;
use crate::postgres::errors::pg_error;
use crate::query::Settings;
use crate::statement::{Described, Prepared};
use futures::future::BoxFuture;
use hstream_pgwire::{Column, Error, Result};
use hstream_query::engine::{ParameterSet, Repetition, TypedParameters};
use hstream_query::scaled;
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::declared::DeclaredColumn;
use std::sync::Arc;

/// An estimate of the bytes that a stored field has beside its name and its value.
const FIELD_OVERHEAD_BYTES: usize = 32;

pub(super) struct TableTarget {
    table: String,
    insert: Arc<Described>,
    settings: Settings,
    /// The `NOT NULL` columns, with their positions in a row. They are checked here, so that the error has a line.
    required: Vec<(usize, DeclaredColumn)>,
    rows: Vec<ParameterSet>,
    /// The rows as a single part, with their bound statement unless binding has failed.
    prepared: Option<(TypedParameters, Option<Prepared>)>,
    /// The number of rows in each part but the last.
    parts: Vec<usize>,
    /// The number of rows and the size of the last part.
    last_part: (usize, usize),
    part_bytes: usize,
    bytes: usize,
    row_overhead_bytes: usize,
}

impl TableTarget {
    pub(super) async fn new(
        node: &Access,
        table: &str,
        fields: Vec<DeclaredColumn>,
        columns: &[Column],
        settings: Settings,
    ) -> Result<TableTarget> {
        let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
        let names = Vec::from_iter(columns.iter().map(|column| quoted(&column.name))).join(",");
        let values = Vec::from_iter((1..=columns.len()).map(|number| format!("${number}"))).join(",");
        let sql = format!("INSERT INTO {} ({names}) VALUES ({values})", quoted(table));
        let insert = Box::pin(Described::new(node, &sql, &[], settings))
            .await
            .map_err(|error| without_position(pg_error(&error, "")))?;
        let row_overhead_bytes = fields.iter().map(|field| field.name.len() + FIELD_OVERHEAD_BYTES).sum();
        let required = fields.into_iter().filter(|field| field.not_null);
        let required = required
            .filter_map(|field| Some((columns.iter().position(|column| column.name == field.name)?, field)));
        Ok(TableTarget {
            table: table.to_owned(),
            insert: Arc::new(insert),
            settings,
            required: required.collect(),
            rows: Vec::new(),
            prepared: None,
            parts: Vec::new(),
            last_part: (0, 0),
            part_bytes: scaled(PART_BYTES),
            bytes: 0,
            row_overhead_bytes,
        })
    }

    /// Returns the number of buffered rows in each part.
    fn row_counts(&self) -> Vec<usize> {
        let mut parts = self.parts.clone();
        // A few rows beyond the size of a part are not worth a commit of their own.
        match (self.last_part, parts.last_mut()) {
            ((rows, bytes), Some(previous)) if bytes < self.part_bytes / 8 => *previous += rows,
            ((rows, _), _) => parts.push(rows),
        }
        parts
    }
}

impl Target for TableTarget {
    fn push(&mut self, row: &[Value<'_>]) -> Result<()> {
        if let Some((_, column)) =
            self.required.iter().find(|(at, _)| row.get(*at).is_none_or(Value::is_null))
        {
            null_for(&self.table, column)?;
        }
        if self.last_part.1 >= self.part_bytes {
            self.parts.push(std::mem::take(&mut self.last_part).0);
        }
        let bytes = self.row_overhead_bytes + row.iter().map(forwarded_bytes).sum::<usize>();
        (self.bytes, self.last_part) = (self.bytes + bytes, (self.last_part.0 + 1, self.last_part.1 + bytes));
        let values = row.iter().map(|value| value.borrowed().into_owned()).collect();
        self.rows.push(ParameterSet { types: self.insert.types.clone(), values });
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn prepare<'a>(&'a mut self, node: &'a Access) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if self.row_counts().len() == 1 {
                let part = TypedParameters::new(Repetition::Rows, std::mem::take(&mut self.rows));
                // An error is reported in its turn, after those of earlier rows.
                let bound = self.insert.bind(node, &part, self.settings).await.ok().flatten();
                self.prepared = Some((part, bound));
            }
        })
    }

    fn take(&mut self, node: Access, is_whole: bool) -> BoxFuture<'static, Result<Vec<String>, FailedPart>> {
        let insert = self.insert.clone();
        let parts = self.row_counts();
        let prepared = self.prepared.take();
        let mut rows = std::mem::take(&mut self.rows);
        let settings = self.settings;
        (self.parts, self.last_part, self.bytes) = Default::default();
        Box::pin(async move {
            let failed = |failure: Failure, leading| FailedPart {
                error: without_position(failure.into_error("")),
                leading,
                scattered: 0,
            };
            if let Some((part, bound)) = prepared {
                let outcome = apply(&node, &insert, &part, settings, bound).await;
                return outcome.map(|reply| reply.warnings).map_err(|failure| failed(failure, 0));
            }
            if is_whole && parts.len() > 1 {
                let all = TypedParameters::new(Repetition::Rows, rows);
                match apply(&node, &insert, &all, settings, None).await {
                    // The owner has less memory. Nothing was stored.
                    Err(Failure::Bind(error) | Failure::Run(error))
                        if matches!(
                            error.class(),
                            Some(Class::QueryLimitExceeded | Class::ResourceExhausted)
                        ) =>
                    {
                        rows = all.sets.to_vec()
                    }
                    outcome => {
                        return outcome.map(|reply| reply.warnings).map_err(|failure| failed(failure, 0));
                    }
                }
            }
            let mut rows = rows.into_iter();
            let mut stored = 0;
            let mut warnings = Vec::new();
            for count in parts {
                let part = TypedParameters::new(Repetition::Rows, Arc::from_iter(rows.by_ref().take(count)));
                warnings.extend(
                    apply(&node, &insert, &part, settings, None)
                        .await
                        .map_err(|failure| failed(failure, stored))?
                        .warnings,
                );
                stored += count as u64;
            }
            Ok(warnings)
        })
    }
}

/// About twice the size of a value as JSON, so that a part fits into a request to an owner of any release.
fn forwarded_bytes(value: &Value<'_>) -> usize {
    match value {
        Value::Null | Value::Boolean(_) => 8,
        Value::Integer(_) | Value::Float(_) => 16,
        Value::Text(text) => {
            2 * text.len() + 10 * text.bytes().filter(|byte| matches!(byte, ..b' ' | b'"' | b'\\')).count()
        }
        other => 80 + 3 * other.text_bytes(),
    }
}

/// The client does not know the text of the `INSERT`.
fn without_position(error: Error) -> Error {
    Error { offset: None, ..error }
}
