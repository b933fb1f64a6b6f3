//! Keeps a restored store from issuing a record id twice. Decision 0064 in `docs/decisions/` gives the reasons.
//!
//! A restore adds a jump to every shard: its next LSN is derived from the clock, and exceeds every LSN that the
//! original or an earlier restore has issued. The jumps are in the metadata, so they are part of every later backup.
//! The engines do not see them.

use crate::error::{Result, StoreError};
use crate::layer::{Layer, Layered};
use crate::log_store::LogStore;
use crate::lsn_map::{Jump, LsnMap};
use crate::meta_store::MetaStore;
use crate::shard::{FIRST_LSN, Lsn, ShardId};
use bytes::Bytes;
use std::collections::HashMap;
use std::sync::Arc;

/// Prefix of the metadata keys, which are never changed. The first new LSN and the number of the entry follow it.
///
/// A value has one line per shard: its id, a space, and the engine's last LSN before the jump.
pub const PREFIX: &str = "log/id-jumps/";
/// Maximum number of shards per metadata entry.
const MAX_ENTRY_SHARDS: usize = 256;
/// LSNs per millisecond of the clock. No shard uses them faster, and they stay below 2^63 until the year 2216.
const LSNS_PER_MS: u64 = 1 << 20;
/// The highest LSN that the clock can select. It leaves room for appends and further restores.
const MAX_CLOCK_LSN: Lsn = (1 << 63) - (1 << 56);
/// The least size of a jump if the clock is behind the store's LSNs. The actual size is random, and up to twice this.
const MIN_RANDOM_JUMP: u64 = 1 << 44;

/// The jumps of all shards of a store.
#[derive(Debug, Default)]
pub struct IdJumps(HashMap<ShardId, Vec<Jump>>);

impl IdJumps {
    /// Parses the jumps among the metadata entries of a store.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if an entry is malformed.
    pub fn parse<'a>(entries: impl Iterator<Item = (&'a str, &'a [u8])>) -> Result<IdJumps> {
        let mut entries: Vec<_> = entries.filter(|(key, _)| key.starts_with(PREFIX)).collect();
        entries.sort_unstable();
        let mut jumps = IdJumps::default();
        for (key, value) in entries {
            let corrupt = || StoreError::Corrupt(format!("{key:?} is not a valid list of record id jumps"));
            jumps.add(key, value).ok_or_else(corrupt)?;
        }
        Ok(jumps)
    }

    fn add(&mut self, key: &str, value: &[u8]) -> Option<()> {
        let first: Lsn = key.strip_prefix(PREFIX)?.split_once('/')?.0.parse().ok()?;
        for line in std::str::from_utf8(value).ok()?.lines() {
            let (shard, after) = line.split_once(' ')?;
            let jumps = self.0.entry(shard.parse().ok()?).or_default();
            let after = after.parse().ok()?;
            // The backup had no batch after these jumps.
            jumps.retain(|earlier| earlier.after < after);
            if first <= LsnMap(jumps).public(after) {
                return None;
            }
            jumps.push(Jump { after, first });
        }
        Some(())
    }

    fn of(&self, shard: ShardId) -> LsnMap<'_> {
        self.0.get(&shard).map(|jumps| LsnMap(jumps)).unwrap_or_default()
    }

    /// Returns the metadata entries that a restore at the time `now_ms` adds.
    ///
    /// `ends` has, for each shard, an LSN of the engine that is at least its tail and below its next batch.
    pub fn next_entries(&self, ends: &[(ShardId, Lsn)], now_ms: u64) -> Vec<(String, Bytes)> {
        let earlier = self.0.values().flatten().map(|jump| jump.first);
        let highest = ends.iter().map(|(shard, end)| self.of(*shard).public(*end)).chain(earlier).max();
        let by_clock = now_ms.saturating_mul(LSNS_PER_MS).saturating_add(FIRST_LSN).min(MAX_CLOCK_LSN);
        let first = match highest.filter(|highest| *highest >= by_clock) {
            Some(highest) => highest.saturating_add(rand::random_range(MIN_RANDOM_JUMP..2 * MIN_RANDOM_JUMP)),
            None => by_clock,
        };
        let entry = |(number, ends): (usize, &[(ShardId, Lsn)])| {
            let lines: Vec<String> = ends.iter().map(|(shard, end)| format!("{shard} {end}")).collect();
            (format!("{PREFIX}{first:020}/{number}"), Bytes::from(lines.join("\n")))
        };
        ends.chunks(MAX_ENTRY_SHARDS).enumerate().map(entry).collect()
    }

    /// Reads the jumps from the metadata.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if an entry is malformed, or another error of the metadata.
    pub async fn load(meta: &dyn MetaStore) -> Result<IdJumps> {
        let entries = meta.list(PREFIX).await?;
        IdJumps::parse(entries.iter().map(|(key, found)| (key.as_str(), &found.value[..])))
    }

    /// Returns the log with the jumps applied to its LSNs.
    pub fn apply(self, log: Arc<dyn LogStore>) -> Arc<dyn LogStore> {
        if self.0.is_empty() { log } else { Arc::new(Layered(RestoredLog { log, jumps: self })) }
    }
}

/// The [`LogStore`] decorator of a restored store.
#[derive(Debug)]
struct RestoredLog {
    log: Arc<dyn LogStore>,
    jumps: IdJumps,
}

impl Layer for RestoredLog {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    fn lsn_map(&self, shard: ShardId) -> LsnMap<'_> {
        self.jumps.of(shard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn parsed(entries: &[(String, Bytes)]) -> Result<IdJumps> {
        IdJumps::parse(entries.iter().map(|(key, value)| (key.as_str(), &value[..])))
    }

    #[test]
    fn the_entry_is_stable() {
        let entries = IdJumps::default().next_entries(&[(7, FIRST_LSN), (9, FIRST_LSN - 1)], NOW_MS);
        let key = "log/id-jumps/02887436800000000001/0".to_owned();
        assert_eq!(entries, [(key, Bytes::from("7 1000000000000000001\n9 1000000000000000000"))]);
    }

    #[test]
    fn ids_increase_through_restores_with_any_clock() {
        let (mut entries, mut highest) = (Vec::new(), FIRST_LSN);
        // The third backup has no batch after the second restore. The fourth has lost the shard's batches.
        for (end, now_ms) in [(5, NOW_MS), (9, NOW_MS + 1), (9, 0), (0, u64::MAX), (3, NOW_MS)] {
            let ends = Vec::from_iter((1..=600).map(|shard| (shard, FIRST_LSN + end)));
            entries.extend(parsed(&entries).unwrap().next_entries(&ends, now_ms));
            let jumps = parsed(&entries).unwrap();
            let next = jumps.of(600).public(FIRST_LSN + end + 1);
            assert!(highest < next && next < 1 << 63 && next.to_string().len() == 19, "{next}");
            assert_eq!(jumps.of(600).public(FIRST_LSN), FIRST_LSN);
            assert_eq!(jumps.of(601).public(FIRST_LSN + 20), FIRST_LSN + 20, "a later shard has no jump");
            highest = next + 1000;
        }
    }

    #[test]
    fn a_malformed_entry_is_an_error() {
        for (key, value) in [("x/0", "1 2"), ("9", "1 2"), ("9/0", "1"), ("9/0", "1 x"), ("9/0", "1 9")] {
            let entry = (format!("{PREFIX}{key}"), Bytes::from(value));
            assert!(matches!(parsed(&[entry]), Err(StoreError::Corrupt(_))), "{key} {value}");
        }
    }
}
