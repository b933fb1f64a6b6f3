//! The history of a table's column names, as far as its readers depend on it. Decision 0095 has the reasons.

use hstream_records::Schema;
use std::collections::BTreeMap;

/// The option `LINEAGE`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The current name for each former name of a column. Followers get its values under all of them.
    pub former_names: BTreeMap<String, String>,
    /// How often the stored values of a name were converted or removed without a change in the table's log.
    pub revisions: BTreeMap<String, u32>,
    /// For each column that the source has added with a default, the JSON text of its value in older rows.
    pub fills: BTreeMap<String, String>,
}

impl Lineage {
    /// Whether no column has been renamed, converted, dropped or filled.
    pub fn is_empty(&self) -> bool {
        self.former_names.is_empty() && self.revisions.is_empty() && self.fills.is_empty()
    }

    /// Returns the name that a column has now.
    pub fn current<'a>(&'a self, name: &'a str) -> &'a str {
        self.former_names.get(name).map_or(name, String::as_str)
    }

    /// Lists the former names of a column.
    pub fn formers<'a>(&'a self, column: &'a str) -> impl Iterator<Item = &'a str> {
        self.former_names.iter().filter(move |(_, now)| *now == column).map(|(former, _)| former.as_str())
    }

    /// Records a migration. Each of the `renames` leads from a name that only `old` has to one that only `new` has.
    pub fn migrate(&mut self, old: &Schema, new: &Schema, renames: &BTreeMap<String, String>) {
        let type_in = |schema: &Schema, name: &str| {
            schema.columns.iter().find(|column| column.name == name).map(|column| column.data_type.clone())
        };
        let own_names = old.columns.iter().map(|column| (column.name.clone(), column.name.clone()));
        for (name, column) in std::mem::take(&mut self.former_names).into_iter().chain(own_names) {
            let now = renames.get(&column).unwrap_or(&column);
            let data_type = type_in(new, now);
            let is_taken = name != *now && type_in(new, &name).is_some();
            if is_taken || data_type != type_in(old, &column) {
                let revision = self.revisions.entry(name.clone()).or_default();
                *revision = revision.wrapping_add(1);
            }
            if name != *now && !is_taken && data_type.is_some() {
                self.former_names.insert(name, now.clone());
            }
        }
    }
}
