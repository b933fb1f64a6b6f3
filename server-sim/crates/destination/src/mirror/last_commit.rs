//! The column `last_commit` of `_hstream_tables`: the time of a source's commit up to which a table is complete.

use crate::bookkeeping::{Bookkeeping, connector_name};
use chrono::DateTime;
use hstream_airbyte::failure::Result;
use serde_json::Value;
use std::time::{Duration, Instant};

/// An update writes the rows of all tables, so most commits have none.
const INTERVAL: Duration = Duration::from_secs(3);

pub struct LastCommit {
    table: String,
    /// The stored time in Unix microseconds.
    stored: i64,
    compared: Instant,
}

impl LastCommit {
    /// Returns `None` if the table lacks the column, and cannot get it now.
    pub fn open(database: &mut dyn Bookkeeping, table: &str) -> Result<Option<LastCommit>> {
        let exists = database.ensure_column(table, "last_commit", "timestamptz")?;
        Ok(exists.then(|| LastCommit { table: table.to_owned(), stored: 0, compared: Instant::now() }))
    }

    /// Stores the time of the runtime's `state`. `is_urgent` says that a table has come into sync.
    pub fn store(&mut self, database: &mut dyn Bookkeeping, state: &str, is_urgent: bool) -> Result<()> {
        if !is_urgent && self.compared.elapsed() < INTERVAL {
            return Ok(());
        }
        self.compared = Instant::now();
        let state: Value = serde_json::from_str(state).unwrap_or_default();
        let time = state["global"]["shared_state"]["commit_time_us"].as_i64();
        let time = time.filter(|time| is_urgent || *time != self.stored);
        let Some(time) = time.and_then(DateTime::from_timestamp_micros) else { return Ok(()) };
        self.stored = time.timestamp_micros();
        let table = &self.table;
        let time = time.format("%Y-%m-%dT%H:%M:%S%.6fZ");
        let sql = format!(
            "UPDATE {table} SET last_commit = '{time}'
             WHERE connector = $1 AND state = 'in_sync' AND (last_commit IS NULL OR last_commit <> '{time}')"
        );
        database.texts(&sql, &[&connector_name()], &format!("write to the table {table}")).map(drop)
    }
}
