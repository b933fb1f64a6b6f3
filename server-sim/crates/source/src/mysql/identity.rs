//! Numbers the columns of a table, so that readers can tell a renamed column from a new one. The server has no such
//! ids.

use super::{clause::Clause, definition::Definition, derivation::successor, name::same};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Identity {
    /// Names this numbering. A table that loses its state gets a new one.
    pub table: String,
    /// The id of each column of the definition.
    pub columns: Vec<u32>,
    last: u32,
}

impl Identity {
    pub fn new(table: String, definition: &Definition) -> Identity {
        let last = definition.columns.len() as u32;
        Identity { table, columns: (1..=last).collect(), last }
    }

    /// Returns the ids after `clauses` have turned `old` into `new`.
    pub fn after(&self, old: &Definition, clauses: &[Clause], new: &Definition) -> Identity {
        let kept = old
            .columns
            .iter()
            .zip(&self.columns)
            .filter_map(|(column, id)| Some((successor(column, clauses)?.name, *id)));
        let kept = Vec::from_iter(kept);
        let mut last = self.last;
        let ids = new.columns.iter().map(|column| {
            match kept.iter().find(|(name, _)| same(name, &column.name, true)) {
                Some((_, id)) => *id,
                None => {
                    last = last.saturating_add(1);
                    last
                }
            }
        });
        Identity { table: self.table.clone(), columns: ids.collect(), last }
    }
}
