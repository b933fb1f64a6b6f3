//! Cluster settings from flags and the configuration file.

use super::file::{Gossip, Server};
use super::secret::Secret;
use crate::cluster::gossip::GossipKey;
use crate::cluster::swim::GossipSettings;
use crate::cluster::{ClusterConfig, Seed};
use clap::builder::BoolishValueParser;
use std::path::PathBuf;
use std::time::Duration;

/// Allowed lease durations in milliseconds. Shorter leases expire on every disk stall; longer ones delay
/// failover.
const LEASE_MS: std::ops::RangeInclusive<u64> = 500..=600_000;
/// Default lease with a replicated store. When a store server dies, leases cannot be renewed until a new
/// leader is elected, which takes 4 to 10 seconds. A healthy node should keep its resources through that.
const REPLICATED_STORE_LEASE: Duration = Duration::from_secs(10);
/// Maximum length of a cluster name or copy name in bytes.
const MAX_NAME_BYTES: usize = 255;

/// Cluster flags.
#[derive(Debug, Default, clap::Args)]
pub(super) struct ClusterFlags {
    /// Nodes to contact to join the cluster; include this node if it bootstraps the cluster with them
    /// [default: none, a standalone node]
    #[arg(long, value_name = "HOST[:INTERNAL-PORT],...", env = "HSTREAM_SEED_NODES")]
    seed_nodes: Option<String>,
    /// Host name or address advertised to other nodes
    /// [default: the address of the internal port, or the advertised address]
    #[arg(long, value_name = "HOST", env = "HSTREAM_GOSSIP_ADDRESS")]
    gossip_address: Option<String>,
    /// Cluster name; nodes with a different name are rejected [default: hstream]
    #[arg(long, value_name = "NAME", env = "HSTREAM_CLUSTER_NAME")]
    cluster_name: Option<String>,
    /// Bootstrap the cluster as soon as all seed nodes are up, without `hstream init`
    #[arg(long, value_name = "true|false", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    auto_init: Option<bool>,
    /// Key that authenticates gossip: 16 to 1024 bytes in hexadecimal or base64, the same on every node.
    /// Prefer the environment or a file to the command line [default: gossip is not authenticated]
    #[arg(long, value_name = "KEY", env = "HSTREAM_GOSSIP_KEY", hide_env_values = true)]
    gossip_key: Option<Secret>,
    /// File that contains the gossip key
    #[arg(long, value_name = "FILE", env = "HSTREAM_GOSSIP_KEY_PATH")]
    gossip_key_path: Option<PathBuf>,
    /// Time for which a node may serve its resources without renewing its lease
    /// [default: 3000, with --store 10000]
    #[arg(long, value_name = "MILLISECONDS")]
    lease_ms: Option<u64>,
}

/// Merges flags and file. `internal_port` is this node's port, and `shared` is true with `--store`.
///
/// # Errors
/// A one-sentence message that names the invalid setting and the reason.
pub(super) fn cluster(
    flags: ClusterFlags,
    file: &mut Server,
    internal_port: u16,
    shared: bool,
) -> Result<ClusterConfig, String> {
    let mut cluster = ClusterConfig::default();
    let seed_nodes = flags.seed_nodes.or(file.seed_nodes.take()).unwrap_or_default();
    let seed_nodes: Vec<String> =
        seed_nodes.split(',').map(str::trim).filter(|seed| !seed.is_empty()).map(str::to_owned).collect();
    for seed in &seed_nodes {
        Seed::parse(seed, internal_port).map_err(|error| format!("--seed-nodes: {error}"))?;
    }
    let cluster_name =
        flags.cluster_name.or(file.cluster_name.take()).unwrap_or_else(|| cluster.cluster_name.clone());
    check_name("--cluster-name", &cluster_name)?;
    let gossip_address = flags.gossip_address.or(file.gossip_address.take());
    if let Some(address) = &gossip_address {
        // An address without a port takes whichever default port is passed in.
        let host_alone =
            [1, 2].iter().all(|&port| Seed::parse(address, port).is_ok_and(|seed| seed.port() == port));
        if !host_alone {
            return Err(format!(
                "--gossip-address: {address:?} is not a host name or address; set the port with --internal-port"
            ));
        }
    }
    let lease_ms = flags.lease_ms.or(file.lease_ms);
    if let Some(ms) = lease_ms.filter(|ms| !LEASE_MS.contains(ms)) {
        let least = LEASE_MS.start();
        let max = LEASE_MS.end();
        return Err(format!("--lease-ms: {ms} is not between {least} and {max} milliseconds"));
    }
    let gossip = settings(file.gossip.take().unwrap_or_default());
    gossip.check().map_err(|error| format!("hserver.gossip, in microseconds: {error}"))?;
    let key = flags.gossip_key.or(file.gossip_key.take());
    let path = flags.gossip_key_path.or(file.gossip_key_path.take());
    let gossip_key = match (key, path) {
        (None, None) => None,
        (Some(key), None) => Some(key.reveal().parse().map_err(|error| format!("--gossip-key: {error}"))?),
        (None, Some(path)) => {
            Some(GossipKey::from_file(&path).map_err(|error| format!("--gossip-key-path: {error}"))?)
        }
        (Some(_), Some(_)) => return Err("--gossip-key and --gossip-key-path: give one of them".to_owned()),
    };
    cluster.seed_nodes = seed_nodes;
    cluster.gossip_address = gossip_address;
    cluster.cluster_name = cluster_name;
    cluster.auto_init = flags.auto_init.or(file.auto_init).unwrap_or(cluster.auto_init);
    let usual = if shared { REPLICATED_STORE_LEASE } else { cluster.lease };
    cluster.lease = lease_ms.map_or(usual, Duration::from_millis);
    cluster.gossip = gossip;
    cluster.gossip_key = gossip_key;
    Ok(cluster)
}

/// Validates the cluster name or copy name given with `flag`.
///
/// # Errors
/// A one-sentence message with the flag and the rules for names.
pub(super) fn check_name(flag: &str, name: &str) -> Result<(), String> {
    let fits = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || name.len() > MAX_NAME_BYTES || !name.chars().all(fits) {
        return Err(format!(
            "{flag}: {name:?} is not valid; a name is 1 to {MAX_NAME_BYTES} bytes of letters, digits, dashes, underscores and dots"
        ));
    }
    Ok(())
}

fn settings(file: Gossip) -> GossipSettings {
    let default = GossipSettings::default();
    // Microseconds, as on upstream servers.
    let micros = |given: Option<u64>, default| given.map_or(default, Duration::from_micros);
    GossipSettings {
        probe_interval: micros(file.probe_interval, default.probe_interval),
        roundtrip_timeout: micros(file.roundtrip_timeout, default.roundtrip_timeout),
        gossip_interval: micros(file.gossip_interval, default.gossip_interval),
        push_pull_interval: micros(file.push_pull_interval, default.push_pull_interval),
        gossip_fanout: file.gossip_fanout.unwrap_or(default.gossip_fanout),
        retransmit_mult: file.retransmit_mult.unwrap_or(default.retransmit_mult),
        indirect_probes: file.indirect_probes.unwrap_or(default.indirect_probes),
        suspicion_mult: file.suspicion_mult.unwrap_or(default.suspicion_mult),
        max_local_health: file.max_local_health.unwrap_or(default.max_local_health),
    }
}
