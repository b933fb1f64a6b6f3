//! Reasons for rejecting a gossip packet, and their counters.

use crate::NodeId;
use hstream_store::LogThrottle;
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

/// The reason why a gossip packet was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Refusal {
    /// It is not a gossip packet.
    Alien,
    /// It exceeds the maximum packet size.
    TooLarge,
    /// Its format version is unknown.
    Version,
    /// The sender has a different cluster name.
    OtherCluster,
    /// The sender uses a different store.
    OtherStore,
    /// This node has a key and the sender has none.
    NoKey,
    /// The sender has a key and this node has none.
    UnexpectedKey,
    /// It was altered, or signed with a different key.
    WrongKey,
    /// It is meant for another node, or for an earlier run of this one.
    NotForUs,
    /// The sender has this node's id.
    SameId,
    /// The sender has the id of another live node.
    TakenId,
    /// It is a replay, or is older than the replay window.
    Replayed,
    /// A later run of the sender is already known.
    OldRun,
    /// The table of senders is full.
    Crowded,
    /// The envelope is valid, but the payload is malformed.
    Malformed,
}

impl Refusal {
    /// All reasons, in declaration order.
    pub const ALL: [Refusal; 15] = [
        Refusal::Alien,
        Refusal::TooLarge,
        Refusal::Version,
        Refusal::OtherCluster,
        Refusal::OtherStore,
        Refusal::NoKey,
        Refusal::UnexpectedKey,
        Refusal::WrongKey,
        Refusal::NotForUs,
        Refusal::SameId,
        Refusal::TakenId,
        Refusal::Replayed,
        Refusal::OldRun,
        Refusal::Crowded,
        Refusal::Malformed,
    ];

    /// Returns the name used in statistics.
    pub fn name(self) -> &'static str {
        match self {
            Refusal::Alien => "alien",
            Refusal::TooLarge => "too_large",
            Refusal::Version => "version",
            Refusal::OtherCluster => "other_cluster",
            Refusal::OtherStore => "other_store",
            Refusal::NoKey => "no_key",
            Refusal::UnexpectedKey => "unexpected_key",
            Refusal::WrongKey => "wrong_key",
            Refusal::NotForUs => "not_for_us",
            Refusal::SameId => "same_id",
            Refusal::TakenId => "taken_id",
            Refusal::Replayed => "replayed",
            Refusal::OldRun => "old_run",
            Refusal::Crowded => "crowded",
            Refusal::Malformed => "malformed",
        }
    }

    /// Whether this also happens in healthy clusters, after a restart or when the network duplicates packets.
    fn is_ordinary(self) -> bool {
        matches!(self, Refusal::NotForUs | Refusal::Replayed | Refusal::OldRun)
    }
}

/// Describes the problem and its fix. "It" refers to the packet.
impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Refusal::Alien => "it is not a gossip packet; another program sends to this port",
            Refusal::TooLarge => "it is larger than any gossip packet; another program sends to this port",
            Refusal::Version => {
                "it has the format of another release; the nodes of a cluster must run compatible releases"
            }
            Refusal::OtherCluster => {
                "it is from a node of another cluster; give both nodes the same cluster name, or different seeds"
            }
            Refusal::OtherStore => {
                "it is from a node that uses another store; every node of a cluster must use the same store"
            }
            Refusal::NoKey => "it is not signed, and this node has a gossip key; give every node the same key",
            Refusal::UnexpectedKey => {
                "it is from a node with a gossip key, and this node has none; give every node the same key"
            }
            Refusal::WrongKey => {
                "it was altered, or its sender has a different gossip key; give every node the same key"
            }
            Refusal::NotForUs => "it is meant for another node or for an earlier run of this one",
            Refusal::SameId => "its sender has the same id as this node; give every node a --server-id of its own",
            Refusal::TakenId => {
                "its sender has the id of another live node; give every node a --server-id of its own"
            }
            Refusal::Replayed => "it is a replay, or is too old",
            Refusal::OldRun => "its sender has restarted since",
            Refusal::Crowded => "packets of too many nodes have arrived; a program may be forging them, set a gossip key",
            Refusal::Malformed => {
                "its message is malformed; the nodes of a cluster must run compatible releases"
            }
        })
    }
}

/// Counts rejected packets by reason and logs them at a limited rate.
#[derive(Debug, Default)]
pub struct Refusals {
    reasons: [Reason; Refusal::ALL.len()],
}

#[derive(Debug, Default)]
struct Reason {
    count: AtomicU64,
    notice: LogThrottle,
}

impl Refusals {
    /// Records a rejected packet. `sender` is the id that the packet claims.
    pub fn note(&self, refusal: Refusal, sender: Option<NodeId>, from: SocketAddr) {
        let Some(reason) = self.reasons.get(refusal as usize) else { return };
        reason.count.fetch_add(1, Ordering::Relaxed);
        if refusal.is_ordinary() {
            tracing::debug!("rejected a packet from {from}: {refusal}");
            return;
        }
        if let Some(times) = reason.notice.due() {
            let sender = sender.map(|id| format!(" (claims to be node {id})")).unwrap_or_default();
            tracing::warn!("rejected a packet from {from}{sender}: {refusal}{times}");
        }
    }

    /// Returns the non-zero counts.
    pub fn counts(&self) -> Vec<(Refusal, u64)> {
        let counts = self.reasons.iter().map(|reason| reason.count.load(Ordering::Relaxed));
        Refusal::ALL.into_iter().zip(counts).filter(|(_, count)| *count > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_counted_by_their_reason() {
        let refusals = Refusals::default();
        let from = "127.0.0.1:1".parse().unwrap();
        for (times, refusal) in Refusal::ALL.into_iter().enumerate() {
            assert_eq!(Refusal::ALL[refusal as usize], refusal, "declared in another order");
            (0..=times).for_each(|_| refusals.note(refusal, Some(NodeId(3)), from));
        }
        let expected: Vec<_> = Refusal::ALL.into_iter().zip(1..).collect();
        assert_eq!(refusals.counts(), expected);
    }
}
