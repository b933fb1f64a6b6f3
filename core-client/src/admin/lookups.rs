//! Lookups of the node that owns a resource.

use crate::{
    client::Client,
    cluster::{Node, NodeState, unary},
    error::{Error, ErrorKind, Result},
    named_enum::named_enum,
    retry::Operation,
};
use hstreamdb_proto::api::{
    LookupKeyRequest, LookupResourceRequest, LookupShardReaderRequest, LookupShardRequest,
    LookupSubscriptionRequest, ResourceType, ServerNode,
};

named_enum! {
    /// A kind of resource that is owned by a node.
    #[non_exhaustive]
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum ResourceKind {
        /// A stream by name.
        Stream = "stream",
        /// A subscription by id.
        Subscription = "subscription",
        /// A shard by id in decimal.
        Shard = "shard",
        /// A shard reader by id.
        ShardReader = "shard_reader",
        /// A connector by name.
        Connector = "connector",
        /// A query by id.
        Query = "query",
        /// A view by name.
        View = "view",
    }
}

impl ResourceKind {
    /// All kinds.
    pub const ALL: &'static [ResourceKind] = Self::VARIANTS;

    /// Returns the kind with this [`name`](Self::name).
    pub fn from_name(name: &str) -> Option<ResourceKind> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    fn to_wire(self) -> ResourceType {
        match self {
            ResourceKind::Stream => ResourceType::ResStream,
            ResourceKind::Subscription => ResourceType::ResSubscription,
            ResourceKind::Shard => ResourceType::ResShard,
            ResourceKind::ShardReader => ResourceType::ResShardReader,
            ResourceKind::Connector => ResourceType::ResConnector,
            ResourceKind::Query => ResourceType::ResQuery,
            ResourceKind::View => ResourceType::ResView,
        }
    }
}

impl Client {
    /// Returns the node that owns a shard.
    ///
    /// # Errors
    /// `NotFound` if the resource does not exist, `Unavailable`, `Timeout`, `Closed`.
    pub async fn lookup_shard(&self, shard_id: u64) -> Result<Node> {
        let request = LookupShardRequest { shard_id };
        let response = unary!(
            self.cluster,
            lookup_shard(request),
            Operation::read("look up shard"),
            Some(&shard_id.to_string())
        )
        .await?;
        self.owner(response.server_node)
    }

    /// Returns the node that owns a subscription.
    ///
    /// # Errors
    /// As [`lookup_shard`](Client::lookup_shard).
    pub async fn lookup_subscription(&self, id: &str) -> Result<Node> {
        let request = LookupSubscriptionRequest { subscription_id: id.to_owned() };
        let response = unary!(
            self.cluster,
            lookup_subscription(request),
            Operation::read("look up subscription"),
            Some(id)
        )
        .await?;
        self.owner(response.server_node)
    }

    /// Returns the node that owns a polled reader.
    ///
    /// Upstream servers store the assignment permanently, even if the reader does not exist. The same applies to
    /// subscriptions and to [`lookup_resource`](Client::lookup_resource).
    ///
    /// # Errors
    /// As [`lookup_shard`](Client::lookup_shard).
    pub async fn lookup_shard_reader(&self, id: &str) -> Result<Node> {
        let request = LookupShardReaderRequest { reader_id: id.to_owned() };
        let operation = Operation::read("look up shard reader");
        let response = unary!(self.cluster, lookup_shard_reader(request), operation, Some(id)).await?;
        self.owner(response.server_node)
    }

    /// Returns the node that a key is assigned to.
    ///
    /// # Errors
    /// As [`lookup_shard`](Client::lookup_shard).
    pub async fn lookup_key(&self, key: &str) -> Result<Node> {
        let request = LookupKeyRequest { partition_key: key.to_owned() };
        let response =
            unary!(self.cluster, lookup_key(request), Operation::read("look up key"), Some(key)).await?;
        self.owner(Some(response))
    }

    /// Returns the node that owns a resource.
    ///
    /// # Errors
    /// As [`lookup_shard`](Client::lookup_shard).
    pub async fn lookup_resource(&self, kind: ResourceKind, id: &str) -> Result<Node> {
        let request = LookupResourceRequest { res_type: kind.to_wire() as i32, res_id: id.to_owned() };
        let response =
            unary!(self.cluster, lookup_resource(request), Operation::read("look up resource"), Some(id))
                .await?;
        self.owner(Some(response))
    }

    fn owner(&self, node: Option<ServerNode>) -> Result<Node> {
        let address = self.cluster.address_of(node.as_ref())?;
        let node = node.ok_or_else(|| Error::new(ErrorKind::Internal, "look up owner"))?;
        let version = node.version.unwrap_or_default();
        Ok(Node {
            id: node.id,
            address,
            // Lookups return only running nodes.
            state: NodeState::Running,
            version: version.version,
            commit: version.commit,
        })
    }
}
