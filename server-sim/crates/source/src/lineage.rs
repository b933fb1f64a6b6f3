//! The migrations since a table's snapshot that its copies apply in place (decision 0112).

use serde::{Deserialize, Serialize};

/// Every state and declaration repeats the lineage. Beyond these limits, a snapshot ends it.
const MAX_FILL_BYTES: usize = 1024;
const MAX_FORMER_NAMES: usize = 100;

/// Both lists have the ids of columns.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// The names of renamed and dropped columns, oldest first.
    former_names: Vec<(u32, String)>,
    /// The JSON text of the value in the rows that are older than the column.
    fills: Vec<(u32, String)>,
}

impl Lineage {
    pub fn is_empty(&self) -> bool {
        self.former_names.is_empty() && self.fills.is_empty()
    }

    /// Notes that a column was renamed or dropped.
    pub fn retire(&mut self, id: u32, name: &str) {
        if self.former_names(id).all(|known| known != name) {
            self.former_names.push((id, name.to_owned()));
        }
    }

    /// Returns false if the value is too large.
    pub fn add_fill(&mut self, id: u32, json: Vec<u8>) -> bool {
        let text = String::from_utf8(json).ok().filter(|text| text.len() <= MAX_FILL_BYTES);
        text.map(|text| self.fills.push((id, text))).is_some()
    }

    pub fn fill(&self, id: u32) -> Option<&str> {
        self.fills.iter().find(|fill| fill.0 == id).map(|(_, text)| &**text)
    }

    pub fn former_names(&self, id: u32) -> impl Iterator<Item = &str> {
        self.former_names.iter().filter(move |former| former.0 == id).map(|(_, name)| &**name)
    }

    /// Returns why copies cannot reach these columns in place. Records identify their values only by name.
    pub fn obstacle<'a>(&self, mut columns: impl Iterator<Item = (u32, &'a str)>) -> Option<String> {
        if self.former_names.len() > MAX_FORMER_NAMES {
            return Some(format!("more than {MAX_FORMER_NAMES} columns were renamed or dropped"));
        }
        let (_, name) = columns.find(|(id, name)| {
            self.former_names.iter().any(|(other, former)| other != id && is_same_name(former, name))
        })?;
        Some(format!("the column {name:?} has the former name of another one"))
    }
}

/// Some destinations ignore case.
pub fn is_same_name(one: &str, other: &str) -> bool {
    one.to_lowercase() == other.to_lowercase()
}
