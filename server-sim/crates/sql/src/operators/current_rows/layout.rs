//! Finds the wanted fields of stored rows without comparing their names.

use super::CurrentRows;
use crate::state::packed_row::Field;
use crate::state::row_store::StoredRow;
use crate::values::Value;
use hashbrown::HashMap;
use hstream_query::engine::{Cause, SqlError};

/// The position of each wanted field.
#[derive(Debug)]
pub(crate) struct Layout {
    /// By [`Field::number`].
    numbered: Vec<Option<usize>>,
    others: HashMap<Box<[u8]>, usize>,
}

impl Layout {
    pub(crate) fn new<'n>(rows: &CurrentRows, wanted: impl Iterator<Item = (usize, &'n String)>) -> Layout {
        let names = rows.rows.names();
        let mut layout = Layout { numbered: vec![None; names.len()], others: HashMap::new() };
        for (position, name) in wanted {
            match names.number(name.as_bytes()) {
                Some(number) => layout.numbered[number] = Some(position),
                None => _ = layout.others.insert(name.as_bytes().into(), position),
            }
        }
        layout
    }

    /// The needed columns, at their own positions.
    pub(crate) fn of_needed(rows: &CurrentRows, needed: &[bool]) -> Layout {
        Layout::new(rows, rows.columns.iter().enumerate().filter(|(column, _)| needed[*column]))
    }

    #[inline]
    pub(crate) fn fields<'r>(&self, row: StoredRow<'r>) -> impl Iterator<Item = (usize, Field<'r>)> {
        row.each_field().filter_map(|field| match field.number {
            Some(number) => Some((self.numbered[number]?, field)),
            None => Some((*self.others.get(field.name)?, field)),
        })
    }

    /// Replaces `values` with those of a row. The others are NULL.
    ///
    /// # Errors
    /// A field is damaged.
    pub(crate) fn read<'r>(&self, row: StoredRow<'r>, values: &mut [Value<'r>]) -> Result<(), SqlError> {
        values.fill_with(|| Value::Null);
        for (position, field) in self.fields(row) {
            let damaged =
                || Cause::State.error(format!("{} is damaged", String::from_utf8_lossy(field.name)));
            values[position] = field.value().ok_or_else(damaged)?;
        }
        Ok(())
    }
}
