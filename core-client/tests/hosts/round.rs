//! The conditions of one round.

use super::world::Layout;
use rand::{Rng as _, rngs::StdRng, seq::IndexedRandom as _};
use std::time::Duration;

/// The duration of a slow lookup.
pub const SLOW_LOOKUP: Duration = Duration::from_millis(1500);
/// The manual's 10 s, after the 5 s in which the simulated cluster notices a failure.
const RESUME_LIMIT: Duration = Duration::from_secs(15);
/// The number of lookups that may precede it.
const MAX_LOOKUPS: u32 = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Sound,
    /// Sound, but restarted at a new IP address. The old one drops all packets.
    Moved,
    /// Accepts connections, and sends nothing.
    Frozen,
    /// Refuses connections.
    Down,
    WithoutStore,
    /// A server of another cluster has the node's IP address.
    Stray,
}

impl Condition {
    pub fn is_sound(self) -> bool {
        matches!(self, Condition::Sound | Condition::Moved)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provider {
    Sound,
    /// Fails for a moment at each renewal.
    Unsteady,
    Failing,
}

#[derive(Debug, Clone, Copy)]
pub struct Round {
    pub nodes: [Condition; 3],
    pub is_resolver_slow: bool,
    pub provider: Provider,
}

impl Round {
    pub fn of(nodes: [Condition; 3]) -> Round {
        Round { nodes, is_resolver_slow: false, provider: Provider::Sound }
    }

    /// Returns rounds in which the client must keep its cluster. No outage lasts for two of them.
    pub fn series(random: &mut StdRng, layout: Layout, count: usize) -> Vec<Round> {
        let mut rounds: Vec<Round> = Vec::new();
        while rounds.len() < count {
            let round = Round::random(random);
            let follows_outage = rounds.last().is_some_and(|last| !last.allows_work());
            if !round.reaches_only_strays(layout) && (round.allows_work() || !follows_outage) {
                rounds.push(round);
            }
        }
        rounds
    }

    fn random(random: &mut StdRng) -> Round {
        use Condition::{Down, Frozen, Moved, Sound, Stray, WithoutStore};
        let conditions = [Sound, Sound, Moved, Frozen, Down, WithoutStore, Stray];
        let providers =
            [Provider::Sound, Provider::Sound, Provider::Unsteady, Provider::Unsteady, Provider::Failing];
        Round {
            nodes: [(); 3].map(|()| *conditions.choose(random).unwrap()),
            is_resolver_slow: random.random_bool(0.3),
            provider: *providers.choose(random).unwrap(),
        }
    }

    pub fn count(&self, condition: Condition) -> usize {
        self.nodes.iter().filter(|node| **node == condition).count()
    }

    pub fn sound_nodes(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_sound()).count()
    }

    fn reaches_only_strays(&self, layout: Layout) -> bool {
        let strays = self.count(Condition::Stray);
        if layout == Layout::Balancer {
            strays > 0 && self.sound_nodes() == 0
        } else {
            strays == self.nodes.len()
        }
    }

    pub fn allows_work(&self) -> bool {
        self.sound_nodes() > 0 && self.provider != Provider::Failing
    }

    pub fn resume_limit(&self, layout: Layout) -> Duration {
        let lookups = if self.is_resolver_slow { MAX_LOOKUPS * SLOW_LOOKUP } else { Duration::ZERO };
        // The manual states no limit while the balancer sends connections to the other cluster. Work must still resume.
        let factor = if self.hides_stray(layout) { 3 } else { 1 };
        factor * (RESUME_LIMIT + lookups)
    }

    /// Whether a client cannot choose between its cluster and the other one.
    pub fn hides_stray(&self, layout: Layout) -> bool {
        layout == Layout::Balancer && self.count(Condition::Stray) > 0
    }
}
