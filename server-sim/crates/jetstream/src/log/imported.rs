//! Keeps the record ids of shards that were imported from an embedded store.
//!
//! An embedded store numbers a shard's batches consecutively, while an LSN of this log contains a lane sequence. An
//! import stores one batch per frame, in consecutive sequences, so an offset per shard converts between the two. Later
//! batches have LSNs above both ranges and need no conversion. Decision 0059 in `docs/decisions/` gives the reasons.
//!
//! Callers of the log see *public* LSNs, and the engine sees *stored* ones. Producer tables are the exception: their
//! LSNs are only returned to producers, and stay public.

use super::lsn::{self, EMPTY_TAIL};
use bytes::Bytes;
use hstream_store::{FIRST_LSN, Gap, Lsn, MetaStore, ReadChunk, Result, ShardId, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Key prefix of the imported ranges. The keys are never changed.
const PREFIX: &str = "log/imported/";

/// The imported batches of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedRange {
    pub shard: ShardId,
    /// The last public LSN that was trimmed before the import.
    pub trimmed: Lsn,
    /// The public LSN of the last imported batch.
    pub tail: Lsn,
    /// The lane sequence that stands for `trimmed`. The batches follow it.
    pub seq: u64,
}

impl ImportedRange {
    /// Returns the stored LSN for a public one in `trimmed..=tail`.
    pub fn stored(self, public: Lsn) -> Lsn {
        match public {
            ..=EMPTY_TAIL => EMPTY_TAIL,
            _ => lsn::lsn(self.seq.saturating_add(public.saturating_sub(self.trimmed)), 0),
        }
    }

    /// Returns the sequence after the last batch. It is reserved for the mark of a shard without batches.
    pub fn mark_seq(self) -> u64 {
        self.seq.saturating_add(self.tail.saturating_sub(self.trimmed)).saturating_add(1)
    }

    /// Returns the LSN from which public and stored LSNs are equal. The lane must continue above it.
    pub fn end(self) -> Lsn {
        lsn::lsn(self.mark_seq().saturating_add(1), 0).max(self.tail.saturating_add(1))
    }
}

/// Converts the LSNs of one shard. The default is for a shard that was not imported.
#[derive(Debug, Clone, Copy, Default)]
pub struct LsnMap(Option<ImportedRange>);

impl LsnMap {
    pub fn is_imported(self) -> bool {
        self.0.is_some()
    }

    /// Converts an inclusive upper bound, such as a trim point or an acknowledged position.
    pub fn stored_up_to(self, public: Lsn) -> Lsn {
        match self.0.filter(|range| public < range.end()) {
            None => public,
            Some(range) if public < range.trimmed => EMPTY_TAIL,
            Some(range) => range.stored(public.min(range.tail)),
        }
    }

    /// Converts the start of a read.
    pub fn stored_from(self, public: Lsn) -> Lsn {
        match self.0.filter(|range| public < range.end()) {
            None => public,
            Some(range) if public <= range.trimmed => FIRST_LSN,
            Some(range) if public <= range.tail => range.stored(public),
            Some(range) => lsn::lsn(range.mark_seq(), 0),
        }
    }

    /// Converts the LSN of a batch, or an inclusive upper bound.
    pub fn public_up_to(self, stored: Lsn) -> Lsn {
        let Some(range) = self.0.filter(|range| stored < range.end()) else { return stored };
        match lsn::seq(stored).checked_sub(range.seq) {
            Some(batches) => range.trimmed.saturating_add(batches).min(range.tail),
            None => stored.min(EMPTY_TAIL),
        }
    }

    /// Converts an inclusive lower bound.
    pub fn public_from(self, stored: Lsn) -> Lsn {
        stored.checked_sub(1).map_or(0, |before| self.public_up_to(before) + 1)
    }

