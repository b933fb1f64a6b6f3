//! The results of statements.

use super::changes::Changes;
use super::select::Opened;
use crate::error::{Class, Result, ServerError};
use crate::operations::structure::structure;
use bytes::Bytes;
use hstreamdb_proto::extension::ExecuteResponse;
use hstreamdb_proto::structure::Object;
use prost::Message as _;
use prost_types::Struct;
use serde_json::{Value, json};

/// The label of a row that is a warning.
const WARNING: &str = "warning";
/// The label of the number of changed rows.
const ROW_COUNT: &str = "row_count";

/// The result of a statement.
pub(crate) enum Outcome {
    /// Of a finite `SELECT`: pages with its columns, rows and warnings.
    Rows(Box<Opened>),
    /// Of `SELECT … EMIT CHANGES`.
    Changes(Box<Changes>),
    /// Of any other statement.
    Reply(Reply),
}

/// The variant of [`Outcome`] that a statement will have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutcomeKind {
    Rows,
    Changes,
    Reply,
}

impl Outcome {
    /// Returns the result of a statement of the kind [`OutcomeKind::Rows`].
    pub(crate) fn into_rows(self) -> Result<Opened> {
        let Outcome::Rows(rows) = self else { return Err(unsupported()) };
        Ok(*rows)
    }

    /// Returns the result of a statement of the kind [`OutcomeKind::Reply`].
    pub(crate) fn into_reply(self) -> Result<Reply> {
        let Outcome::Reply(reply) = self else { return Err(unsupported()) };
        Ok(reply)
    }
}

pub(super) fn unsupported() -> ServerError {
    ServerError::new(Class::InvalidSqlStatement, "this call cannot run this kind of statement")
}

/// The result of a statement other than `SELECT`: at most one column or the rows of `RETURNING`, and warnings.
#[derive(Debug, Default)]
pub(crate) struct Reply {
    /// The name of the column, such as `created_stream` or `record_id`. Empty if the statement returns nothing.
    pub column: String,
    /// The value of each row.
    pub values: Vec<Value>,
    pub warnings: Vec<String>,
    /// Warnings that never become rows, because released programs count the rows of their statement.
    pub side_warnings: Vec<String>,
    /// The number of changed rows, if the statement has waited for its outcome and the caller may know it, or
    /// the number of records that it has appended to a stream.
    pub row_count: Option<u64>,
    pub returned: Option<Returned>,
}

/// The result of `RETURNING`.
#[derive(Debug, Default)]
pub(crate) struct Returned {
    pub columns: Vec<String>,
    /// Each is an encoded `Struct` with its fields in column order.
    pub rows: Vec<Bytes>,
}

impl Reply {
    /// The outcome of a change of a table.
    pub(super) fn applied(row_count: Option<u64>, returned: Option<Returned>) -> Reply {
        let shown = Reply::rows(ROW_COUNT, row_count.filter(|_| returned.is_none()));
        Reply { row_count, returned, ..shown }
    }

    /// Adds the row count of each of several statements that have run together.
    pub(crate) fn with_counts(self, counts: Vec<u64>) -> Reply {
        if counts.is_empty() {
            return self;
        }
        Reply { column: ROW_COUNT.to_owned(), values: counts.into_iter().map(Value::from).collect(), ..self }
    }

    /// The row count of each statement. It is empty if the caller may not know it.
    pub(crate) fn counts(&self) -> Vec<u64> {
        match &self.values[..] {
            [] | [_] => Vec::from_iter(self.row_count),
            all => all.iter().filter_map(Value::as_f64).map(|count| count as u64).collect(),
        }
    }

    pub(super) fn row(column: &str, value: impl Into<Value>) -> Reply {
        Reply::rows(column, [value])
    }

    pub(super) fn rows(column: &str, values: impl IntoIterator<Item: Into<Value>>) -> Reply {
        Reply {
            column: column.to_owned(),
            values: values.into_iter().map(Into::into).collect(),
            ..Reply::default()
        }
    }

    pub(super) fn with_warnings(mut self, warnings: impl IntoIterator<Item = String>) -> Reply {
        self.warnings.extend(warnings);
        self
    }

    /// Encodes the rows in the form of upstream servers: each has one field, whose name identifies the content.
    /// Warnings come last. The rows of `RETURNING` come alone, because a warning would look like one of them.
    pub(crate) fn into_rows(mut self) -> Vec<Bytes> {
        self.side_warnings.clear();
        let ExecuteResponse { mut rows, columns, warnings, .. } = self.into_response();
        if columns.is_empty() {
            rows.extend(labelled(WARNING, warnings));
        }
        rows
    }

    pub(crate) fn into_response(self) -> ExecuteResponse {
        let Reply { column, values, mut warnings, side_warnings, row_count, returned } = self;
        warnings.extend(side_warnings);
        let Returned { columns, mut rows } = returned.unwrap_or_default();
        rows.extend(labelled(&column, values));
        ExecuteResponse { rows, columns, row_count, warnings }
    }

    /// Reverses [`Reply::into_response`], for the response of another node.
    pub(super) fn from_response(response: ExecuteResponse) -> Reply {
        let ExecuteResponse { mut rows, columns, row_count, warnings } = response;
        let returned_rows =
            if columns.is_empty() { 0 } else { row_count.map_or(usize::MAX, |count| count as usize) };
        let labelled = rows.split_off(returned_rows.min(rows.len())).into_iter().flat_map(Struct::decode);
        let returned = (!columns.is_empty()).then_some(Returned { columns, rows });
        Reply { row_count, warnings, returned, ..Reply::from_rows(&Vec::from_iter(labelled)) }
    }

    /// Reverses [`Reply::into_rows`] for a statement without `RETURNING`.
    pub(super) fn from_rows(rows: &[Struct]) -> Reply {
        let mut reply = Reply::default();
        for row in rows {
            let Value::Object(fields) = json!(Object(row)) else { continue };
            for (label, value) in fields {
                match value {
                    Value::String(text) if label == WARNING => reply.warnings.push(text),
                    value => {
                        reply.column = label;
                        reply.values.push(value);
                    }
                }
            }
        }
        reply
    }
}

/// Encodes each value as a row with the single field `label`.
fn labelled(label: &str, values: Vec<impl Into<Value>>) -> impl Iterator<Item = Bytes> {
    let rows = values.into_iter().filter_map(move |value| structure(Value::from_iter([(label, value)])));
    rows.map(|row| row.encode_to_vec().into())
}
