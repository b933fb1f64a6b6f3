//! The tables and names that are visible in a `SELECT`.

use super::bound::Bound;
use crate::logical::query::{Rows, Table, WindowCall};
use crate::values::record::Column;
use sqlparser::ast::WindowSpec;
use std::collections::HashMap;

/// The rows of a table, and its columns if they do not depend on the records.
pub(super) type Resolved = (Rows, Option<Vec<String>>);

/// A query of `WITH`.
#[derive(Debug)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) resolved: Resolved,
}

/// A table, and how expressions can refer to it.
#[derive(Debug)]
pub(super) struct Visible {
    pub(super) table: Table,
    pub(super) qualifiers: Vec<String>,
    /// Whether `*` includes it. Unqualified names can refer to an `UNNEST` in any case.
    pub(super) is_listed: bool,
}

impl Visible {
    pub(super) fn has(&self, name: &str) -> bool {
        self.table.columns.iter().flatten().any(|column| column == name)
    }
}

/// The state of the binder that belongs to one `SELECT`.
#[derive(Debug, Default)]
pub(super) struct Scope {
    pub(super) tables: Vec<Visible>,
    /// The alias of each table whose own name also belongs to a table outside this `SELECT`, by that name.
    pub(super) hidden_names: HashMap<String, String>,
    /// Whether there are several tables, once all are added.
    pub(super) is_joined: bool,
    /// The table that unqualified names refer to first: the one in a window function or in `EXISTS`.
    pub(super) preferred: Option<usize>,
    /// The names that a join equates, with the value that stands for both sides.
    pub(super) merged: HashMap<String, Bound>,
    /// See [`Block::shared`](crate::logical::query::Block::shared).
    pub(super) shared: Vec<String>,
    /// See [`Block::owners`](crate::logical::query::Block::owners).
    pub(super) owners: HashMap<usize, (usize, Column)>,
    /// The first position of each column that no table has. It may still turn out to be an alias or a window bound.
    pub(super) unknown: HashMap<usize, usize>,
    pub(super) starred: Vec<usize>,
    /// The table of each subquery that gives a value, by its position.
    pub(super) scalars: HashMap<usize, usize>,
    pub(super) has_group_by: bool,
    /// See [`Block::keep`](crate::logical::query::Block::keep).
    pub(super) keep: Option<i64>,
    pub(super) named_windows: Vec<(String, WindowSpec)>,
    pub(super) calls: Vec<WindowCall>,
}
