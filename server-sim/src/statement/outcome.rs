//! The results of statements.

use super::changes::Changes;
use super::select::Opened;
use crate::error::{Class, Result, ServerError};
use crate::operations::structure::structure;
use hstreamdb_proto::structure::Object;
use prost_types::Struct;
use serde_json::{Value, json};

/// The label of a row that is a warning.
const WARNING: &str = "warning";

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

/// The result of a statement other than `SELECT`: at most one column, and warnings.
#[derive(Debug, Default)]
pub(crate) struct Reply {
    /// The name of the column, such as `created_stream` or `record_id`. Empty if the statement returns nothing.
    pub column: String,
    /// The value of each row.
    pub values: Vec<Value>,
    pub warnings: Vec<String>,
}

impl Reply {
    pub(super) fn row(column: &str, value: impl Into<Value>) -> Reply {
        Reply::rows(column, [value])
    }

    pub(super) fn rows(column: &str, values: impl IntoIterator<Item: Into<Value>>) -> Reply {
        Reply {
            column: column.to_owned(),
            values: values.into_iter().map(Into::into).collect(),
            warnings: Vec::new(),
        }
    }

    pub(super) fn with_warnings(mut self, warnings: impl IntoIterator<Item = String>) -> Reply {
        self.warnings.extend(warnings);
        self
    }

    /// Converts to the form of upstream servers: each row has one field, whose name identifies the content. Warnings come last.
    pub(crate) fn into_rows(self) -> impl Iterator<Item = Struct> {
        let Reply { column, values, warnings } = self;
        let rows = values.into_iter().map(move |value| Value::from_iter([(column.clone(), value)]));
        rows.chain(warnings.into_iter().map(|text| json!({WARNING: text}))).filter_map(structure)
    }

    /// Reverses [`Reply::into_rows`], for the response of another node.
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
