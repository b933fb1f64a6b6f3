//! The tree of joins that a list of tables stands for. Each join belongs to the first table of its right side.

use crate::expressions::Expression;
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Rows, Table};
use crate::values::record::Column;
use std::collections::BTreeSet;
use std::ops::Range;

/// See [`Block::owners`](crate::logical::query::Block::owners).
pub(super) type Owners = [Option<(usize, Column)>];

pub(super) fn kind_of(table: &Table) -> JoinKind {
    table.join.as_ref().map_or(JoinKind::Inner, |join| join.kind)
}

pub(super) fn is_unnest(table: &Table) -> bool {
    matches!(table.rows, Rows::Unnest(..))
}

/// The tables that an expression reads. It is empty if the expression reads the metadata of the joined row.
pub(super) fn tables_of(expression: &Expression, owners: &Owners) -> BTreeSet<usize> {
    let tables = expression.columns().into_iter().map(|column| Some(owners.get(column)?.as_ref()?.0));
    tables.collect::<Option<_>>().unwrap_or_default()
}

/// The tables on the left and on the right of the join that belongs to the table `join`.
pub(super) fn sides_of(tables: &[Table], join: usize) -> [Range<usize>; 2] {
    let end = |table: usize| table + 1 + tables[table].join.as_ref().map_or(0, |join| join.nested);
    let start = (1..join).rev().find(|outer| end(*outer) > join).unwrap_or(0);
    [start..join, join..end(join)]
}

/// Whether a join among the tables `within` can replace the fields of all the tables `part` with NULLs.
pub(super) fn is_padded(tables: &[Table], part: Range<usize>, within: Range<usize>) -> bool {
    // The join of the first table of a right side is outside that side.
    (within.start + usize::from(within.start > 0)..within.end).any(|join| {
        let padded: &[usize] = match kind_of(&tables[join]) {
            JoinKind::Left => &[1],
            JoinKind::Right => &[0],
            JoinKind::Full => &[0, 1],
            JoinKind::Inner | JoinKind::Semi | JoinKind::Anti => &[],
        };
        padded.iter().any(|side| {
            let side = &sides_of(tables, join)[*side];
            side.start <= part.start && part.end <= side.end
        })
    })
}

/// The number of leading tables whose joins must stay as they are written. All later joins are inner, left, semi or
/// anti joins with one table and without `WITHIN`.
pub(super) fn fixed_tables(tables: &[Table]) -> usize {
    let ends = tables.iter().enumerate().map(|(index, table)| match &table.join {
        Some(join) if join.within_ms.is_some() => tables.len(),
        Some(join)
            if index == 0 || join.nested > 0 || matches!(join.kind, JoinKind::Right | JoinKind::Full) =>
        {
            index + 1 + join.nested
        }
        None if is_unnest(table) => 1,
        _ => 0,
    });
    ends.max().unwrap_or(0)
}
