//! Gossip counters.

use super::refusal::Refusal;
use crate::swim::SwimStats;

/// A node's gossip counters since its start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GossipStats {
    /// Counters of probes, suspicions and packets.
    pub swim: SwimStats,
    /// Rejected packets and handshakes by reason. Zero counts are omitted.
    pub refused: Vec<(Refusal, u64)>,
    /// Push/pulls started, for joining and for periodic synchronisation.
    pub visits: u64,
    /// Push/pulls that failed.
    pub failed_visits: u64,
}

impl GossipStats {
    /// Returns the number of rejections for this reason.
    pub fn refused(&self, reason: Refusal) -> u64 {
        self.refused.iter().find(|(its, _)| *its == reason).map_or(0, |(_, count)| *count)
    }
}
