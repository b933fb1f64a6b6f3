//! The table `_hstream_tables`, which has the state of each mirrored table. It is committed together with the rows.

use super::{checked_at::CheckedAt, last_commit::LastCommit, migration::Recreated, ownership::Claim};
use crate::{
    bookkeeping::{Bookkeeping, connector_id, connector_name},
    declaration::Declaration,
    message::{Dropped, Uncaptured},
    skipped::{Defects, NEW_SNAPSHOT},
    snapshot::STILL_REFERENCED,
};
use hstream_airbyte::failure::{Failure, Result};
use hstreamdb_proto::change::TableState;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const TABLES: &str = "_hstream_tables";
const COLUMNS: &str =
    "connector text NOT NULL, table_name text NOT NULL, state text NOT NULL, reason text NOT NULL,
    connector_id text NOT NULL, details text NOT NULL, PRIMARY KEY (connector, table_name)";

/// Returns the value of the column `table_name`.
pub fn table_name(namespace: Option<&str>, name: &str) -> String {
    namespace.map_or_else(|| name.to_owned(), |namespace| format!("{namespace}.{name}"))
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Condition {
    pub state: TableState,
    pub reason: String,
}

impl Condition {
    pub fn new(state: TableState, reason: &str) -> Condition {
        Condition { state, reason: reason.to_owned() }
    }
}

/// The failure of a table whose records are discarded.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Outage {
    pub reason: String,
    /// The JSON text of the last state up to which the table has all records.
    pub since: Option<String>,
}

/// The stored knowledge about a table: the column `details`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// The condition that the runtime has sent.
    pub upstream: Option<Condition>,
    pub outage: Option<Outage>,
    pub defects: Defects,
    /// The declaration that the columns have followed last.
    pub declaration: Declaration,
    /// Identifies the table in the database, from the first state that it has committed.
    pub table_id: Option<String>,
    pub is_copying: bool,
    /// Whether foreign keys block the deletion of rows.
    pub has_leftovers: bool,
    pub claim: Option<Claim>,
    /// A dropped table is free for other mirrors.
    pub dropped: Option<Dropped>,
    /// Whether the entry only says why the source has no stream for the table.
    pub is_uncaptured: bool,
    /// The source's columns that get no values.
    pub lacking: Vec<String>,
    pub recreated: Recreated,
}

impl Entry {
    /// The condition that this program has found, apart from an outage.
    pub fn condition_of_rows(&self) -> Condition {
        let reason =
            self.defects.reason().or_else(|| self.has_leftovers.then(|| STILL_REFERENCED.to_owned()));
        let reason = reason.or_else(|| self.recreated_reason());
        let reason = reason.or_else(|| self.lacking_reason().filter(|_| self.declaration.is_in_place));
        reason.map_or_else(Condition::default, |reason| Condition { state: TableState::Stale, reason })
    }

    fn recreated_reason(&self) -> Option<String> {
        let column = self.recreated.keys().next()?;
        Some(format!(
            "the column {column:?} was dropped or renamed in the destination, so rows may lack its values; {NEW_SNAPSHOT}"
        ))
    }

    pub fn lacking_reason(&self) -> Option<String> {
        (!self.lacking.is_empty()).then(|| {
            format!(
                "it lacks the values of column {}, which the source cannot capture; make it a generated column here, or \
                 list it in the source's \"omit_columns\"",
                self.lacking.join(", ")
            )
        })
    }

    /// Returns the columns `state` and `reason`.
    fn shown(&self) -> (&'static str, String) {
        if let (Some(Dropped::Expected), Some(upstream)) = (self.dropped, &self.upstream) {
            return ("dropped", upstream.reason.clone());
        }
        let Condition { state, reason } =
            std::cmp::max_by_key(self.condition_of_rows(), self.condition_of_input(), |one| one.state);
        (state.name(), self.lacking_reason().filter(|_| reason.is_empty()).unwrap_or(reason))
    }

    /// The condition that says whether the table has received all its records.
    pub fn condition_of_input(&self) -> Condition {
        match (&self.outage, &self.upstream) {
            (Some(outage), _) => Condition::new(TableState::Failed, &outage.reason),
            (_, Some(upstream)) if upstream.state != TableState::InSync || !self.is_copying => {
                upstream.clone()
            }
            _ => Condition::new(TableState::Copying, "the table is being copied"),
        }
    }
}

