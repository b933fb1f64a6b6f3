//! The tables and names that are visible in a `SELECT`.

use super::bound::Bound;
use crate::expressions::functions::Function;
use crate::logical::query::{Rows, Table, WindowCall};
use crate::logical::select::WINDOW;
use crate::values::Types;
use crate::values::record::Column;
use sqlparser::ast::{Ident, WindowSpec};
use std::collections::HashMap;
use std::ops::Range;

/// The rows of a table, and its columns if they do not depend on the records.
pub(super) type Resolved = (Rows, Option<Vec<String>>);

/// A query of `WITH`.
#[derive(Debug)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) resolved: Resolved,
}

/// A column of a table whose columns do not depend on its records.
#[derive(Debug, Clone)]
pub(super) struct Known {
    /// The name in expressions. After a column list, it differs from that of `column`.
    pub(super) name: String,
    pub(super) column: Column,
    pub(super) types: Types,
    /// Whether PostgreSQL's rules apply to its name and its values.
    pub(super) is_declared: bool,
    /// The name that a PostgreSQL session shows for a result column.
    pub(super) label: Option<String>,
    /// Set if `column` holds the whole row of a function.
    pub(super) part: Option<Part>,
    /// A second name: the alias of a function that has only this column.
    pub(super) synonym: Option<String>,
}

/// One value in a row that is an array.
#[derive(Debug, Clone, Copy)]
pub(super) struct Part {
    pub(super) index: usize,
    /// Takes the row and the index.
    pub(super) reader: &'static Function,
    pub(super) types: Types,
}

impl Known {
    pub(super) fn new(name: &str, types: Types, is_declared: bool) -> Known {
        Known {
            name: name.to_owned(),
            column: Column::Field(name.to_owned()),
            types,
            is_declared,
            label: None,
            part: None,
            synonym: None,
        }
    }
}

/// Whether a name means `declared` although their case differs. PostgreSQL keeps a name without quotes in lower case.
pub(super) fn is_folded(name: &Ident, declared: &str) -> bool {
    name.value.eq_ignore_ascii_case(declared)
        && (name.quote_style.is_none() || !name.value.contains(|letter: char| letter.is_ascii_uppercase()))
}

/// Returns `window_start` or `window_end` if the name is one of its spellings.
pub(super) fn window_bound(name: &str) -> Option<&'static str> {
    WINDOW
        .into_iter()
        .find(|bound| name.eq_ignore_ascii_case(bound) || name.eq_ignore_ascii_case(&bound.replace('_', "")))
}

/// A table, and how expressions can refer to it.
#[derive(Debug)]
pub(super) struct Visible {
    pub(super) table: Table,
    /// Empty if the columns depend on the records.
    pub(super) known: Vec<Known>,
    /// Whether all its columns are declared. Its qualifier then ignores case.
    pub(super) is_declared: bool,
    pub(super) qualifiers: Vec<String>,
    /// Whether `*` includes it. Unqualified names can refer to an `UNNEST` in any case.
    pub(super) is_listed: bool,
    /// Whether it is a function with one column, so that its row is that value.
    pub(super) is_scalar: bool,
}

impl Visible {
    /// Returns the column that a name means. An exact match wins.
    pub(super) fn find(&self, name: &Ident) -> Option<&Known> {
        let exact = self.known.iter().find(|column| column.name == name.value);
        let has_synonym = |column: &&Known| {
            column.synonym.as_ref().is_some_and(|own| *own == name.value || is_folded(name, own))
        };
        exact
            .or_else(|| self.known.iter().find(|column| column.is_declared && is_folded(name, &column.name)))
            .or_else(|| self.known.first().filter(has_synonym))
    }

    pub(super) fn may_have(&self, name: &Ident) -> bool {
        self.table.columns.is_none() || self.find(name).is_some()
    }

    /// Gives the column that was written as `name` the spelling that it has in this table.
    pub(super) fn respelled(&self, name: &Ident, column: Column) -> Column {
        match (self.find(name), column) {
            (Some(known), Column::Field(_)) => Column::Field(known.name.clone()),
            (_, column) => column,
        }
    }

    /// Whether unqualified names can refer to it.
    pub(super) fn is_searched(&self) -> bool {
        self.is_listed || matches!(self.table.rows, Rows::Unnest(..))
    }
}

/// The columns that `USING` or `NATURAL` equates among some tables, with the value that stands for both sides.
#[derive(Debug)]
pub(super) struct Using {
    pub(super) tables: Range<usize>,
    pub(super) columns: Vec<(String, Bound)>,
}

