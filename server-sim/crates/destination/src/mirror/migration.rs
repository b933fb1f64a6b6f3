//! Finds the changes between two declarations of a table, and those that a copy still lacks.

use crate::declaration::{Declaration, SourceColumn};
use hstream_airbyte::{failure::Result, output};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The source's columns that were missing from a copy with rows, and that the mirror has added again.
pub type Recreated = BTreeMap<String, Contents>;

/// The values in one of the [`Recreated`] columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Contents {
    Empty,
    /// Rows were written since, so a NULL may be the source's value or a missing one.
    Partial,
}

/// The changes from the declaration that a table has followed so far.
#[derive(Debug, Default)]
pub struct Migration<'a> {
    dropped: Vec<&'a str>,
    /// The previous and the current version of each column that both declarations have.
    pub kept: Vec<(&'a SourceColumn, &'a SourceColumn)>,
    /// The new columns with a default, each with the JSON text of its value in the existing rows.
    pub filled: Vec<(&'a SourceColumn, &'a str)>,
    pub changes_key: bool,
    /// A column that is taken for a renamed one only because of its place and its type.
    pub guessed: Option<&'a str>,
    /// By their previous names.
    recreated: Recreated,
}

/// The reason why a table is stale if one of [`Migration::filled`] cannot be written.
pub fn unfit_fill(column: &str) -> String {
    format!("the default of the new column {column:?} does not fit, so the earlier rows lack it")
}

/// A change to the columns of a copy, by their names there.
#[derive(Debug, PartialEq, Eq)]
pub enum Alteration {
    Drop(String),
    Rename(String, String),
    /// Copies the values of the first column to the second.
    Copy(String, String),
    /// The same for the values that are not NULL.
    Merge(String, String),
}

impl Alteration {
    /// Returns the statement for the table with this quoted name.
    pub fn sql(&self, table: &str) -> String {
        use crate::name::quoted;
        match self {
            Alteration::Drop(name) => format!("ALTER TABLE {table} DROP COLUMN {}", quoted(name)),
            Alteration::Rename(from, to) => {
                format!("ALTER TABLE {table} RENAME COLUMN {} TO {}", quoted(from), quoted(to))
            }
            Alteration::Copy(from, to) => format!("UPDATE {table} SET {} = {}", quoted(to), quoted(from)),
            Alteration::Merge(from, to) => {
                format!("UPDATE {table} SET {} = {1} WHERE {1} IS NOT NULL", quoted(to), quoted(from))
            }
        }
    }

    /// Logs a warning if the step has replaced values that may have been the user's own.
    pub fn warn_of_overwrite(&self, table: &str) -> Result<()> {
        let Alteration::Copy(from, to) = self else { return Ok(()) };
        let text = format!(
            "the source has renamed {from:?} to {to:?}, which {table} already had, so the values of that column were replaced"
        );
        output::log("WARN", &text)
    }
}

