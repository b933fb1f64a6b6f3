//! Chooses node faults and injects them.

use anyhow::Result;
use clap::ValueEnum;
use hstream_server::local_cluster::TestCluster;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use std::{
    fmt,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Duration of an outage in milliseconds: long enough for the cluster to reassign the node's resources and for clients
/// to notice.
const AWAY: std::ops::Range<u64> = 7_000..9_000;
/// Duration of a pause in milliseconds. Only some pauses are long enough to cause a takeover.
const PAUSED: std::ops::Range<u64> = 500..8_000;
/// Delay between two faults, in milliseconds.
const REST: std::ops::Range<u64> = 500..2_000;

/// A fault of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, ValueEnum)]
pub enum Fault {
    /// The node crashes without closing its connections, and restarts later.
    Kill,
    /// The node freezes, and resumes later.
    Pause,
    /// The node cannot reach the other nodes. Clients and the store still reach it.
    Partition,
    /// The node cannot reach the store.
    CutOff,
    /// The node shuts down gracefully and restarts.
    Stop,
}

impl Fault {
    /// All faults.
    pub const ALL: [Fault; 5] = [Fault::Kill, Fault::Pause, Fault::Partition, Fault::CutOff, Fault::Stop];

    /// Returns the fault's name for reports.
    pub fn name(self) -> &'static str {
        match self {
            Fault::Kill => "killed",
            Fault::Pause => "paused",
            Fault::Partition => "partitioned",
            Fault::CutOff => "cut off from the store",
            Fault::Stop => "stopped",
        }
    }
}

/// One injected fault: its node, its timing, and the subscriptions that the node owned.
#[derive(Debug)]
pub struct Round {
    /// The kind of fault.
    pub fault: Fault,
    /// Number of the node.
    pub node: u32,
    /// Languages whose subscriptions the node owned.
    pub owned: Vec<String>,
    /// Start of the fault.
    pub at: Instant,
    /// Duration of the fault.
    pub lasting: Duration,
    /// Time until the cluster had recovered.
    pub over_after: Duration,
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} was {} for {:.1?}", self.node, self.fault.name(), self.lasting)?;
        write!(
            f,
            "; it owned {}",
            if self.owned.is_empty() { "nothing".into() } else { self.owned.join(", ") }
        )?;
        write!(f, "; all was well after {:.1?}", self.over_after)
    }
}

impl Round {
    /// Injects the fault and waits until the cluster has recovered.
    pub(super) async fn happen(mut self, cluster: &TestCluster, ready_within: Duration) -> Result<Round> {
        let node = self.node;
        self.at = Instant::now();
        match self.fault {
            Fault::Kill => cluster.kill(node).await?,
            Fault::Pause => cluster.pause(node).await?,
            Fault::Partition => cluster.partition(node).await?,
            Fault::CutOff => cluster.cut_off_store(node).await?,
            Fault::Stop => cluster.stop(node).await?,
        }
        sleep(self.lasting).await;
        match self.fault {
            Fault::Kill | Fault::Stop => cluster.restart(node).await?,
            Fault::Pause => cluster.resume(node).await?,
            Fault::Partition => cluster.heal().await?,
            Fault::CutOff => cluster.heal_store(node).await?,
        }
        cluster.await_ready(ready_within).await?;
        self.over_after = self.at.elapsed();
        Ok(self)
    }
}

/// A seeded generator of faults.
pub(super) struct Plan {
    random: StdRng,
    faults: Vec<Fault>,
}

impl Plan {
    pub(super) fn new(seed: u64, faults: Vec<Fault>) -> Plan {
        Plan { random: StdRng::seed_from_u64(seed), faults }
    }

    /// Chooses the next fault. It prefers nodes that own subscriptions, so that many of them have to move.
    pub(super) fn round(&mut self, nodes: &[u32], owners: Vec<(String, u32)>) -> Round {
        let fault = self.faults.choose(&mut self.random).copied().unwrap_or(Fault::Kill);
        let owner = owners.choose(&mut self.random).map(|(_, node)| *node);
        let any = nodes.choose(&mut self.random).copied().unwrap_or(1);
        let node = if self.random.random_bool(0.7) { owner.unwrap_or(any) } else { any };
        let lasting = match fault {
            Fault::Pause => PAUSED,
            _ => AWAY,
        };
        Round {
            fault,
            node,
            owned: owners.into_iter().filter(|(_, owner)| *owner == node).map(|(name, _)| name).collect(),
            at: Instant::now(),
            lasting: Duration::from_millis(self.random.random_range(lasting)),
            over_after: Duration::ZERO,
        }
    }

    pub(super) fn rest(&mut self) -> Duration {
        Duration::from_millis(self.random.random_range(REST))
    }
}
