//! The rows of a table or a view at one instant.

use super::context::Context;
use super::error::SqlError;
use super::row_set::RowSet;
use super::statement::Query;
use super::warning::Warning;
use bytes::Bytes;
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A row with its ordered key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedRow {
    /// The primary key, in an encoding whose bytes sort as its values do. It is never empty.
    pub key: Bytes,
    /// The columns, as an encoded `google.protobuf.Struct`.
    pub fields: Bytes,
}

/// A table or a view that a [`FiniteQuery`](super::FiniteQuery) reads.
#[derive(Debug, Clone)]
pub struct ViewInput {
    /// The index of the source.
    pub source: usize,
    /// The estimated size of its rows.
    pub bytes: usize,
    /// Its rows, if the query can read them itself.
    pub rows: Option<Arc<dyn RowSnapshot>>,
}

/// Immutable rows. They share their memory with the operator until it changes them, so taking a snapshot copies
/// nothing.
pub trait RowSnapshot: Any + Send + Sync + fmt::Debug {
    /// Returns the memory of all rows, in bytes.
    fn held_bytes(&self) -> usize;

    /// Returns the memory of the replaced rows that all snapshots of the same operator keep together.
    fn pinned_bytes(&self) -> usize;

    /// Returns the reasons why a table's rows are wrong, as clauses. They also reach the table's followers.
    fn warnings(&self) -> Vec<Warning> {
        Vec::new()
    }

    /// Returns the numbers of dropped changes by reason that precede the last snapshot of a table's source.
    fn repaired_rows(&self) -> BTreeMap<String, u64> {
        BTreeMap::new()
    }

    /// Returns the rows whose keys follow `after`, in key order: up to about `max_bytes`, and none only at the end.
    fn page(&self, after: &[u8], max_bytes: usize) -> Vec<KeyedRow>;

    /// Evaluates a `SELECT`, as [`Operator::snapshot`](super::Operator::snapshot) does.
    ///
    /// # Errors
    /// The statement is invalid.
    fn select(
        &self,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn RowSet>, SqlError>;
}
