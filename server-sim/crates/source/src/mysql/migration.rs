//! Judges whether a statement has left the earlier records of a table wrong. Each text completes "a statement …".

use super::{
    clause::Clause,
    column::Column,
    constant::Constant,
    name::{quote, same},
    table::{Basis, TableState},
};
use crate::lineage::Lineage;

/// Describes a change of existing values, which starts a snapshot under any `on_schema_change`.
///
/// With `in_place`, copies follow a renamed column.
pub fn rewrite(old: &TableState, new: &TableState, clauses: &[Clause], in_place: bool) -> Option<String> {
    if clauses.contains(&Clause::ChangeRows) {
        return Some("has replaced the table, or rows of it".to_owned());
    }
    let is_keyless = clauses.contains(&Clause::DropKey)
        && !clauses.iter().any(|clause| matches!(clause, Clause::AddKey(_)));
    if is_keyless || new.definition.key != old.definition.key {
        return Some(format!("has altered the primary key ({})", old.definition.key.join(", ")));
    }
    for (from, to) in clauses.iter().filter_map(Clause::renaming) {
        let is_omitted = new.omitted.contains(to);
        if old.omitted.contains(from) != is_omitted || !(is_omitted || in_place) {
            return Some(format!("has renamed the column {} to {}", quote(from), quote(to)));
        }
    }
    if new.basis == Basis::Unknown || clauses.contains(&Clause::Unknown) {
        return Some("may have converted the values of a column".to_owned());
    }
    new.numbered_columns().find_map(|(id, column)| {
        let namesake = || old.definition.place(&column.name).map(|place| &old.definition.columns[place]);
        let earlier = old.captured_column(id).or_else(namesake);
        let name = quote(&column.name);
        if new.dropped.iter().any(|dropped| same(dropped, &column.name, true)) {
            return Some(format!("has added the column {name}, which has the name of a dropped one"));
        }
        let is_converted =
            earlier.is_some_and(|old| (old.name != column.name && !in_place) || !column.keeps_values_of(old));
        is_converted.then(|| format!("may have converted the values of the column {name}"))
    })
}

/// Describes a column that earlier records lack although their rows have a value, or that they should no longer have.
///
/// With `in_place`, the changes that copies can follow go to `lineage` instead.
pub fn column_change(
    old: &TableState,
    new: &TableState,
    lineage: &mut Lineage,
    clauses: &[Clause],
    in_place: bool,
) -> Option<String> {
    for (id, column) in old.numbered_columns().filter(|_| in_place) {
        if new.captured_column(id).is_none_or(|now| now.name != column.name) {
            lineage.retire(id, &column.name);
        }
    }
    for (id, column) in new.numbered_columns().filter(|(id, _)| !old.identity.columns.contains(id)) {
        let declared = clauses.iter().find_map(|clause| match clause {
            Clause::Add { new, .. } if same(&new.column.name, &column.name, true) => Some(new),
            _ => None,
        });
        let constant = match declared {
            Some(declared) if declared.has_value => declared.constant.clone(),
            _ if !column.is_required => continue,
            _ => declared.and_then(|_| Constant::implicit(column)),
        };
        let fill = constant.filter(|_| in_place).and_then(|constant| constant.json(column));
        if !fill.is_some_and(|json| lineage.add_fill(id, json)) {
            return Some(format!(
                "has added the column {} with a value in the existing rows",
                quote(&column.name)
            ));
        }
    }
    if let Some(cause) = lineage.obstacle(new.numbered_columns().map(|(id, column)| (id, &*column.name))) {
        return Some(format!("cannot be followed in place, because {cause}"));
    }
    let is_dropped = |column: &&Column| {
        clauses.iter().any(|clause| matches!(clause, Clause::Drop(name) if same(name, &column.name, true)))
    };
    old.captured_columns()
        .find(is_dropped)
        .filter(|_| !in_place)
        .map(|column| format!("has dropped the column {}", quote(&column.name)))
}
