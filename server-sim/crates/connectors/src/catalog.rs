//! The in-memory mirror of all connectors in the cluster.

use super::definition::{DEFINITIONS, Definition};
use super::programs::{NodePrograms, PROGRAMS};
use hstream_store::{Mirror, StoreError, Versioned};
use hstream_task::{Status, TaskCatalog};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Prefix of all statuses.
pub(super) const STATUSES: &str = "io/status/";
/// The key prefixes that the catalog mirrors.
pub(super) const PREFIXES: [&str; 3] = [DEFINITIONS, STATUSES, PROGRAMS];

/// Key of a connector's status.
pub(super) fn status_key(name: &str) -> String {
    format!("{STATUSES}{name}")
}

/// Definitions and statuses by connector name, and the programs of each node.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    definitions: BTreeMap<String, Arc<Definition>>,
    statuses: BTreeMap<String, Arc<Status>>,
    node_programs: NodePrograms,
}

impl Mirror for Catalog {
    type Error = StoreError;

    /// Skips a definition that this release cannot read, so that the other connectors still run.
    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<(), StoreError> {
        if let Some(name) = key.strip_prefix(STATUSES) {
            match value {
                Some(found) => self.statuses.insert(name.to_owned(), Arc::new(Status::decode(&found.value))),
                None => self.statuses.remove(name),
            };
        } else if let Some(node) = key.strip_prefix(PROGRAMS) {
            self.node_programs.apply(node, value);
        } else if let Some(name) = key.strip_prefix(DEFINITIONS) {
            match value.map(|found| Definition::decode(key, &found.value)) {
                Some(Ok(definition)) => {
                    self.definitions.insert(name.to_owned(), Arc::new(definition));
                }
                Some(Err(error)) => {
                    tracing::error!(connector = name, %error, "a connector cannot be run here");
                    self.definitions.remove(name);
                }
                None => {
                    self.definitions.remove(name);
                }
            }
        }
        Ok(())
    }
}

impl TaskCatalog for Catalog {
    type Definition = Definition;

    fn by_name(&self) -> &BTreeMap<String, Arc<Definition>> {
        &self.definitions
    }
}

impl Catalog {
    /// Returns a definition, even if its connector is being deleted.
    pub fn definition(&self, name: &str) -> Option<&Arc<Definition>> {
        self.definitions.get(name)
    }

    /// All definitions, in name order.
    pub fn definitions(&self) -> impl Iterator<Item = &Arc<Definition>> {
        self.definitions.values()
    }

    /// Returns the programs of each node.
    pub fn node_programs(&self) -> &NodePrograms {
        &self.node_programs
    }

    /// Returns the status that the connector's owner stored last.
    pub fn status(&self, name: &str) -> Option<&Arc<Status>> {
        self.statuses.get(name)
    }
}
