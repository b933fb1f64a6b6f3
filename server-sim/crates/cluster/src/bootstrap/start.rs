//! The inputs of a node's bootstrap.

use super::decision::Role;
use crate::{Members, NodeId, Seed};
use hstream_store::MetaStore;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Parameters of a node's bootstrap.
#[derive(Debug)]
pub struct BootstrapStart {
    /// This node's id.
    pub me: NodeId,
    /// The cluster name.
    pub cluster_name: String,
    /// This node's address, which determines whether it is a seed.
    pub place: NodeAddress,
    /// The seeds.
    pub seeds: Vec<Seed>,
    /// Whether the seeds initialise the cluster as soon as all of them are up.
    pub auto_init: bool,
    /// Delay before serving; see [`extra_delay`](super::extra_delay).
    pub delay: Duration,
    /// Time until an unrenewed lease expires, including the allowance for clock drift.
    pub lapse: Duration,
    /// The cluster's metadata store.
    pub meta: Arc<dyn MetaStore>,
    /// The member list.
    pub members: watch::Receiver<Members>,
}

/// The addresses of a node's internal port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddress {
    /// The address at which other nodes reach it.
    pub internal: SocketAddr,
    /// The address that it binds to.
    pub bind: IpAddr,
}

impl NodeAddress {
    /// Returns the node's role and whether the role is certain. A seed name that does not resolve yet, or that still
    /// resolves to the node's address before a restart, may be the node's own.
    pub(super) async fn role(self, seeds: &[Seed]) -> (Role, bool) {
        let mut here = 0;
        let mut is_certain = true;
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

    /// Whether `address`, as resolved on this machine, refers to this node.
    pub(super) fn is_at(self, address: SocketAddr) -> bool {
        let ip = address.ip();
        address.port() == self.internal.port()
            && (ip == self.internal.ip()
                || ip == self.bind
                || (ip.is_loopback() && self.bind.is_unspecified()))
    }
}
