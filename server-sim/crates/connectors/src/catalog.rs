//! The in-memory mirror of all connectors in the cluster.

use super::definition::{DEFINITIONS, Definition};
use super::programs::{NodePrograms, PROGRAMS};
use hstream_store::{MirrorState, StoreError, Versioned};
use hstream_task::{Health, Status, TaskCatalog, TaskEntries};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

/// Prefix of all statuses.
pub(super) const STATUSES: &str = "io/status/";
/// Prefix of the server's stored statements `CREATE TABLES`.
pub const TABLE_SETS: &str = "capture/tables/";
/// The key prefixes that the catalog mirrors.
pub(super) const PREFIXES: [&str; 4] = [DEFINITIONS, STATUSES, PROGRAMS, TABLE_SETS];
/// Maximum number of warnings about the missing SQL tables of one source.
const MAX_TABLE_WARNINGS: usize = 16;

/// Key of a connector's status.
pub(super) fn status_key(name: &str) -> String {
    format!("{STATUSES}{name}")
}

/// The part of a stored `CREATE TABLES` that belongs to the health of its source.
#[derive(Debug, Deserialize)]
struct TableSet {
    connector: String,
    /// By stream id.
    failures: BTreeMap<u64, String>,
}

/// Definitions and statuses by connector name, and the programs of each node.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    entries: TaskEntries<Definition, Status>,
    health: BTreeMap<String, Health>,
    node_programs: NodePrograms,
    table_sets: BTreeMap<String, TableSet>,
}

impl Deref for Catalog {
    type Target = TaskEntries<Definition, Status>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl MirrorState for Catalog {
    type Error = StoreError;

    /// Skips a definition that this release cannot read, so that the other connectors still run.
    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<(), StoreError> {
        if let Some(name) = key.strip_prefix(STATUSES) {
            self.entries.set_status(name, value.map(|found| Status::decode(&found.value)));
            match value.and_then(|found| Status::decode_health(&found.value)) {
                Some(health) => self.health.insert(name.to_owned(), health),
                None => self.health.remove(name),
            };
        } else if key.starts_with(TABLE_SETS) {
            match value.and_then(|found| serde_json::from_slice::<TableSet>(&found.value).ok()) {
                Some(set) => self.table_sets.insert(key.to_owned(), set),
                None => self.table_sets.remove(key),
            };
        } else if let Some(node) = key.strip_prefix(PROGRAMS) {
            self.node_programs.apply(node, value);
        } else if let Some(name) = key.strip_prefix(DEFINITIONS) {
            let decoded = value.map(|found| Definition::decode(key, &found.value));
            if let Err(error) = self.entries.set_definition(name, decoded) {
                tracing::error!(connector = name, %error, "a connector cannot be run here");
            }
        }
        Ok(())
    }
}

impl TaskCatalog for Catalog {
    type Definition = Definition;

    fn by_name(&self) -> &BTreeMap<String, Arc<Definition>> {
        self.entries.by_name()
    }
}

impl Catalog {
    /// Returns the health that was stored with a connector's status.
    pub fn health(&self, name: &str) -> Health {
        self.health.get(name).cloned().unwrap_or_default()
    }

    /// See [`Health::is_behind`].
    pub fn is_behind(&self, name: &str) -> bool {
        self.health.get(name).is_some_and(|health| health.is_behind)
    }

    /// Returns the warnings about the SQL tables that `CREATE TABLES` cannot create for a source, by subject.
    pub fn table_warnings(&self, source: &str) -> Vec<(String, String)> {
        let sets = self.table_sets.values().filter(|set| set.connector == source);
        let failures = sets.flat_map(|set| &set.failures).take(MAX_TABLE_WARNINGS);
        failures.map(|(stream, text)| (format!("SQL table of {stream}"), text.clone())).collect()
    }

    /// Returns the programs of each node.
    pub fn node_programs(&self) -> &NodePrograms {
        &self.node_programs
    }
}
