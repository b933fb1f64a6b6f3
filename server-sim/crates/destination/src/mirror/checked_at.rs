//! The column `checked_at` of `_hstream_tables`: the time at which the runtime has last sent the state of a table.
//!
//! The time comes from the database, so that a reader can compare it with the same clock.

use crate::bookkeeping::{Bookkeeping, connector_name};
use hstream_airbyte::failure::Result;
use std::collections::BTreeSet;

const TABLES_PER_STATEMENT: usize = 500;

pub struct CheckedAt {
    table: String,
    /// The tables whose state has arrived since the last commit.
    checked: BTreeSet<String>,
}

impl CheckedAt {
    /// Returns `None` if the table lacks the column, and cannot get it now.
    pub fn open(database: &mut dyn Bookkeeping, table: &str) -> Result<Option<CheckedAt>> {
        let exists = database.ensure_column(table, "checked_at", "timestamptz")?;
        Ok(exists.then(|| CheckedAt { table: table.to_owned(), checked: BTreeSet::new() }))
    }

    pub fn note(&mut self, name: &str) {
        self.checked.insert(name.to_owned());
    }

    pub fn store(&mut self, database: &mut dyn Bookkeeping) -> Result<()> {
        let names = Vec::from_iter(std::mem::take(&mut self.checked));
        let table = &self.table;
        for names in names.chunks(TABLES_PER_STATEMENT) {
            let places = Vec::from_iter((2..names.len() + 2).map(|number| format!("${number}"))).join(", ");
            let sql = format!(
                "UPDATE {table} SET checked_at = CURRENT_TIMESTAMP WHERE connector = $1 AND table_name IN ({places})"
            );
            let connector = connector_name();
            let mut parameters = vec![connector.as_str()];
            parameters.extend(names.iter().map(String::as_str));
            database.texts(&sql, &parameters, &format!("write to the table {table}"))?;
        }
        Ok(())
    }
}
