//! Visits current rows in several calls.

use super::{CurrentRows, Layout};
use crate::expressions::sort_key::compare_rows;
use crate::state::key_range::KeyRange;
use crate::state::row_store::StoredRow;
use crate::values::Value;
use crate::values::record::hidden_field;
use hstream_query::engine::SqlError;
use std::ops::ControlFlow;

type Visitor<'r, 'f> = dyn FnMut(StoredRow<'r>) -> Result<ControlFlow<()>, SqlError> + 'f;

/// The rows that a read has yet to visit.
#[derive(Debug)]
pub(crate) struct Cursor {
    /// The next range is the last.
    ranges: Vec<KeyRange>,
    is_descending: bool,
    /// Whether the ranges are those of the view's index, if it has one, instead of state keys.
    uses_index: bool,
    held_bytes: usize,
}

impl Cursor {
    /// The rows in sorted ranges of the key. A view with `ORDER BY` gives them in that order.
    ///
    /// # Errors
    /// A row is damaged.
    pub(crate) fn new(rows: &CurrentRows, ranges: Vec<KeyRange>) -> Result<Cursor, SqlError> {
        let cursor = Cursor { uses_index: ranges != [KeyRange::ALL], ..Cursor::in_key_order(ranges, false) };
        if rows.order.is_empty() { Ok(cursor) } else { cursor.in_view_order(rows) }
    }

    pub(crate) fn in_key_order(mut ranges: Vec<KeyRange>, is_descending: bool) -> Cursor {
        if !is_descending {
            ranges.reverse();
        }
        let held_bytes = ranges.iter().map(|range| size_of_val(range) + 2 * range.start.len()).sum();
        Cursor { ranges, is_descending, uses_index: true, held_bytes }
    }

    fn in_view_order(mut self, rows: &CurrentRows) -> Result<Cursor, SqlError> {
        let names =
            Vec::from_iter((1..=rows.order.len()).map(|number| hidden_field(&format!("ORDER BY {number}"))));
        let (layout, mut all) = (Layout::new(rows, names.iter().enumerate()), Vec::new());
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
        Ok(Cursor { uses_index: false, ..Cursor::in_key_order(ranges, false) })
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
        while let Some(range) = self.ranges.last_mut() {
            let last = match rows.index.as_ref().filter(|_| self.uses_index) {
                Some(index) => {
                    let found = index.range(range).filter_map(|(key, row)| Some((key, rows.rows.get(row)?)));
                    until_break(found, self.is_descending, each)?
                }
                None => {
                    until_break(rows.rows.range(range).map(|row| (row.key, row)), self.is_descending, each)?
                }
            };
            match last {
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
