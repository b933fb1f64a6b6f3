//! Resources: the objects that are assigned to nodes.

use std::fmt;

/// Prefix of all owner records.
pub(super) const OWNER_PREFIX: &str = "owner/";

/// The kind of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    /// A stream. Every node serves streams, so they are placed but never claimed.
    Stream,
    /// A shard. Like a stream, it is placed but never claimed.
    Shard,
    /// A subscription.
    Subscription,
    /// A polled reader.
    ShardReader,
    /// A query.
    Query,
    /// A view.
    View,
    /// A connector.
    Connector,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 7] = [
        Kind::Stream,
        Kind::Shard,
        Kind::Subscription,
        Kind::ShardReader,
        Kind::Query,
        Kind::View,
        Kind::Connector,
    ];

    /// Returns the name used in stored keys, which must never change.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Stream => "stream",
            Kind::Shard => "shard",
            Kind::Subscription => "subscription",
            Kind::ShardReader => "shard-reader",
            Kind::Query => "query",
            Kind::View => "view",
            Kind::Connector => "connector",
        }
    }
}

/// Identifies a resource.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Resource {
    /// Its kind.
    pub kind: Kind,
    /// Its name or id.
    pub id: String,
}

impl Resource {
    /// Creates the identifier. The resource need not exist.
    pub fn new(kind: Kind, id: impl Into<String>) -> Self {
        Resource { kind, id: id.into() }
    }

    /// Returns the key of its owner record.
    pub fn key(&self) -> String {
        format!("{OWNER_PREFIX}{}/{}", self.kind.name(), self.id)
    }

    /// Parses the key of an owner record.
    pub(super) fn parse(key: &str) -> Option<Self> {
        let (kind, id) = key.strip_prefix(OWNER_PREFIX)?.split_once('/')?;
        let kind = Kind::ALL.into_iter().find(|known| known.name() == kind)?;
        Some(Resource::new(kind, id))
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.kind.name(), self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_keys_round_trip() {
        for kind in Kind::ALL {
            let resource = Resource::new(kind, "a/b");
            assert_eq!(Resource::parse(&resource.key()), Some(resource));
        }
        assert_eq!(Resource::parse("owner/house/a"), None);
        assert_eq!(Resource::parse("lease/1"), None);
    }
}
