//! The owner records in memory.

use super::record::OwnerRecord;
use super::resource::Resource;
use crate::NodeId;
use hstream_store::{Mirror, StoreError, Versioned};
use std::collections::BTreeMap;

/// All owner records there are, with their versions.
#[derive(Debug, Default)]
pub(super) struct Table(BTreeMap<Resource, (OwnerRecord, u64)>);

impl Mirror for Table {
    type Error = StoreError;

    /// A record that cannot be read is left out: that must not keep a node from what the others are about.
    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<(), StoreError> {
        let Some(resource) = Resource::parse(key) else { return Ok(()) };
        match value.map(|found| OwnerRecord::found(key, found)) {
            Some(Ok(known)) => {
                self.0.insert(resource, known);
            }
            Some(Err(error)) => {
                tracing::error!(%error, "nobody can take what it is about");
                self.0.remove(&resource);
            }
            None => {
                self.0.remove(&resource);
            }
        }
        Ok(())
    }
}

impl Table {
    /// What a node serves or is to serve.
    pub(super) fn of(&self, node: NodeId) -> impl Iterator<Item = &Resource> {
        self.0.iter().filter(move |(_, (record, _))| record.node == node).map(|(resource, _)| resource)
    }

    /// How much each node serves or is to serve.
    pub(super) fn counts(&self) -> BTreeMap<NodeId, usize> {
        let mut counts = BTreeMap::new();
        for (record, _) in self.0.values() {
            *counts.entry(record.node).or_default() += 1;
        }
        counts
    }

    pub(super) fn get(&self, resource: &Resource) -> Option<&(OwnerRecord, u64)> {
        self.0.get(resource)
    }

    pub(super) fn records(&self) -> &BTreeMap<Resource, (OwnerRecord, u64)> {
        &self.0
    }
}
