//! The converted rows that wait to be sent.

use super::rows::escape;
use crate::columns::Cell;
use std::collections::{HashMap, HashSet};
use xxhash_rust::xxh3::xxh3_128;

#[derive(Debug, Clone, Copy)]
struct Row {
    id: Cell,
    is_deletion: bool,
}

/// Rows with the same columns, in the order of their records. A row is addressed by its index.
#[derive(Debug, Default)]
pub struct Batch {
    /// The text of all values.
    text: String,
    cells: Vec<Cell>,
    rows: Vec<Row>,
    width: usize,
}

impl Batch {
    /// Adds a row. `cell` appends the text of a column, and returns its cell. An error leaves the batch unchanged.
    pub fn push<E>(
        &mut self,
        id: Option<&str>,
        is_deletion: bool,
        width: usize,
        mut cell: impl FnMut(usize, &mut String) -> Result<Cell, E>,
    ) -> Result<(), E> {
        let text = self.text.len();
        let cells = self.cells.len();
        let pushed =
            (0..width).try_for_each(|column| cell(column, &mut self.text).map(|cell| self.cells.push(cell)));
        if pushed.is_err() {
            self.text.truncate(text);
            self.cells.truncate(cells);
            return pushed;
        }
        let id = id.map_or(Cell::Null, |id| append(&mut self.text, id));
        self.rows.push(Row { id, is_deletion });
        self.width = width;
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn bytes(&self) -> usize {
        self.text.len() + size_of_val(&self.cells[..]) + size_of_val(&self.rows[..])
    }

    pub fn clear(&mut self) {
        self.text.clear();
        self.cells.clear();
        self.rows.clear();
    }

    /// Returns a batch with copies of some rows.
    pub fn subset(&self, rows: &[usize]) -> Batch {
        let mut subset = Batch::default();
        for &row in rows {
            let Ok(()) = subset.push::<std::convert::Infallible>(
                self.id(row),
                self.is_deletion(row),
                self.width,
                |column, text| {
                    Ok(self.value(row, column).map_or(self.cell(row, column), |value| append(text, value)))
                },
            );
        }
        subset
    }

    pub fn cell(&self, row: usize, column: usize) -> Cell {
        self.cells[row * self.width + column]
    }

    pub fn value(&self, row: usize, column: usize) -> Option<&str> {
        self.cell(row, column).text(&self.text)
    }

    /// The id of a row's record.
    pub fn id(&self, row: usize) -> Option<&str> {
        self.rows[row].id.text(&self.text)
    }

    pub fn is_deletion(&self, row: usize) -> bool {
        self.rows[row].is_deletion
    }

    /// Returns a hash of a row's key, or `None` if a value is missing. The server may consider other spellings equal.
    pub fn key(&self, row: usize, columns: &[usize]) -> Option<u128> {
        columns.iter().try_fold(0_u128, |hash, column| {
            Some(hash.rotate_left(17) ^ xxh3_128(self.value(row, *column)?.as_bytes()))
        })
    }

    pub fn repeats_a_key(&self, rows: &[usize], columns: &[usize]) -> bool {
        let mut seen = HashSet::with_capacity(rows.len());
        !columns.is_empty()
            && rows.iter().filter_map(|row| self.key(*row, columns)).any(|key| !seen.insert(key))
    }

    /// Gives unchanged columns the content of the previous row with the same key, which the last row may supersede.
    pub fn inherit_unchanged(&mut self, columns: &[usize]) {
        if !self.cells.contains(&Cell::Unchanged) {
            return;
        }
        let mut latest = HashMap::new();
        for row in 0..self.len() {
            let Some(previous) = self.key(row, columns).and_then(|key| latest.insert(key, row)) else {
                continue;
            };
            for column in 0..self.width {
                if self.cell(row, column) == Cell::Unchanged && !self.is_deletion(previous) {
                    self.cells[row * self.width + column] = self.cell(previous, column);
                }
            }
        }
    }

    /// Encodes some columns of all rows for COPY.
    pub fn copy_text(&self, columns: &[usize]) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.text.len() + 3 * self.cells.len());
        for row in 0..self.len() {
            for (position, column) in columns.iter().enumerate() {
                if position > 0 {
                    text.push(b'\t');
                }
                match self.value(row, *column) {
                    Some(value) => escape(&mut text, value),
                    None => text.extend_from_slice(br"\N"),
                }
            }
            text.push(b'\n');
        }
        text
    }
}

fn append(text: &mut String, value: &str) -> Cell {
    text.push_str(value);
    Cell::Value(text.len() - value.len(), text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_values_come_from_the_previous_row_of_their_key() {
        let mut batch = Batch::default();
        for row in [["1", "a\tb"], ["2", "?"], ["1", "?"], ["3", "null"], ["1", "fails"], ["1", "?"]] {
            let _ = batch.push(None, false, 2, |column, text| match row[column] {
                "?" => Ok(Cell::Unchanged),
                "null" => Ok(Cell::Null),
                "fails" => Err(()),
                value => Ok(append(text, value)),
            });
        }
        batch.inherit_unchanged(&[0]);
        assert_eq!(batch.cell(1, 1), Cell::Unchanged);
        assert_eq!(batch.subset(&[3, 4]).copy_text(&[0, 1]), b"3\t\\N\n1\ta\\tb\n");
        assert!(batch.repeats_a_key(&[0, 1, 2], &[0]) && !batch.repeats_a_key(&[0, 1, 3], &[0]));
    }
}
