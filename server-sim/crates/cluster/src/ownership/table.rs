//! The in-memory mirror of the owner records.

use super::record::OwnerRecord;
use super::resource::{Kind, Resource};
use crate::NodeId;
use hstream_store::{MirrorState, StoreError, Versioned};
use std::collections::BTreeMap;

/// All owner records, with their versions.
#[derive(Debug, Default)]
pub(super) struct Table(BTreeMap<Resource, (OwnerRecord, u64)>);

impl MirrorState for Table {
    type Error = StoreError;

    /// Skips an undecodable record, so that the other resources stay available.
    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<(), StoreError> {
        let Some(resource) = Resource::parse(key) else { return Ok(()) };
        match value.map(|found| OwnerRecord::found(key, found)) {
            Some(Ok(known)) => {
                self.0.insert(resource, known);
            }
            Some(Err(error)) => {
                tracing::error!(%error, "no node can claim the resource of this owner record");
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
    /// Returns the resources assigned to a node.
    pub(super) fn of(&self, node: NodeId) -> impl Iterator<Item = &Resource> {
        self.0.iter().filter(move |(_, (record, _))| record.node == node).map(|(resource, _)| resource)
    }

    /// Counts the resources of one kind that are assigned to each node.
    pub(super) fn counts(&self, kind: Kind) -> BTreeMap<NodeId, usize> {
        let mut counts = BTreeMap::new();
        for (_, (record, _)) in self.0.iter().filter(|(resource, _)| resource.kind == kind) {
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
