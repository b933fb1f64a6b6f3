//! Cluster configuration of a node.

use super::gossip::GossipKey;
use super::swim::GossipSettings;
use std::time::Duration;

/// Cluster configuration of a node. [`Default`] configures a standalone node.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// Seed addresses, as `host` or `host:internal-port`. Nodes that list the same seeds, including themselves, form a
    /// cluster. Default: empty; the node runs standalone and opens no internal port.
    pub seed_nodes: Vec<String>,
    /// Host name or address advertised to other nodes. Default: the bind address of the internal port, or the
    /// advertised address if the port is bound to all interfaces.
    pub gossip_address: Option<String>,
    /// Cluster name. Nodes with a different name are rejected. Default: `hstream`.
    pub cluster_name: String,
    /// Whether the seeds initialise the cluster as soon as all of them are up, without `hstream init`. Default: false.
    pub auto_init: bool,
    /// How long a node may serve its resources without renewing its lease. Default: 3 s.
    pub lease: Duration,
    /// Failure detection and gossip timing. The defaults suit three to eight nodes on one network.
    pub gossip: GossipSettings,
    /// Shared key that authenticates gossip. Default: `None`; any process that reaches the internal port can then
    /// change the membership.
    pub gossip_key: Option<GossipKey>,
    /// Seed for gossip's random numbers, for reproducible tests. Default: `None`, which uses system entropy.
    pub random_seed: Option<u64>,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        ClusterConfig {
            seed_nodes: Vec::new(),
            gossip_address: None,
            cluster_name: "hstream".to_owned(),
            auto_init: false,
            lease: Duration::from_secs(3),
            gossip: GossipSettings::default(),
            gossip_key: None,
            random_seed: None,
        }
    }
}
