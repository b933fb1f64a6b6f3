//! A cache of the nodes that own shards, subscriptions and other resources.

use super::address::NodeAddress;
use crate::lock::Mutex;
use hstreamdb_proto::api::ResourceType;
use std::collections::HashMap;

/// Maximum number of entries. A full cache is cleared, which costs one lookup per resource.
const CAPACITY: usize = 100_000;

/// A resource that is owned by a node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Resource {
    Shard(u64),
    Subscription(String),
    /// A query, view or connector.
    Named(ResourceType, String),
}

/// Owners by resource.
#[derive(Debug, Default)]
pub(crate) struct Owners {
    owners: Mutex<HashMap<Resource, NodeAddress>>,
}

impl Owners {
    pub(crate) fn get(&self, resource: &Resource) -> Option<NodeAddress> {
        self.owners.lock().get(resource).cloned()
    }

    pub(crate) fn put(&self, resource: Resource, owner: NodeAddress) {
        let mut owners = self.owners.lock();
        if owners.len() >= CAPACITY && !owners.contains_key(&resource) {
            owners.clear();
        }
        owners.insert(resource, owner);
    }

    pub(crate) fn forget(&self, resource: &Resource) {
        self.owners.lock().remove(resource);
    }

    /// Removes all entries.
    pub(crate) fn clear(&self) {
        self.owners.lock().clear();
    }

    /// Removes the entries of a failed node.
    pub(crate) fn forget_node(&self, address: &NodeAddress) {
        self.owners.lock().retain(|_, owner| owner != address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_are_forgotten_one_by_one_and_by_node() {
        let owners = Owners::default();
        let (a, b) = (NodeAddress::new("a", 1), NodeAddress::new("b", 1));
        owners.put(Resource::Shard(1), a.clone());
        owners.put(Resource::Shard(2), a.clone());
        owners.put(Resource::Subscription("s".into()), b.clone());
        owners.forget(&Resource::Shard(1));
        assert_eq!(owners.get(&Resource::Shard(1)), None);
        assert_eq!(owners.get(&Resource::Shard(2)), Some(a.clone()));
        owners.forget_node(&a);
        assert_eq!(owners.get(&Resource::Shard(2)), None);
        assert_eq!(owners.get(&Resource::Subscription("s".into())), Some(b));
    }
}
