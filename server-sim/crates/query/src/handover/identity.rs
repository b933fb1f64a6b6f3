//! Decides whether a new result takes the place of an old one.

use crate::engine::Output;
use bytes::Bytes;
use hstreamdb_proto::structure::wire::entries;
use prost::Message as _;
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::LazyLock;

/// The parts in which the two results must be equal.
#[derive(prost::Message)]
pub(super) struct Identity {
    /// Sorted.
    #[prost(bytes = "vec", repeated, tag = "1")]
    columns: Vec<Vec<u8>>,
    #[prost(bool, tag = "2")]
    has_partition_key: bool,
}

/// An `HStreamRecord` without its header.
#[derive(prost::Message)]
struct Payload {
    #[prost(bytes = "bytes", tag = "2")]
    fields: Bytes,
}

/// Returns the fields of a result, as an encoded `Struct`.
pub(super) fn fields(result: &Output) -> Bytes {
    Payload::decode(result.record.clone()).unwrap_or_default().fields
}

fn wide_hash(value: impl Hash) -> u128 {
    static HASHERS: LazyLock<(RandomState, RandomState)> = LazyLock::new(Default::default);
    u128::from(HASHERS.0.hash_one(&value)) << 64 | u128::from(HASHERS.1.hash_one(&value))
}

impl Identity {
    /// Uses the key of the readers if the old results have it, and otherwise all their columns.
    pub fn new(key: BTreeSet<String>, old_columns: BTreeSet<Vec<u8>>) -> Identity {
        let key = BTreeSet::from_iter(key.into_iter().map(String::into_bytes));
        let has_key = !key.is_empty() && key.is_subset(&old_columns);
        Identity {
            columns: Vec::from_iter(if has_key { key } else { old_columns }),
            has_partition_key: !has_key,
        }
    }

    /// The hash does not depend on the order of the fields. It is valid only in this process.
    pub fn hash(&self, result: &Output) -> u128 {
        let fields = fields(result);
        let is_part =
            |name: &[u8]| self.columns.binary_search_by(|column| column.as_slice().cmp(name)).is_ok();
        let parts =
            entries(&fields).map_while(|field| field).filter(|(name, _)| is_part(name)).map(wide_hash);
        parts.chain(self.has_partition_key.then(|| wide_hash(&result.key))).fold(0, u128::wrapping_add)
    }
}
