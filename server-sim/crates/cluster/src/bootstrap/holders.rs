//! What a starting node knows of the lease holders that are missing from its member list.

use crate::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct UnknownHolders {
    /// The version of each lease, which a renewal changes. `None` unless the last read has succeeded.
    versions: Option<BTreeMap<NodeId, u64>>,
    /// When a lease was last seen to be new or renewed.
    renewed: Instant,
}

impl UnknownHolders {
    pub(super) fn new() -> Self {
        UnknownHolders { versions: None, renewed: Instant::now() }
    }

    /// Takes the result of a read, or `None` if the store has failed.
    pub(super) fn note(&mut self, versions: Option<BTreeMap<NodeId, u64>>) {
        let earlier = self.versions.take().unwrap_or_default();
        if versions.iter().flatten().any(|(holder, version)| earlier.get(holder) != Some(version)) {
            self.renewed = Instant::now();
        }
        self.versions = versions;
    }

    /// Whether there are any. Also true if the store has failed, because waiting is safer.
    pub(super) fn exist(&self) -> bool {
        self.versions.as_ref().is_none_or(|versions| !versions.is_empty())
    }

    /// Whether one of them may have renewed its lease within this time.
    pub(super) fn are_active(&self, within: Duration) -> bool {
        self.versions.is_none() || (self.exist() && self.renewed.elapsed() < within)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAPSE: Duration = Duration::from_secs(10);

    #[tokio::test(start_paused = true)]
    async fn holders_are_active_until_their_leases_have_been_seen_unchanged_for_long_enough() {
        let mut holders = UnknownHolders::new();
        // The second step is a renewal. Nobody could renew during the failure of the store.
        let reads = [
            (Some(1), true),
            (Some(2), true),
            (Some(2), false),
            (None, true),
            (Some(2), true),
            (Some(2), false),
        ];
        for (step, (version, expected)) in reads.into_iter().enumerate() {
            tokio::time::advance(LAPSE).await;
            holders.note(version.map(|version| BTreeMap::from([(NodeId(2), version)])));
            assert_eq!(holders.are_active(LAPSE), expected, "step {step}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_that_has_joined_or_left_is_not_active() {
        let mut holders = UnknownHolders::new();
        holders.note(Some(BTreeMap::from([(NodeId(2), 1)])));
        holders.note(Some(BTreeMap::new()));
        assert!(!holders.exist());
        assert!(!holders.are_active(LAPSE));
    }
}
