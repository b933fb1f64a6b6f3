//! The rows of a table, or of a view that is not grouped, at one instant.

mod cursor;
mod layout;

pub(crate) use cursor::Cursor;
pub(crate) use layout::Layout;

use crate::expressions::sort_key::Direction;
use crate::logical::access_path::AccessPath;
use crate::logical::table::TablePlan;
use crate::operators::view_rows::{Key, RowVisitor, Source};
use crate::state::row_store::RowStore;
use crate::values::{Types, Value};
use hstream_query::engine::{Lineage, SqlError, Warning};
use std::collections::BTreeMap;
use std::sync::Arc;

/// It shares the memory of the operator's rows, and does not see later changes.
#[derive(Debug, Clone)]
pub(crate) struct CurrentRows {
    pub(crate) rows: RowStore,
    pub(crate) columns: Vec<String>,
    /// Whether the view selects `*` from rows without declared columns.
    pub(crate) has_all: bool,
    /// The index and the types of each column of the key.
    pub(crate) key: Vec<(usize, Types)>,
    /// The order of the hidden fields `ORDER BY 1`, `ORDER BY 2` and so on.
    pub(crate) order: Vec<Direction>,
    pub(crate) notes: Option<Arc<TableNotes>>,
}

/// The further data that the owner of a table publishes with its rows.
#[derive(Debug)]
pub(crate) struct TableNotes {
    pub(crate) lineage: Arc<Lineage>,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) repaired_rows: BTreeMap<String, u64>,
}

impl CurrentRows {
    /// `rows` has the [ordered form](crate::state::ordered_key) of each primary key.
    pub(crate) fn of_table(plan: &TablePlan, rows: RowStore) -> CurrentRows {
        CurrentRows {
            rows,
            columns: plan.columns.iter().map(|column| column.declared.name.clone()).collect(),
            has_all: false,
            key: plan.key.iter().map(|column| (*column, plan.columns[*column].declared.types())).collect(),
            order: Vec::new(),
            notes: None,
        }
    }

    /// Counts the rows of a path, up to `max`.
    pub(crate) fn count(&self, AccessPath { index, ranges, .. }: &AccessPath, max: usize) -> usize {
        index.map_or_else(
            || self.rows.count(ranges, max),
            |index| self.rows.indexes()[index].count(ranges, max),
        )
    }
}

impl Source for CurrentRows {
    fn columns(&self) -> Vec<&str> {
        self.columns.iter().map(String::as_str).collect()
    }

    fn has_any_column(&self) -> bool {
        self.has_all
    }

    fn key(&self) -> Option<Key> {
        Some(Key { columns: self.key.clone(), max_lookups: 0 })
    }

    fn current_rows(&self) -> Option<&CurrentRows> {
        Some(self)
    }

    fn scan(
        &self,
        needed: &[bool],
        _: &[Option<&Value<'static>>],
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        let layout = Layout::of_needed(self, needed);
        let mut values = vec![Value::Null; needed.len()];
        let mut cursor = Cursor::new(self, AccessPath::scan())?;
        cursor.visit(self, &mut |row| layout.read(row, &mut values).map(|()| each(&values))).map(drop)
    }
}
