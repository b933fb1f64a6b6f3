//! Reports of the scrub, which looks for damage to stored data before a reader needs that data.

use crate::shard::ShardId;

/// The state of a store's scrub, and the damage that it knows of.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// The pass in progress.
    pub running: Option<ScrubProgress>,
    /// The last pass that reached its end.
    pub last: Option<FinishedScrub>,
    /// The damage that has been found and still exists.
    pub damage: Vec<Damage>,
}

/// A pass in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScrubProgress {
    /// When the pass began, in Unix milliseconds.
    pub started_ms: u64,
    /// The bytes checked so far.
    pub checked_bytes: u64,
    /// The bytes that the pass expects to check.
    pub total_bytes: u64,
}

/// A pass that reached its end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FinishedScrub {
    /// When the pass began, in Unix milliseconds.
    pub started_ms: u64,
    /// When the pass ended, in Unix milliseconds.
    pub finished_ms: u64,
    /// The bytes checked.
    pub checked_bytes: u64,
    /// One sentence for each part that could not be checked, such as the replicas of a peer that is down.
    pub unchecked: Vec<String>,
}

/// Damage to one part of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The kind of damage, which decides the remedy.
    pub kind: DamageKind,
    /// The peer that holds the damaged replica. `None` for the embedded store.
    pub peer: Option<String>,
    /// The affected shards, as far as they are known.
    pub shards: Vec<ShardId>,
    /// One sentence that says what is missing, and where.
    pub text: String,
}

/// The kinds of [`Damage`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DamageKind {
    /// Records of the embedded store are lost.
    Segment,
    /// The peer lacks messages, and the other peers have everything that it has. It is safe to replace its disk with an
    /// empty one.
    IncompleteReplica,
    /// The peer has messages that other peers lack, or that differ from theirs. It must not be erased.
    DivergedReplica,
}
