//! Early takeover from a dead node, before its lease expires.
//!
//! Leases over a replicated store are long, so that healthy nodes keep their resources during a leader election. That
//! is too long to wait for a dead node. An *isolated* node, which reaches neither the store nor a peer, therefore ends
//! its session much earlier and declares this in its lease. Other nodes take over once it has neither responded nor
//! renewed its lease for long enough while the store was working. See docs/decisions/0019.

use super::timing::{MAX_RENEWAL_INTERVAL, with_drift};
use crate::{MemberState, Members, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long an isolated node keeps its session after its last renewal.
pub(super) const ISOLATION_TIMEOUT: Duration = Duration::from_secs(3);
/// A node that has seen its own renewals for this long, with no longer gap, can assume that it also sees those of
/// others.
const STEADY_PERIOD: Duration = MAX_RENEWAL_INTERVAL.saturating_mul(2);

/// How long a node keeps its session after its last contact with a peer. This is shorter, because peers need time to
/// notice that a node is unresponsive.
pub(super) fn peer_timeout(isolated: Duration) -> Duration {
    isolated * 2 / 3
}

/// Observations from which this node concludes that another node is isolated.
#[derive(Debug, Default)]
pub(super) struct IsolationEvidence {
    /// When each suspect or dead node stopped responding.
    missed: BTreeMap<NodeId, Instant>,
    /// The first and last times in the current unbroken series of this node's observed renewals.
    steady: Option<(Instant, Instant)>,
}

impl IsolationEvidence {
    /// Records which nodes are unresponsive. Returns true if the set changed.
    pub(super) fn note_members(&mut self, members: &Members, now: Instant) -> bool {
        let missed = members.nodes.values().filter(|member| member.state != MemberState::Alive);
        let missed: BTreeMap<_, _> =
            missed.map(|member| (member.id, self.missed.get(&member.id).copied().unwrap_or(now))).collect();
        let news = missed != self.missed;
        self.missed = missed;
        news
    }

    /// Records that a renewal of this node's own lease was observed in the store.
    pub(super) fn note_renewal(&mut self, now: Instant) {
        self.steady = match self.steady {
            Some((since, last)) if last + STEADY_PERIOD >= now => Some((since, now)),
            _ => Some((now, now)),
        };
    }

    /// Returns the time by which `node` will certainly have ended its session, if nothing changes. `isolated` is its
    /// isolation timeout, and `renewed` is when its last renewal was observed.
    pub(super) fn over_at(
        &self,
        node: NodeId,
        isolated: Duration,
        renewed: Instant,
        now: Instant,
    ) -> Option<Instant> {
        let missed = *self.missed.get(&node)?;
        let (since, _) = self.steady.filter(|(_, last)| *last + STEADY_PERIOD >= now)?;
        let ends = [
            renewed + with_drift(isolated),
            missed + with_drift(peer_timeout(isolated)),
            since + STEADY_PERIOD,
        ];
        ends.into_iter().max()
    }
}