impl<'a> Migration<'a> {
    pub fn between(old: &'a Declaration, new: &'a Declaration) -> Migration<'a> {
        let mut migration = Migration::default();
        if old.columns.is_empty() || new.columns.is_empty() {
            return migration;
        }
        let has_ids = old.table_id == new.table_id
            && old.columns.iter().chain(&new.columns).all(|column| column.id().is_some());
        for (place, column) in old.columns.iter().enumerate() {
            let successor = if has_ids {
                new.columns.iter().find(|other| other.id() == column.id())
            } else {
                new.column(&column.name).or_else(|| {
                    let other = new.columns.get(place).filter(|other| old.column(&other.name).is_none());
                    other
                        .filter(|other| other.has_type_of(column))
                        .inspect(|other| migration.guessed = Some(&other.name))
                })
            };
            match successor {
                Some(successor) => migration.kept.push((column, successor)),
                None => migration.dropped.push(&column.name),
            }
        }
        let added = new
            .columns
            .iter()
            .filter(|column| migration.kept.iter().all(|(_, kept)| kept.name != column.name));
        migration.filled = added.filter_map(|column| Some((column, column.fill()?))).collect();
        let in_both_keys = migration
            .kept
            .iter()
            .filter(|(from, to)| old.key.contains(&from.name) && new.key.contains(&to.name));
        migration.changes_key = in_both_keys.count() < old.key.len().max(new.key.len());
        migration
    }

    pub fn with_recreated(self, recreated: Recreated) -> Migration<'a> {
        Migration { recreated, ..self }
    }

    /// Returns the columns that will lack values, by their new names. `existing` describes the copy before any step.
    pub fn recreated(&self, existing: impl Fn(&str) -> Option<String>) -> Recreated {
        let lacking = self.kept.iter().filter_map(|(from, to)| {
            let contents = match (self.recreated.get(&from.name), existing(&from.name), existing(&to.name)) {
                // The user has renamed it first, and the new name still has all values.
                (Some(Contents::Empty), Some(old), Some(new)) if old != new && !self.had(&to.name) => {
                    return None;
                }
                (Some(known), ..) => *known,
                (None, None, None) => Contents::Empty,
                (None, ..) => return None,
            };
            Some((to.name.clone(), contents))
        });
        lacking.collect()
    }

    /// Whether the previous declaration has a column with this name.
    fn had(&self, name: &str) -> bool {
        self.dropped.contains(&name) || self.kept.iter().any(|(from, _)| from.name == name)
    }

    /// Returns the drops and renames, without those that the user has made already. `existing` finds the column of a
    /// field in the copy, and `name_for` names a new one.
    pub fn alterations(
        &self,
        existing: impl Fn(&str) -> Option<String>,
        name_for: impl Fn(&str) -> String,
    ) -> Vec<Alteration> {
        let names = self.kept.iter().map(|(from, to)| (&*from.name, &*to.name));
        let mut open: Vec<(&str, &str)> = names.filter(|(from, to)| from != to).collect();
        // A rename is done if its old name is gone, or belongs to the result of another rename that is done.
        let mut done = Vec::new();
        while let Some(index) =
            open.iter().position(|(from, _)| existing(from).is_none() || done.contains(from))
        {
            done.push(open.remove(index).1);
        }
        let dropped: Vec<String> = self
            .dropped
            .iter()
            .filter(|name| !done.contains(name))
            .filter_map(|name| existing(name))
            .collect();
        let renamed: Vec<String> = open.iter().filter_map(|(from, _)| existing(from)).collect();
        let mut steps: Vec<Alteration> = dropped.iter().cloned().map(Alteration::Drop).collect();
        let mut last = Vec::new();
        for (from, (field, to)) in renamed.iter().cloned().zip(open) {
            match existing(to).filter(|taken| *taken != from && !dropped.contains(taken)) {
                None if from == name_for(to) => {}
                None => steps.push(Alteration::Rename(from, name_for(to))),
                Some(taken) if renamed.contains(&taken) => {
                    let interim = format!("_hstream_renamed_{}", last.len());
                    steps.push(Alteration::Rename(from, interim.clone()));
                    last.push(Alteration::Rename(interim, name_for(to)));
                }
                // The copy was created from a later schema, or migrated first.
                Some(taken) => {
                    steps.extend(match self.recreated.get(field) {
                        None => Some(Alteration::Copy(from.clone(), taken)),
                        Some(Contents::Partial) => Some(Alteration::Merge(from.clone(), taken)),
                        Some(Contents::Empty) => None,
                    });
                    steps.push(Alteration::Drop(from));
                }
            }
        }
        steps.extend(last);
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Map, Value, json};

    /// Each column is a letter with an optional id.
    fn declaration(columns: &str) -> Declaration {
        let column = |(place, text): (usize, &str)| {
            let source = json!({"id": text[1..].parse::<u64>().ok()});
            (text[..1].to_owned(), json!({"hstream_position": place, "hstream_source": source}))
        };
        let columns: Map<String, Value> = columns.split(' ').enumerate().map(column).collect();
        Declaration::of(&json!({"properties": {"value": {"properties": columns}}}))
    }

    #[test]
    fn a_copy_gets_only_the_steps_that_it_lacks() {
        for (old, new, copy, expected) in [
            ("a1", "b1", "a", "a>b"),
            ("a1", "b1", "b", ""),
            ("a1", "b1", "ab", "b=a -a"),
            ("a1", "a2", "a", "-a"),
            ("a1 b2", "a2", "ab", "-a b>a"),
            ("a1 b2", "a2", "a", ""),
            ("a1 b2", "c1 a2", "ca", ""),
            ("a1 b2", "b1 a2", "ab", "a>0 b>1 0>b 1>a"),
            ("a b", "a c", "ab", "b>c"),
            ("a b", "b", "ab", "-a"),
        ] {
            let (from, to) = (declaration(old), declaration(new));
            let existing = |name: &str| copy.contains(name).then(|| name.to_owned());
            let steps = Migration::between(&from, &to).alterations(existing, str::to_owned).into_iter();
            let steps = steps.map(|step| match step {
                Alteration::Drop(name) => format!("-{name}"),
                Alteration::Rename(from, to) => format!("{from}>{to}").replace("_hstream_renamed_", ""),
                Alteration::Copy(from, to) => format!("{to}={from}"),
                Alteration::Merge(from, to) => format!("{to}|={from}"),
            });
            assert_eq!(steps.collect::<Vec<_>>().join(" "), expected, "{old} to {new} in {copy}");
        }
    }
}
