//! Applies `omit_columns`, and keeps a column omitted after it or its table is renamed.
//!
//! The later names are in the shared state, which outlasts a reset. They apply while the setting matches the first
//! name.

use crate::{pattern::Pattern, state::State};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const FIELD: &str = "omitted_columns";

/// A schema, a table and a column.
pub type ColumnName<'a> = [&'a str; 3];

/// Its clones share the names that it has learned.
#[derive(Debug, Clone, Default)]
pub struct Omissions {
    patterns: Vec<Pattern>,
    columns: Arc<Mutex<Vec<OmittedColumn>>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct OmittedColumn {
    /// Oldest first. The log can still use any of them.
    names: Vec<[String; 3]>,
    /// The ids of its table and of itself, if the database has ids.
    id: Option<(u32, u32)>,
    /// Otherwise the columns that its table had when it was last seen.
    siblings: Vec<String>,
}

impl OmittedColumn {
    fn has(&self, name: ColumnName<'_>) -> bool {
        self.names.iter().any(|own| *own == name)
    }

    fn add(&mut self, name: ColumnName<'_>) {
        if !self.has(name) {
            self.names.push(name.map(str::to_owned));
        }
    }

    fn names_in(&self, table: [&str; 2]) -> Vec<String> {
        self.names.iter().filter(|name| name[..2] == table).map(|name| name[2].clone()).collect()
    }
}

impl Omissions {
    pub fn new(patterns: Vec<Pattern>) -> Omissions {
        Omissions { patterns, columns: Arc::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    pub fn restore(&self, state: &State) {
        let mut columns = Vec::<OmittedColumn>::deserialize(&state.shared[FIELD]).unwrap_or_default();
        columns.retain_mut(|column| {
            let first =
                column.names.iter().position(|name| self.matches(name.each_ref().map(String::as_str)));
            first.map(|first| column.names.drain(..first)).is_some()
        });
        *self.columns() = columns;
    }

    pub fn save(&self, state: &mut State) {
        if !self.is_empty() {
            state.shared[FIELD] = json!(*self.columns());
        }
    }

    pub fn has(&self, name: ColumnName<'_>) -> bool {
        self.matches(name) || self.columns().iter().any(|column| column.has(name))
    }

    /// Notes the current name of the column with an id.
    pub fn track_id(&self, id: (u32, u32), name: ColumnName<'_>) {
        let mut columns = self.columns();
        if let Some(known) = columns.iter_mut().find(|column| column.id == Some(id)) {
            return known.add(name);
        }
        let inherited = || columns.iter().find(|column| column.has(name)).map(|column| column.names.clone());
        if let Some(names) = self.matches(name).then(|| vec![name.map(str::to_owned)]).or_else(inherited) {
            columns.push(OmittedColumn { names, id: Some(id), siblings: Vec::new() });
        }
    }

    /// Returns whether the table with this id has had an omitted column of which `names` has no known name.
    pub fn may_hide_in(&self, table: u32, names: &[&str]) -> bool {
        let is_named = |column: &OmittedColumn| column.names.iter().any(|name| names.contains(&&*name[2]));
        self.columns().iter().any(|column| column.id.is_some_and(|id| id.0 == table) && !is_named(column))
    }

    /// Notes the columns of a table without ids. Unless `knows_renames`, any new one may be an omitted one that is
    /// gone.
    pub fn track_names(&self, [schema, table]: [&str; 2], names: &[String], knows_renames: bool) {
        let mut columns = self.columns();
        for name in names.iter().map(|name| [schema, table, name]).filter(|name| self.matches(*name)) {
            if !columns.iter().any(|column| column.has(name)) {
                columns
                    .push(OmittedColumn { names: vec![name.map(str::to_owned)], ..OmittedColumn::default() });
            }
        }
        let is_present = |column: &OmittedColumn| names.iter().any(|name| column.has([schema, table, name]));
        for column in columns.iter_mut().filter(|column| !column.names_in([schema, table]).is_empty()) {
            let siblings = std::mem::take(&mut column.siblings);
            if !knows_renames && !siblings.is_empty() && !is_present(column) {
                names
                    .iter()
                    .filter(|name| !siblings.contains(name))
                    .for_each(|name| column.add([schema, table, name]));
            }
            if is_present(column) {
                column.siblings = names.to_vec();
            }
        }
    }

    /// Notes a logged rename, in which `old` may have any case.
    pub fn rename_column(&self, [schema, table]: [&str; 2], old: &str, new: &str) {
        for column in self.columns().iter_mut() {
            if column.names_in([schema, table]).iter().any(|name| name.to_lowercase() == old.to_lowercase()) {
                column.add([schema, table, new]);
            }
        }
    }

    pub fn rename_table(&self, old: [&str; 2], [schema, table]: [&str; 2]) {
        for column in self.columns().iter_mut() {
            column.names_in(old).iter().for_each(|name| column.add([schema, table, name]));
        }
    }

    /// Names those of `columns` that only an earlier name omits, and the patterns that match none of them.
    pub fn warnings(&self, columns: &[ColumnName<'_>]) -> Vec<String> {
        let known = self.columns();
        let renamed = columns.iter().filter(|name| !self.matches(**name)).filter_map(|name| {
            let first = known.iter().find(|column| column.has(*name))?.names.first()?.join(".");
            Some(format!(
                "{} is omitted in place of {first}: add it to \"omit_columns\", or remove the old name there to capture it",
                name.join(".")
            ))
        });
        let unused = self.patterns.iter().filter(|pattern| !columns.iter().any(|name| pattern.matches(name)));
        renamed
            .chain(unused.map(|pattern| {
                format!("{pattern} in \"omit_columns\" matches no column of a captured table")
            }))
            .collect()
    }

    fn matches(&self, name: ColumnName<'_>) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(&name))
    }

    fn columns(&self) -> MutexGuard<'_, Vec<OmittedColumn>> {
        self.columns.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
