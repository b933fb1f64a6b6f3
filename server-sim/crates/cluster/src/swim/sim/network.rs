//! The simulated network: latency, loss and partitions.

use rand_0_10::RngExt as _;
use rand_0_10::rngs::SmallRng;
use std::collections::BTreeMap;
use std::time::Duration;

/// A network without loss, 0.2 ms from node to node.
#[derive(Debug, Clone)]
pub struct Network {
    pub latency: Duration,
    /// Probability that a packet is lost, one way.
    pub loss: f64,
    /// Loss per directed link, overriding `loss`.
    pub loss_of: BTreeMap<(usize, usize), f64>,
    /// Mean extra delay of a node's incoming packets, with 50 % jitter.
    pub slow: BTreeMap<usize, Duration>,
    /// The partition side of each node. Unlisted nodes are on side 0.
    pub side: BTreeMap<usize, u32>,
}

impl Default for Network {
    fn default() -> Self {
        Network {
            latency: Duration::from_micros(200),
            loss: 0.0,
            loss_of: BTreeMap::new(),
            slow: BTreeMap::new(),
            side: BTreeMap::new(),
        }
    }
}

impl Network {
    pub fn connects(&self, from: usize, to: usize) -> bool {
        let side = |node| self.side.get(&node).copied().unwrap_or_default();
        side(from) == side(to)
    }

    /// How long a packet takes, if it arrives.
    pub fn carry(&self, from: usize, to: usize, rng: &mut SmallRng) -> Option<Duration> {
        let loss = self.loss_of.get(&(from, to)).copied().unwrap_or(self.loss);
        // Always draw both numbers, so that a lost packet does not shift the random sequence.
        let (luck, patience): (f64, f64) = (rng.random(), rng.random());
        if !self.connects(from, to) || luck < loss {
            return None;
        }
        let slow = self.slow.get(&to).copied().unwrap_or_default();
        Some(self.latency + slow.mul_f64(0.5 + patience))
    }
}
