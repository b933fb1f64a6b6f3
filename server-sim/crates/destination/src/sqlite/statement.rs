//! Builds the statements for one row of a SQLite table. The parameter `?N` is the value of the Nth mapped column.

use super::layout::Layout;
use crate::{name::quoted, snapshot::Phase};

/// The source of a column's value in an upsert.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Source {
    Record,
    Default,
    Stored,
}

/// The kind of a statement. Each is prepared once.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Shape {
    Upsert(Vec<Source>),
    /// Deletes the rows that match in these columns, unless they have a higher cursor.
    Delete(Vec<usize>),
    /// Takes the row's key off the candidates of a snapshot.
    Keep(Phase),
    /// Tries to insert the row, and returns the key of a row that has one of its unique values.
    Rival(Vec<Source>),
}

fn name(layout: &Layout<'_>, column: usize) -> String {
    quoted(&layout.plan.columns.names()[column])
}

/// Returns the FROM and WHERE clauses for the rows that equal the record in `columns`.
pub fn matching(layout: &Layout<'_>, columns: &[usize]) -> String {
    let equal: Vec<String> =
        columns.iter().map(|column| format!("{} = ?{}", name(layout, *column), column + 1)).collect();
    format!("FROM {} WHERE {}", quoted(&layout.name), equal.join(" AND "))
}

impl Shape {
    pub fn sql(&self, layout: &Layout<'_>) -> String {
        match (self, layout.plan.identity.cursor()) {
            (Shape::Upsert(sources), _) => upsert(layout, sources, false),
            (Shape::Rival(sources), _) => upsert(layout, sources, true),
            (Shape::Keep(phase), _) => {
                // The stored key may have another spelling than the record's.
                let key = layout.key_names();
                let stored = matching(layout, layout.plan.identity.columns());
                format!(
                    "DELETE FROM {} WHERE ({key}) = (SELECT {key} {stored})",
                    phase.table_for(&layout.name)
                )
            }
            (Shape::Delete(columns), None) => format!("DELETE {}", matching(layout, columns)),
            (Shape::Delete(columns), Some(cursor)) => {
                format!(
                    "DELETE {} AND ({} > ?{}) IS NOT 1",
                    matching(layout, columns),
                    name(layout, cursor),
                    cursor + 1
                )
            }
        }
    }
}

/// An existing row is updated only if it differs.
fn upsert(layout: &Layout<'_>, sources: &[Source], finds_rival: bool) -> String {
    let table = quoted(&layout.name);
    let key = layout.plan.identity.columns();
    let mut names = Vec::new();
    let mut values = Vec::new();
    let mut set = Vec::new();
    let mut differs = Vec::new();
    for (column, source) in sources.iter().enumerate() {
        let name = name(layout, column);
        let is_numbered =
            *source == Source::Default && layout.column(column).is_some_and(|column| column.is_row_id);
        if !key.contains(&column) && !is_numbered {
            set.push(format!("{name} = excluded.{name}"));
            differs.push(format!("kept.{name} IS NOT excluded.{name}"));
        }
        match source {
            Source::Record => values.push(format!("?{}", column + 1)),
            Source::Stored => values.push(format!("(SELECT {name} {})", matching(layout, key))),
            Source::Default => continue,
        }
        names.push(name);
    }
    for name in layout.unfilled() {
        set.push(format!("{name} = excluded.{name}"));
        differs.push(format!("kept.{name} IS NOT excluded.{name}"));
    }
    if names.is_empty() {
        return format!("INSERT INTO {table} DEFAULT VALUES");
    }
    let insert = format!("INSERT INTO {table} AS kept ({}) VALUES ({})", names.join(", "), values.join(", "));
    if key.is_empty() {
        return insert;
    }
    if finds_rival {
        return format!(
            "{insert} ON CONFLICT DO UPDATE SET {0} = kept.{0} RETURNING {1}",
            name(layout, key[0]),
            layout.key_names()
        );
    }
    if set.is_empty() {
        return format!("{insert} ON CONFLICT ({}) DO NOTHING", layout.key_names());
    }
    let cursor = layout.plan.identity.cursor().map(|cursor| name(layout, cursor));
    let newer = cursor
        .map(|name| format!("(kept.{name} IS NULL OR excluded.{name} >= kept.{name}) AND "))
        .unwrap_or_default();
    format!(
        "{insert} ON CONFLICT ({}) DO UPDATE SET {} WHERE {newer}({})",
        layout.key_names(),
        set.join(", "),
        differs.join(" OR ")
    )
}
