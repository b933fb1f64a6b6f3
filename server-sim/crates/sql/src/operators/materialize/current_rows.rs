//! Presents stored rows to a `SELECT`.

use super::key_index::KeyIndex;
use super::rows::{Row, StoredRows};
use crate::expressions::sort_key::{Direction, compare_rows};
use crate::logical::table::write_id;
use crate::operators::view_rows::{Key, RowVisitor, Source};
use crate::values::record::{hidden_field, read_field};
use crate::values::{Types, Value, struct_codec};
use hashbrown::HashMap;
use hstream_query::engine::SqlError;
use hstream_query::internal::Cause;

/// How the encoded values of the key lead to rows.
#[derive(Clone, Copy)]
pub(super) enum Lookup<'a> {
    ById,
    ByIndex(&'a KeyIndex),
}

pub(super) struct CurrentRows<'a> {
    pub(super) columns: Vec<&'a str>,
    pub(super) has_all: bool,
    pub(super) rows: &'a StoredRows,
    /// The lookup, and the index and the types of each key column.
    pub(super) lookup: Option<(Lookup<'a>, Vec<(usize, Types)>)>,
    /// The order of the hidden fields `ORDER BY 1`, `ORDER BY 2` and so on.
    pub(super) order: &'a [Direction],
}

impl<'a> CurrentRows<'a> {
    /// Returns `None` unless `equal` fixes the key.
    fn found(&self, equal: &[Option<&Value<'static>>]) -> Option<Vec<Row<'a>>> {
        let ((lookup, columns), mut key) = (self.lookup.as_ref()?, Vec::new());
        for (column, _) in columns {
            write_id(&mut key, [(*equal.get(*column)?)?]);
        }
        Some(match lookup {
            Lookup::ById => self.rows.with_id(&key).into_iter().collect(),
            Lookup::ByIndex(index) => index.find(&key).map(|number| self.rows.row(number)).collect(),
        })
    }

    fn sorted(&self, rows: impl Iterator<Item = Row<'a>>) -> Result<Vec<Row<'a>>, SqlError> {
        let names: Vec<String> =
            (1..=self.order.len()).map(|number| hidden_field(&format!("ORDER BY {number}"))).collect();
        let wanted = names.iter().map(String::as_str).zip(0..).collect();
        let with_keys = rows.map(|row| {
            let mut keys = vec![Value::Null; names.len()];
            read(row, &wanted, &mut keys).map(|()| (keys, row))
        });
        let mut rows = with_keys.collect::<Result<Vec<_>, _>>()?;
        // The fields decide ties, so that a restart does not change the order.
        rows.sort_by(|(left, one), (right, other)| {
            compare_rows(self.order, left, right).then_with(|| one.fields.cmp(other.fields))
        });
        Ok(rows.into_iter().map(|(_, row)| row).collect())
    }
}

fn read<'r>(row: Row<'r>, wanted: &HashMap<&str, usize>, values: &mut [Value<'r>]) -> Result<(), SqlError> {
    for (name, value) in struct_codec::members(row.fields).map_while(|member| member) {
        if let Some(index) = wanted.get(name) {
            values[*index] = read_field(name, value).map_err(|why| Cause::State.error(why))?;
        }
    }
    Ok(())
}

impl Source for CurrentRows<'_> {
    fn columns(&self) -> Vec<&str> {
        self.columns.clone()
    }

    fn has_any_column(&self) -> bool {
        self.has_all
    }

    fn key(&self) -> Option<Key> {
        // The results of several lookups would not be in the view's order.
        let max_lookups = if self.order.is_empty() { usize::MAX } else { 1 };
        self.lookup.as_ref().map(|(_, columns)| Key { columns: columns.clone(), max_lookups })
    }

    fn scan(
        &self,
        needed: &[bool],
        equal: &[Option<&Value<'static>>],
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        let columns = self.columns.iter().copied().zip(0..).zip(needed);
        let wanted: HashMap<&str, usize> =
            columns.filter_map(|(column, needed)| needed.then_some(column)).collect();
        let mut rows: Box<dyn Iterator<Item = Row<'_>>> = match self.found(equal) {
            Some(found) => Box::new(found.into_iter()),
            None => Box::new(self.rows.rows()),
        };
        if !self.order.is_empty() {
            rows = Box::new(self.sorted(rows)?.into_iter());
        }
        let mut values = Vec::new();
        for row in rows {
            values.clear();
            values.resize(needed.len(), Value::Null);
            read(row, &wanted, &mut values)?;
            if each(&values).is_break() {
                break;
            }
        }
        Ok(())
    }
}