    /// Converts the result of a read that began at the public LSN `from`.
    pub fn public_chunk(self, from: Lsn, mut chunk: ReadChunk) -> ReadChunk {
        if !self.is_imported() {
            return chunk;
        }
        let public = |gap: Gap| Gap {
            from: self.public_from(gap.from).max(from),
            to: self.public_up_to(gap.to),
            ..gap
        };
        chunk.gap = chunk.gap.map(public).filter(|gap| gap.from <= gap.to);
        chunk.batches.iter_mut().for_each(|batch| batch.lsn = self.public_up_to(batch.lsn));
        let has_moved = chunk.next != self.stored_from(from);
        chunk.next = if has_moved { self.public_from(chunk.next).max(from) } else { from };
        chunk
    }
}

/// The imported ranges of a store.
#[derive(Debug)]
pub struct Imported(HashMap<ShardId, ImportedRange>);

impl Imported {
    /// Reads the ranges from the metadata.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if an entry is unreadable, or another metadata error.
    pub async fn load(meta: &dyn MetaStore) -> Result<Imported> {
        let mut all = HashMap::new();
        for (key, found) in meta.list(PREFIX).await? {
            let corrupt =
                |error| StoreError::Corrupt(format!("{key:?} is not a list of imported shards: {error}"));
            let ranges: Vec<ImportedRange> = serde_json::from_slice(&found.value).map_err(corrupt)?;
            all.extend(ranges.into_iter().map(|range| (range.shard, range)));
        }
        Ok(Imported(all))
    }

    pub fn of(&self, shard: ShardId) -> LsnMap {
        LsnMap(self.0.get(&shard).copied())
    }
}

/// Returns the metadata entry for some ranges.
///
/// # Errors
/// [`StoreError::Io`] if they cannot be encoded.
pub fn entry(ranges: &[ImportedRange]) -> Result<(String, Bytes)> {
    let failed = |error| StoreError::Io(format!("cannot encode the imported shards: {error}"));
    let first = ranges.first().map_or(0, |range| range.shard);
    Ok((format!("{PREFIX}{first:020}"), serde_json::to_vec(ranges).map_err(failed)?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_entry_is_stable() {
        let (key, value) = entry(&[ImportedRange { shard: 7, trimmed: 1, tail: 2, seq: 3 }]).unwrap();
        assert_eq!(key, "log/imported/00000000000000000007");
        assert_eq!(value, r#"[{"shard":7,"trimmed":1,"tail":2,"seq":3}]"#);
    }

    proptest! {
        #[test]
        fn a_bound_selects_the_same_batches_on_both_sides(
            trimmed in prop_oneof![Just(0), 1..5u64, 1..1u64 << 34],
            count in 0..6u64,
            seq in prop_oneof![1..4u64, 1..1u64 << 26],
        ) {
            let (trimmed, tail) = (EMPTY_TAIL + trimmed, EMPTY_TAIL + trimmed + count);
            let range = ImportedRange { shard: 1, trimmed, tail, seq };
            let (map, later) = (LsnMap(Some(range)), lsn::lsn(lsn::seq(range.end()) + 1, 0));
            let imported = (trimmed + 1..=tail).map(|public| (public, range.stored(public)));
            let batches: Vec<(Lsn, Lsn)> = imported.chain([(later, later), (later + 1, later + 1)]).collect();
            let edges = batches.iter().flat_map(|(public, stored)| [*public, *stored]);
            let edges = edges.chain([1, EMPTY_TAIL, trimmed, range.end(), u64::MAX - 1]);
            for bound in edges.flat_map(|edge| [edge - 1, edge, edge + 1]) {
                for &(public, stored) in &batches {
                    prop_assert_eq!(map.public_up_to(stored), public);
                    prop_assert_eq!(public <= bound, stored <= map.stored_up_to(bound));
                    prop_assert_eq!(public >= bound, stored >= map.stored_from(bound));
                    prop_assert_eq!(stored <= bound, public <= map.public_up_to(bound));
                    prop_assert_eq!(stored >= bound, public >= map.public_from(bound));
                }
            }
        }
    }
}
