//! The inputs of a node's bootstrap.

use super::decision::Role;
use crate::{Members, NodeId, Seed};
use hstream_store::MetaStore;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// What a node that begins needs to know.
#[derive(Debug)]
pub struct BootstrapStart {
    /// Number of this node.
    pub me: NodeId,
    /// Name of its cluster.
    pub cluster_name: String,
    /// Where it is, which says what it is among the seeds.
    pub place: NodeAddress,
    /// The seeds.
    pub seeds: Vec<Seed>,
    /// Whether the seeds found the cluster as soon as all of them are up.
    pub auto_init: bool,
    /// Pause before it serves; see [`extra_delay`](super::extra_delay).
    pub delay: Duration,
    /// How long a lease that nobody renews lasts, drift included.
    pub lapse: Duration,
    /// The metadata of the cluster.
    pub meta: Arc<dyn MetaStore>,
    /// Who is there.
    pub members: watch::Receiver<Members>,
}

/// Where a node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddress {
    /// Where others reach it.
    pub internal: SocketAddr,
    /// Where it listens.
    pub bind: IpAddr,
}

impl NodeAddress {
    /// What the node is among the seeds, and whether that is certain: a name that leads nowhere yet, or to where the node was
    /// before it was started again, may be its own.
    pub(super) async fn role(self, seeds: &[Seed]) -> (Role, bool) {
        let (mut here, mut is_certain) = (0, true);
        for seed in seeds {
            match seed.resolve().await {
                Ok(addresses) if addresses.iter().any(|address| self.is_at(*address)) => here += 1,
                Ok(_) => {}
                Err(_) => is_certain = false,
            }
        }
        let role = match here {
            all if all == seeds.len() => Role::Alone,
            0 => Role::Joiner,
            _ => Role::Seed,
        };
        (role, is_certain && role != Role::Joiner)
    }

    /// Whether this address, as this machine sees it, is the node's.
    pub(super) fn is_at(self, address: SocketAddr) -> bool {
        let ip = address.ip();
        address.port() == self.internal.port()
            && (ip == self.internal.ip()
                || ip == self.bind
                || (ip.is_loopback() && self.bind.is_unspecified()))
    }
}
