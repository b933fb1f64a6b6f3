//! Visits current rows in several calls.

use super::{CurrentRows, Layout};
use crate::expressions::sort_key::compare_rows;
use crate::logical::access_path::AccessPath;
use crate::state::key_range::KeyRange;
use crate::state::row_store::StoredRow;
use crate::values::Value;
use crate::values::record::hidden_field;
use hstream_query::engine::SqlError;
use std::ops::ControlFlow;

type Visitor<'r, 'f> = dyn FnMut(StoredRow<'r>) -> Result<ControlFlow<()>, SqlError> + 'f;

/// The keys that ranges refer to.
#[derive(Debug, Clone, Copy)]
enum Order {
    /// Those of the store.
    Stored,
    /// The key columns.
    Key,
    Index(usize),
}

/// The rows that a read has yet to visit.
#[derive(Debug)]
pub(crate) struct Cursor {
    /// The next range is the last.
    ranges: Vec<KeyRange>,
    is_descending: bool,
    order: Order,
    held_bytes: usize,
}

impl Cursor {
    /// The rows of a path. A view with `ORDER BY` gives them in that order.
    ///
    /// # Errors
    /// A row is damaged.
    pub(crate) fn new(rows: &CurrentRows, path: AccessPath) -> Result<Cursor, SqlError> {
        let order = match path.index {
            Some(index) => Order::Index(index),
            None if path.is_narrow || path.sorted_keys > 0 => Order::Key,
            None => Order::Stored,
        };
        let cursor = Cursor::over(order, path.ranges, path.is_descending);
        if rows.order.is_empty() { Ok(cursor) } else { cursor.in_view_order(rows) }
    }

    fn over(order: Order, mut ranges: Vec<KeyRange>, is_descending: bool) -> Cursor {
        if !is_descending {
            ranges.reverse();
        }
        let held_bytes = ranges.iter().map(|range| size_of_val(range) + 2 * range.start.len()).sum();
        Cursor { ranges, is_descending, order, held_bytes }
    }

    fn in_view_order(mut self, rows: &CurrentRows) -> Result<Cursor, SqlError> {
        let names =
            Vec::from_iter((1..=rows.order.len()).map(|number| hidden_field(&format!("ORDER BY {number}"))));
        let layout = Layout::new(rows, names.iter().enumerate());
        let mut all = Vec::new();
        let _ = self.visit(rows, &mut |row| {
            let mut keys = vec![Value::Null; names.len()];
            layout.read(row, &mut keys)?;
            all.push((keys, row));
            Ok(ControlFlow::Continue(()))
        })?;
        all.sort_by(|(left, _), (right, _)| compare_rows(&rows.order, left, right));
        // The fields decide ties, so that the order does not depend on row ids.
        for ties in all.chunk_by_mut(|(left, _), (right, _)| compare_rows(&rows.order, left, right).is_eq()) {
            ties.sort_by_cached_key(|(_, row)| row.fields());
        }
        let only = |key: &[u8]| KeyRange { start: key.to_vec(), end: Some(KeyRange::after(key).start) };
        let ranges = all.into_iter().map(|(_, row)| only(row.key)).collect();
        Ok(Cursor::over(Order::Stored, ranges, false))
    }

    /// Passes the next rows to `each`. If that breaks, the next call continues after its row.
    ///
    /// # Errors
    /// Those of `each`.
    pub(crate) fn visit<'r>(
        &mut self,
        rows: &'r CurrentRows,
        each: &mut Visitor<'r, '_>,
    ) -> Result<ControlFlow<()>, SqlError> {
        let index = match self.order {
            Order::Stored => None,
            Order::Key => rows.rows.key_index(),
            Order::Index(index) => rows.rows.indexes().get(index),
        };
        while let Some(range) = self.ranges.last_mut() {
            match until_break(rows.rows.range_by(index, range), self.is_descending, each)? {
                Some(key) if self.is_descending => range.end = Some(key.to_vec()),
                Some(key) => range.start = KeyRange::after(key).start,
                None => {
                    self.ranges.pop();
                    continue;
                }
            }
            return Ok(ControlFlow::Break(()));
        }
        Ok(ControlFlow::Continue(()))
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes
    }
}

/// Returns the key at which `each` has stopped.
fn until_break<'r>(
    mut rows: impl DoubleEndedIterator<Item = (&'r [u8], StoredRow<'r>)>,
    is_descending: bool,
    each: &mut Visitor<'r, '_>,
) -> Result<Option<&'r [u8]>, SqlError> {
    while let Some((key, row)) = if is_descending { rows.next_back() } else { rows.next() } {
        if each(row)?.is_break() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