/// A `SELECT` whose binding waits for one of its subqueries.
#[derive(Debug, Default)]
pub(super) struct Frame {
    pub(super) scope: Scope,
    pub(super) qualifiers: Option<Vec<String>>,
    pub(super) columns: Vec<Column>,
    pub(super) column_indexes: HashMap<Column, usize>,
}

/// The state of the binder that belongs to one `SELECT`.
#[derive(Debug, Default)]
pub(super) struct Scope {
    pub(super) tables: Vec<Visible>,
    pub(super) lacks_from: bool,
    /// Whether the name of a table follows `public.`.
    pub(super) has_schema: bool,
    /// The position of the `GENERATE_SERIES` in the select list that has become a table.
    pub(super) series_call: Option<usize>,
    /// In a PostgreSQL session, the position and the types of each set function in the select list.
    pub(super) set_calls: Vec<(usize, Types)>,
    /// Unqualified names cannot refer to earlier tables. It is 0 except in the condition of a join.
    pub(super) first_visible: usize,
    /// The names and aliases of the tables in `FROM`.
    pub(super) written_names: Vec<String>,
    /// The alias of each table that its own name does not qualify, by that name.
    pub(super) hidden_names: HashMap<String, String>,
    /// Whether there are several tables, once all are added.
    pub(super) is_joined: bool,
    /// The table that unqualified names refer to first: the one in a window function or in `EXISTS`.
    pub(super) preferred: Option<usize>,
    /// The names that a join equates, with the value that stands for both sides.
    pub(super) merged: HashMap<String, Bound>,
    /// Whether `ON a.k = b.k` merges the two columns, as `USING` does.
    pub(super) merges_equated: bool,
    pub(super) using: Vec<Using>,
    /// Whether `*` starts with the columns of `USING`.
    pub(super) lists_shared_first: bool,
    /// The spelling of each declared column, by its index.
    pub(super) declared: HashMap<usize, String>,
    /// The aliases that the select list has after `AS`.
    pub(super) aliases: Vec<String>,
    /// The select list by name, once it is bound. Only PostgreSQL's rules fill it.
    pub(super) selected: HashMap<String, Bound>,
    /// See [`Block::shared`](crate::logical::query::Block::shared).
    pub(super) shared: Vec<String>,
    /// See [`Block::owners`](crate::logical::query::Block::owners).
    pub(super) owners: HashMap<usize, (usize, Column)>,
    /// The first position of each column that no table has. It may still turn out to be an alias or a window bound.
    pub(super) unknown: HashMap<usize, usize>,
    pub(super) starred: Vec<usize>,
    /// The table of each subquery that gives a value, by its position.
    pub(super) scalars: HashMap<usize, usize>,
    /// The positions of the subqueries whose conditions have become semi-joins or anti-joins.
    pub(super) joined_tests: Vec<usize>,
    /// The other subqueries in expressions, by their position.
    pub(super) deferred: HashMap<usize, Resolved>,
    /// The numbers that its columns have as outer columns of subqueries.
    pub(super) read_by_subqueries: Vec<usize>,
    pub(super) has_group_by: bool,
    /// Whether the field `record` is a `GROUP BY` value.
    pub(super) groups_by_record: bool,
    pub(super) has_grouping_sets: bool,
    /// The position of the first `GROUP BY` value.
    pub(super) group_by: Option<usize>,
    pub(super) may_have_window: bool,
    /// See [`Block::keep`](crate::logical::query::Block::keep).
    pub(super) keep: Option<i64>,
    pub(super) named_windows: Vec<(String, WindowSpec)>,
    pub(super) calls: Vec<WindowCall>,
}

impl Scope {
    /// Returns the table that a qualifier names. The latest wins, so a table in `EXISTS` hides an outer one.
    pub(super) fn table_named(&self, qualifier: &str) -> Option<usize> {
        let exact =
            self.tables.iter().rposition(|table| table.qualifiers.iter().any(|known| known == qualifier));
        let has_folded = |table: &Visible| {
            table.is_declared && table.qualifiers.iter().any(|known| known.eq_ignore_ascii_case(qualifier))
        };
        let preferred =
            self.preferred.filter(|table| !self.tables[*table].is_listed && has_folded(&self.tables[*table]));
        preferred.or(exact).or_else(|| self.tables.iter().rposition(has_folded))
    }

    /// The tables that unqualified names can refer to, apart from the preferred one.
    pub(super) fn visible(&self) -> impl Iterator<Item = &Visible> {
        self.tables.iter().skip(self.first_visible).filter(|table| table.is_searched())
    }

    /// Whether an unqualified name may be a column of this `SELECT`.
    pub(super) fn may_have(&self, name: &Ident) -> bool {
        self.visible()
            .chain(self.preferred.map(|table| &self.tables[table]))
            .any(|table| table.may_have(name))
    }
}