/// The entries of one connector, by the names of their tables.
pub struct Ledger {
    table: String,
    entries: BTreeMap<String, Entry>,
    stored: BTreeMap<String, Entry>,
    last_commit: Option<LastCommit>,
    checked_at: Option<CheckedAt>,
}

impl Ledger {
    /// Also removes the rows of an earlier connector with the same name.
    pub fn read(database: &mut dyn Bookkeeping) -> Result<Ledger> {
        let table = database.own_table(TABLES, COLUMNS)?;
        let name = connector_name();
        let last_commit = LastCommit::open(database, &table)?;
        let checked_at = CheckedAt::open(database, &table)?;
        let doing = format!("read the table {table}");
        let earlier = format!("DELETE FROM {table} WHERE connector = $1 AND connector_id <> $2");
        database.texts(&earlier, &[&name, &connector_id()], &doing)?;
        let mut entries = BTreeMap::new();
        for row in database.texts(
            &format!("SELECT table_name, details FROM {table} WHERE connector = $1"),
            &[&name],
            &doing,
        )? {
            let [name, details] = &row[..] else { continue };
            let entry: Entry = serde_json::from_str(details).map_err(|error| {
                Failure::config(format!(
                    "cannot {doing}: the details of {name:?} are damaged ({error}); delete that row and reset the sink"
                ))
            })?;
            entries.insert(name.clone(), entry);
        }
        Ok(Ledger { table, stored: entries.clone(), entries, last_commit, checked_at })
    }

    pub fn entry(&mut self, table: &str) -> &mut Entry {
        self.entries.entry(table.to_owned()).or_default()
    }

    /// Notes that the runtime has sent the state of a table.
    pub fn note_check(&mut self, table: &str) {
        if let Some(column) = &mut self.checked_at {
            column.note(table);
        }
    }

    /// Replaces the list of the tables that the source cannot capture.
    pub fn set_uncaptured(&mut self, tables: Vec<Uncaptured>) {
        self.entries.retain(|_, entry| !entry.is_uncaptured);
        for Uncaptured { namespace, name, reason } in tables {
            let entry = self.entry(&table_name(namespace.as_deref(), &name));
            (entry.upstream, entry.dropped) = (Some(Condition { state: TableState::Failed, reason }), None);
            entry.is_uncaptured = entry.table_id.is_none();
        }
    }

    /// Writes the entries that have changed. `position` is the runtime's state that describes them.
    pub fn store(&mut self, database: &mut dyn Bookkeeping, position: &str) -> Result<()> {
        for name in self.stored.keys().filter(|name| !self.entries.contains_key(*name)) {
            let sql = format!("DELETE FROM {} WHERE connector = $1 AND table_name = $2", self.table);
            database.texts(
                &sql,
                &[&connector_name(), name],
                &format!("write to the table {}", self.table),
            )?;
        }
        self.stored.retain(|name, _| self.entries.contains_key(name));
        let mut is_time_due = false;
        for (name, entry) in &self.entries {
            if self.stored.get(name) == Some(entry) {
                continue;
            }
            let (state, reason) = entry.shown();
            is_time_due |= state == TableState::InSync.name();
            let details = serde_json::to_string(entry).map_err(|error| Failure::system(error.to_string()))?;
            let sql = format!(
                "INSERT INTO {} (connector, table_name, state, reason, connector_id, details) VALUES ($1, $2, $3, $4, $5, $6)
                 ON CONFLICT (connector, table_name) DO UPDATE SET state = excluded.state, reason = excluded.reason,
                     connector_id = excluded.connector_id, details = excluded.details",
                self.table
            );
            let reason = reason.replace('\0', "\u{fffd}");
            let row: [&str; 6] = [&connector_name(), name, state, &reason, &connector_id(), &details];
            database.texts(&sql, &row, &format!("write to the table {}", self.table))?;
            self.stored.insert(name.clone(), entry.clone());
        }
        if let Some(column) = &mut self.checked_at {
            column.store(database)?;
        }
        self.last_commit.as_mut().map_or(Ok(()), |column| column.store(database, position, is_time_due))
    }
}
