//! Judges whether a statement has left the earlier records of a table wrong. Each text completes "a statement …".

use super::{
    clause::Clause,
    column::Column,
    name::{quote, same},
    table::{Basis, TableState},
};

/// Describes a change of existing values, which starts a snapshot under any `on_schema_change`.
pub fn rewrite(old: &TableState, new: &TableState, clauses: &[Clause]) -> Option<String> {
    if clauses.contains(&Clause::ChangeRows) {
        return Some("has replaced the table, or rows of it".to_owned());
    }
    let is_keyless = clauses.contains(&Clause::DropKey)
        && !clauses.iter().any(|clause| matches!(clause, Clause::AddKey(_)));
    if is_keyless || new.definition.key != old.definition.key {
        return Some(format!("has altered the primary key ({})", old.definition.key.join(", ")));
    }
    for (from, to) in clauses.iter().filter_map(Clause::renaming) {
        if !(old.omitted.contains(from) && new.omitted.contains(to)) {
            return Some(format!("has renamed the column {} to {}", quote(from), quote(to)));
        }
    }
    if new.basis == Basis::Unknown || clauses.contains(&Clause::Unknown) {
        return Some("may have converted the values of a column".to_owned());
    }
    new.captured_columns().find_map(|column| {
        let earlier = old.definition.place(&column.name).map(|place| &old.definition.columns[place]);
        let name = quote(&column.name);
        if new.dropped.iter().any(|dropped| same(dropped, &column.name, true)) {
            return Some(format!("has added the column {name}, which has the name of a dropped one"));
        }
        let is_converted = earlier.is_some_and(|old| old.name != column.name || !column.keeps_values_of(old));
        is_converted.then(|| format!("may have converted the values of the column {name}"))
    })
}

/// Describes a column that earlier records lack although their rows have a value, or that they should no longer have.
pub fn column_change(old: &TableState, new: &TableState, clauses: &[Clause]) -> Option<String> {
    let is_filled = |column: &&Column| {
        let has_value = |clause: &Clause| matches!(clause, Clause::Add { new, .. } if new.has_value && same(&new.column.name, &column.name, true));
        !old.definition.has_column(&column.name) && (column.is_required || clauses.iter().any(has_value))
    };
    if let Some(column) = new.captured_columns().find(is_filled) {
        return Some(format!(
            "has added the column {} with a value in the existing rows",
            quote(&column.name)
        ));
    }
    let is_dropped = |column: &&Column| {
        clauses.iter().any(|clause| matches!(clause, Clause::Drop(name) if same(name, &column.name, true)))
    };
    old.captured_columns()
        .find(is_dropped)
        .map(|column| format!("has dropped the column {}", quote(&column.name)))
}
