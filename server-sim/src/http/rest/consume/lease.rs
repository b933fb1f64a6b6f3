//! The lease token, which identifies the records of a fetch.
//!
//! The token contains the record ids, so any node accepts it at any time.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use hstreamdb_proto::api::RecordId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum records in a token. A node never issues that many.
const MAX_LEASED_RECORDS: u64 = 1 << 20;

/// The records of one fetch.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Lease {
    /// The subscription's incarnation. The acknowledgements do not apply to a later subscription with the
    /// same name.
    pub(super) incarnation: Option<u64>,
    /// The ordered runs of records of each shard.
    shards: BTreeMap<u64, Vec<IdRange>>,
}

/// Consecutive records in one batch. Delta encoding keeps the token short.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct IdRange {
    /// The batch id minus that of the previous run.
    batches: u64,
    first: u32,
    count: u32,
}

impl Lease {
    /// Creates a lease for these records.
    pub(super) fn new(incarnation: Option<u64>, mut ids: Vec<RecordId>) -> Lease {
        ids.sort_unstable();
        ids.dedup();
        let mut shards: BTreeMap<u64, (u64, Vec<IdRange>)> = BTreeMap::new();
        for RecordId { shard_id, batch_id, batch_index } in ids {
            let (batch, runs) = shards.entry(shard_id).or_default();
            match runs.last_mut() {
                Some(run) if *batch == batch_id && run.first + run.count == batch_index => run.count += 1,
                _ => {
                    runs.push(IdRange { batches: batch_id - *batch, first: batch_index, count: 1 });
                    *batch = batch_id;
                }
            }
        }
        Lease { incarnation, shards: shards.into_iter().map(|(shard, (_, runs))| (shard, runs)).collect() }
    }

    /// Encodes the lease as a token.
    pub(super) fn token(&self) -> String {
        // postcard fails only for sequences of unknown length, and there are none.
        BASE64_URL_SAFE_NO_PAD.encode(postcard::to_stdvec(self).unwrap_or_default())
    }

    /// Decodes a token. Returns `None` if it is invalid.
    pub(super) fn parse(token: &str) -> Option<Lease> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(token).ok()?;
        let (lease, rest): (Lease, &[u8]) = postcard::take_from_bytes(&bytes).ok()?;
        let runs = || lease.shards.values().flatten();
        let records: u64 = runs().map(|run| u64::from(run.count)).sum();
        let fits = runs().all(|run| run.first.checked_add(run.count).is_some());
        (rest.is_empty() && fits && records <= MAX_LEASED_RECORDS).then_some(lease)
    }

    /// Returns the record ids in order.
    pub(super) fn ids(&self) -> Vec<RecordId> {
        let mut ids = Vec::new();
        for (&shard_id, runs) in &self.shards {
            let mut batch_id = 0_u64;
            for run in runs {
                batch_id = batch_id.saturating_add(run.batches);
                let id = |batch_index| RecordId { shard_id, batch_id, batch_index };
                ids.extend((run.first..run.first + run.count).map(id));
            }
        }
        ids
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const FIRST: u64 = 1_000_000_000_000_000_001;

    fn id(shard_id: u64, batch: u64, batch_index: u32) -> RecordId {
        RecordId { shard_id, batch_id: FIRST + batch, batch_index }
    }

    #[test]
    fn a_token_of_a_thousand_single_records_is_short() {
        let ids: Vec<RecordId> = (0..1000).map(|batch| id(u64::MAX, batch, 0)).collect();
        let token = Lease::new(Some(u64::MAX), ids.clone()).token();
        assert!(token.len() < 4100, "{}", token.len());
        assert_eq!(Lease::parse(&token).unwrap().ids(), ids);
    }

    #[test]
    fn malformed_tokens_are_refused() {
        let many = Lease {
            incarnation: None,
            shards: [(1, vec![IdRange { batches: 1, first: 0, count: u32::MAX }])].into(),
        };
        let beyond = Lease {
            incarnation: None,
            shards: [(1, vec![IdRange { batches: 1, first: u32::MAX, count: 5 }])].into(),
        };
        let longer = Lease::default().token() + "AAAA";
        for token in ["", "x", "????", &many.token(), &beyond.token(), &longer] {
            assert_eq!(Lease::parse(token), None, "{token}");
        }
    }

    proptest! {
        #[test]
        fn lease_round_trips_through_its_token(ids in proptest::collection::vec((0u64..3, 0u64..5, 0u32..5), 0..60)) {
            let mut ids: Vec<RecordId> = ids.into_iter().map(|(shard, batch, index)| id(shard, batch, index)).collect();
            let lease = Lease::new(Some(7), ids.clone());
            ids.sort_unstable();
            ids.dedup();
            prop_assert_eq!(lease.ids(), ids);
            prop_assert_eq!(Lease::parse(&lease.token()), Some(lease));
        }

        #[test]
        fn arbitrary_tokens_never_panic(bytes: Vec<u8>) {
            if let Some(lease) = Lease::parse(&BASE64_URL_SAFE_NO_PAD.encode(bytes)) {
                lease.ids();
            }
        }
    }
}
