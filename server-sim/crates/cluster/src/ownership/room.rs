//! Tracks the memory that nodes have left while resources are assigned to them.

use super::owners::OwnershipState;
use super::placement::place_resource;
use super::resource::{Kind, Resource};
use crate::NodeId;
use std::collections::BTreeMap;

/// The free bytes of the nodes that publish them. Any other node is assumed to have room.
#[derive(Debug, Default)]
pub(super) struct FreeMemory(BTreeMap<NodeId, u64>);

impl FreeMemory {
    pub(super) fn is_known(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    /// Places a resource on one of the nodes that have `bytes` left, and deducts them.
    pub(super) fn place(
        &mut self,
        resource: &Resource,
        bytes: u64,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let has_room = |node: &NodeId| self.0.get(node).is_none_or(|free| *free >= bytes);
        let node = place_resource(resource, nodes.into_iter().filter(has_room))?;
        self.0.entry(node).and_modify(|free| *free -= bytes);
        Some(node)
    }

    /// Like [`FreeMemory::place`], for a resource that needs an owner even if no node has room.
    pub(super) fn place_anyway(
        &mut self,
        resource: &Resource,
        bytes: u64,
        nodes: &[NodeId],
    ) -> Option<NodeId> {
        self.place(resource, bytes, nodes.iter().copied()).or_else(|| {
            let most = nodes.iter().filter_map(|node| self.0.get(node)).max().copied()?;
            self.place(resource, most, nodes.iter().copied())
        })
    }
}

impl OwnershipState {
    pub(super) fn free_memory(&self, kind: Kind, nodes: &[NodeId]) -> FreeMemory {
        let Some(handler) = self.handler(kind) else { return FreeMemory::default() };
        let free = |node: &NodeId| Some((*node, handler.free_bytes(self.candidate(*node))?));
        FreeMemory(nodes.iter().filter_map(free).collect())
    }

    pub(super) fn needed_bytes(&self, resource: &Resource) -> u64 {
        self.handler(resource.kind).map_or(0, |handler| handler.needed_bytes(&resource.id))
    }

    /// Chooses the node for an unowned resource.
    pub(super) fn place_unowned(&self, resource: &Resource, nodes: Vec<NodeId>) -> Option<NodeId> {
        self.free_memory(resource.kind, &nodes).place_anyway(resource, self.needed_bytes(resource), &nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_go_to_nodes_with_room_and_use_it_up() {
        let nodes = [1, 2, 3].map(NodeId);
        for name in ["a", "b", "c", "d"] {
            let query = Resource::new(Kind::Query, name);
            let mut free = FreeMemory(nodes.into_iter().zip([10, 100, 50]).collect());
            assert_eq!(free.place(&query, 60, nodes), Some(NodeId(2)));
            assert_eq!(free.place(&query, 60, nodes), None);
            assert_eq!(free.place_anyway(&query, 60, &nodes), Some(NodeId(3)));
            assert_eq!(free.place(&query, 60, [NodeId(1), NodeId(4)]), Some(NodeId(4)));
        }
    }
}
