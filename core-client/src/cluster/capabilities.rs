//! The capabilities that nodes announce, and their cache.

use super::{Cluster, NodeAddress, Target};
use crate::error::Result;
use hstreamdb_proto::edition::Edition;
use hstreamdb_proto::metadata::{
    CAPABILITIES, CAPABILITY_ACK_CONFIRMATION, CAPABILITY_ANNOTATED_APPENDS, CAPABILITY_APPEND_BATCHES,
    CAPABILITY_BATCH_CREDIT, CAPABILITY_EXECUTE, CAPABILITY_HOLDS, CAPABILITY_PRODUCER_SEQUENCE,
    CAPABILITY_PUSH_QUERY, CAPABILITY_READ_SHARDS, CAPABILITY_SELECT, CAPABILITY_SESSION_LEASES,
    CAPABILITY_SUBSCRIPTION_POLICY, CAPABILITY_WORK_QUEUES,
};
use tonic::metadata::MetadataMap;

/// The extensions to the upstream protocol that a server supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Capabilities {
    /// Orders and deduplicates appends by producer, epoch and sequence number.
    pub producer_sequence: bool,
    /// Tells consumers, on request, which acknowledgements are durable.
    pub ack_confirmation: bool,
    /// Accepts a redelivery policy for a subscription.
    pub subscription_policy: bool,
    /// Honours a consumer's batch credit.
    pub batch_credit: bool,
    /// Accepts batches for several shards in one call.
    pub append_batches: bool,
    /// Reads several shards in one call.
    pub read_shards: bool,
    /// Supports the `PushQuery` call.
    pub push_query: bool,
    /// Supports the `Select` call.
    pub select: bool,
    /// Supports the `Execute` call.
    pub execute: bool,
    /// Accepts back-off and strict order for a subscription, and reports policies.
    pub work_queues: bool,
    /// Grants leases to consumers, and accepts shared subscriptions.
    pub session_leases: bool,
    /// Accepts `hold_records` for a subscription.
    pub holds: bool,
    /// Accepts idempotency keys, their window, and delivery times.
    pub annotated_appends: bool,
    /// The newest edition that a request can name.
    pub edition: Option<Edition>,
}

impl Capabilities {
    /// Parses response metadata. Returns `None` if the server announces no capabilities.
    pub(crate) fn from_metadata(metadata: &MetadataMap) -> Option<Self> {
        let text = metadata.get(CAPABILITIES)?.to_str().ok()?;
        let has = |name| text.split(',').any(|part| part.trim() == name);
        Some(Capabilities {
            producer_sequence: has(CAPABILITY_PRODUCER_SEQUENCE),
            ack_confirmation: has(CAPABILITY_ACK_CONFIRMATION),
            subscription_policy: has(CAPABILITY_SUBSCRIPTION_POLICY),
            batch_credit: has(CAPABILITY_BATCH_CREDIT),
            append_batches: has(CAPABILITY_APPEND_BATCHES),
            read_shards: has(CAPABILITY_READ_SHARDS),
            push_query: has(CAPABILITY_PUSH_QUERY),
            select: has(CAPABILITY_SELECT),
            execute: has(CAPABILITY_EXECUTE),
            work_queues: has(CAPABILITY_WORK_QUEUES),
            session_leases: has(CAPABILITY_SESSION_LEASES),
            holds: has(CAPABILITY_HOLDS),
            annotated_appends: has(CAPABILITY_ANNOTATED_APPENDS),
            edition: Edition::ALL.into_iter().rfind(|edition| has(edition.capability())),
        })
    }

    /// Whether the server applies this edition.
    pub(crate) fn has_edition(&self, edition: Edition) -> bool {
        self.edition.is_some_and(|newest| newest >= edition)
    }
}

impl Cluster {
    /// Returns the node's capabilities, fetching them if they are not cached.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub(crate) async fn capabilities(&self, address: &NodeAddress) -> Result<Capabilities> {
        if let Some(known) = self.0.capabilities.lock().get(address) {
            return Ok(*known);
        }
        self.describe(Target::Node(address.clone())).await?;
        Ok(self.0.capabilities.lock().get(address).copied().unwrap_or_default())
    }

    /// Returns the node's cached capabilities, or else those of any other node.
    pub(crate) fn likely_capabilities(&self, address: &NodeAddress) -> Option<Capabilities> {
        let known = self.0.capabilities.lock();
        known.get(address).or_else(|| known.values().next()).copied()
    }

    /// Whether any node has a capability. If none is known to, asks a node again, in case it was upgraded.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub(crate) async fn any_node_has(
        &self,
        capability: impl Fn(&Capabilities) -> bool + Copy,
    ) -> Result<bool> {
        if !self.has_seen(capability) {
            self.describe(Target::Any).await?;
        }
        Ok(self.has_seen(capability))
    }

    /// Like [`any_node_has`](Self::any_node_has), without asking a node.
    pub(crate) fn has_seen(&self, capability: impl Fn(&Capabilities) -> bool) -> bool {
        self.0.capabilities.lock().values().any(capability)
    }

    /// Caches the capabilities in a response's metadata, and marks the node as alive.
    pub(crate) fn note_capabilities(&self, address: &NodeAddress, metadata: &MetadataMap) {
        self.trust(address);
        if let Some(seen) = Capabilities::from_metadata(metadata) {
            self.0.capabilities.lock().insert(address.clone(), seen);
        }
    }
}
