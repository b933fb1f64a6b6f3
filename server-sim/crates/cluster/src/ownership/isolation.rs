//! Taking over from a dead node before its lease is over.
//!
//! Over a replicated store leases are long, so that healthy nodes keep what they serve while the store elects a leader. Nobody
//! would want to wait so long for a node that is dead. So a node that is *isolated*, which reaches neither the store nor another
//! node, ends its session much earlier, and says in its lease that it does. Others take over once they have seen for long enough
//! that it does not answer them and does not renew its lease, while the store worked: docs/decisions/0019.

use super::timing::{MAX_RENEWAL_INTERVAL, with_drift};
use crate::{MemberState, Members, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long an isolated node goes on after it renewed its lease.
pub(super) const ISOLATION_TIMEOUT: Duration = Duration::from_secs(3);
/// A node whose own renewals come back from the store for so long, and none later than that after the one before, sees those of
/// others, too.
const STEADY_PERIOD: Duration = MAX_RENEWAL_INTERVAL.saturating_mul(2);

/// How long it goes on after it heard of another node. Less, because others notice only after a while that a node does not answer.
pub(super) fn peer_timeout(isolated: Duration) -> Duration {
    isolated * 2 / 3
}

/// What this node has seen for how long.
#[derive(Debug, Default)]
pub(super) struct IsolationEvidence {
    /// Since when nodes have not answered, suspects as well as dead ones.
    missed: BTreeMap<NodeId, Instant>,
    /// Since when this node's own renewals have come back from the store, and when the last one did.
    steady: Option<(Instant, Instant)>,
}

impl IsolationEvidence {
    /// Notes who answers now; false if nothing has changed.
    pub(super) fn note_members(&mut self, members: &Members, now: Instant) -> bool {
        let missed = members.nodes.values().filter(|member| member.state != MemberState::Alive);
        let missed: BTreeMap<_, _> =
            missed.map(|member| (member.id, self.missed.get(&member.id).copied().unwrap_or(now))).collect();
        let news = missed != self.missed;
        self.missed = missed;
        news
    }

    /// Notes that a renewal of this node's own lease came back from the store.
    pub(super) fn note_renewal(&mut self, now: Instant) {
        self.steady = match self.steady {
            Some((since, last)) if last + STEADY_PERIOD >= now => Some((since, now)),
            _ => Some((now, now)),
        };
    }

    /// When a node that ends its session after it was isolated for so long has certainly done so, if it goes on like this. `renewed` is
    /// when its last renewal was seen.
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
