//! The value of a directory entry: a list of shards, stored as ranges.

use super::expiry::RetentionChange;
use bytes::Bytes;
use hstream_store::{Result, ShardId, ShardSpec, StoreError};
use serde::{Deserialize, Serialize};

/// Consecutive shards with the same settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardRange {
    first: ShardId,
    count: u64,
    retention_secs: u32,
    replicas: u32,
    /// Earlier releases ignore this, and read `retention_secs` only when they start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    change: Option<RetentionChange>,
}

/// A shard's settings and the last change of its retention.
pub type Listed = (ShardSpec, Option<RetentionChange>);

impl ShardRange {
    pub fn contains(&self, shard: ShardId) -> bool {
        shard.checked_sub(self.first).is_some_and(|at| at < self.count)
    }

    pub fn listed(self) -> impl Iterator<Item = Listed> {
        self.specs().map(move |spec| (spec, self.change))
    }

    pub fn specs(self) -> impl Iterator<Item = ShardSpec> {
        let ShardRange { first, count, retention_secs, replicas, .. } = self;
        (0..count).map(move |at| ShardSpec { shard: first.wrapping_add(at), retention_secs, replicas })
    }
}

pub fn runs(specs: impl IntoIterator<Item = ShardSpec>) -> Vec<ShardRange> {
    ranges(specs.into_iter().map(|spec| (spec, None)))
}

pub fn ranges(shards: impl IntoIterator<Item = Listed>) -> Vec<ShardRange> {
    let mut runs: Vec<ShardRange> = Vec::new();
    for (ShardSpec { shard, retention_secs, replicas }, change) in shards {
        match runs.last_mut() {
            Some(run)
                if run.first.checked_add(run.count) == Some(shard)
                    && (run.retention_secs, run.replicas, run.change)
                        == (retention_secs, replicas, change) =>
            {
                run.count += 1;
            }
            _ => runs.push(ShardRange { first: shard, count: 1, retention_secs, replicas, change }),
        }
    }
    runs
}

pub fn encode(runs: &[ShardRange]) -> Result<Bytes> {
    let failed = |error: serde_json::Error| StoreError::Io(format!("cannot encode the shard list: {error}"));
    serde_json::to_vec(runs).map(Bytes::from).map_err(failed)
}

pub fn decode(key: &str, value: &[u8]) -> Result<Vec<ShardRange>> {
    serde_json::from_slice(value)
        .map_err(|error| StoreError::Corrupt(format!("{key:?} is not a valid shard list: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(shard: ShardId, retention_secs: u32) -> ShardSpec {
        ShardSpec { shard, retention_secs, replicas: 1 }
    }

    #[test]
    fn consecutive_shards_are_encoded_as_one_range() {
        let specs: Vec<ShardSpec> = (5..10_005).map(|id| spec(id, 60)).collect();
        let runs = runs(specs.clone());
        assert_eq!(runs.len(), 1);
        let value = encode(&runs).unwrap();
        assert!(value.len() < 100);
        let back: Vec<ShardSpec> =
            decode("k", &value).unwrap().into_iter().flat_map(ShardRange::specs).collect();
        assert_eq!(back, specs);
    }

    #[test]
    fn shards_that_differ_or_leave_a_hole_are_kept_apart() {
        let specs = vec![spec(1, 0), spec(2, 0), spec(3, 9), spec(5, 9), spec(u64::MAX, 9)];
        let runs = runs(specs.clone());
        assert_eq!(runs.len(), 4);
        assert_eq!(runs.into_iter().flat_map(ShardRange::specs).collect::<Vec<_>>(), specs);
        assert!(decode("k", b"{").is_err());
    }
}
