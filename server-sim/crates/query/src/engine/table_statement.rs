//! Statements that the owner of a table evaluates, and their outcomes.

use super::session_rules::SessionRules;
use super::typed_parameters::TypedParameters;
use bytes::Bytes;
use std::any::Any;
use std::sync::Arc;

/// A bound `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE` whose caller waits for the outcome.
#[derive(Debug, Clone)]
pub struct TableStatement {
    /// Name of the table.
    pub table: String,
    /// The `CREATE TABLE` statement with which it was bound.
    pub definition: String,
    /// The kind of statement.
    pub verb: Verb,
    /// The names of the columns of `RETURNING`.
    pub returning: Option<Vec<String>>,
    /// Whether it evaluates a `SELECT` over the table, or must report a count that depends on its rows. The caller then
    /// needs the right to read it.
    pub reads_table: bool,
    /// The reads of other sources. The server runs them first, as the caller.
    pub reads: Vec<StatementRead>,
    /// The engine's plan.
    pub bound: Arc<dyn Any + Send + Sync>,
}

impl PartialEq for TableStatement {
    fn eq(&self, other: &TableStatement) -> bool {
        Arc::ptr_eq(&self.bound, &other.bound)
    }
}

/// The first word of a [`TableStatement`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// `INSERT`.
    Insert,
    /// `UPDATE`.
    Update,
    /// `DELETE`.
    Delete,
    /// `TRUNCATE`.
    Truncate,
}

/// A finite `SELECT` whose rows a statement needs.
#[derive(Debug, Clone, PartialEq)]
pub struct StatementRead {
    /// The text.
    pub sql: String,
    /// Its parameters as JSON, or empty.
    pub parameters: String,
    /// Its parameters in a PostgreSQL session, and the rules of that session.
    pub typed_parameters: Option<(TypedParameters, SessionRules)>,
    /// Whether it runs in strict mode.
    pub is_strict: bool,
}

/// The outcome of a statement that was applied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// The number of inserted, updated or deleted rows.
    pub row_count: u64,
    /// If it was bound as several statements, the share in `row_count` of each that was applied.
    pub counts: Vec<u64>,
    /// The rows of `RETURNING`, each an encoded `google.protobuf.Struct`.
    pub rows: Vec<Bytes>,
    /// Whether it removes all rows, as a truncate record does.
    pub is_truncation: bool,
}
