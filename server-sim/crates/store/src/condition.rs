//! The condition under which a store appends a batch: its priority on a full store, and its idempotency keys.
//!
//! A node checks the keys against the durable batches up to some LSN. The store checks them against the few batches
//! after it, in the step that assigns the next LSN. It compares only fingerprints, because a false match merely makes
//! the node check again.

use crate::{Lsn, Result, StoreError};
use hashbrown::HashSet;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time for which a store keeps the fingerprints of a batch. A node that is further behind must catch up first.
const MAX_AGE: Duration = Duration::from_secs(2);
/// Maximum number of fingerprints per shard.
const MAX_FINGERPRINTS: usize = 1 << 18;

/// Four bytes of the digest of each idempotency key in a batch.
pub type Fingerprints = Arc<[u32]>;

/// The condition of [`LogStore::append_if`](crate::LogStore::append_if). The default always holds.
#[derive(Debug, Clone, Default)]
pub struct AppendCondition {
    /// The number of sequence numbers directly before the stamp's that need not have a batch.
    pub skipped_sequences: u32,
    /// The condition on the idempotency keys.
    pub keys: KeyCondition,
    /// The part of the store's reserve that the batch may use.
    pub priority: Priority,
}

/// Decides how much of the store's reserve an append may use.
///
/// Each priority gets an eighth more, so that lower ones cannot starve it. The second half stays for leases, trims and
/// other metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// New data, which uses none of the reserve.
    #[default]
    Normal,
    /// A query applies acknowledged input, which may only make it grow.
    Backlog,
    /// A write that lets a hold advance, such as a dead letter.
    Progress,
    /// A write that frees space soon, such as a step of a table's follower.
    Draining,
    /// A write that is certain to free space, such as the compaction of a journal.
    Freeing,
}

impl Priority {
    /// All priorities, from the lowest.
    pub const ALL: [Self; 5] = [Self::Normal, Self::Backlog, Self::Progress, Self::Draining, Self::Freeing];

    /// Returns the bytes of a reserve that appends of this priority may use.
    pub fn share_of(self, reserve: u64) -> u64 {
        reserve / 8 * self as u64
    }
}

impl From<Priority> for AppendCondition {
    fn from(priority: Priority) -> Self {
        AppendCondition { priority, ..AppendCondition::default() }
    }
}

/// A condition on the idempotency keys of a batch.
#[derive(Debug, Clone, Default)]
pub enum KeyCondition {
    /// The batch has no keys.
    #[default]
    Always,
    /// No batch after this LSN has any of the keys, whether it is durable or not.
    UnusedAfter(Lsn, Fingerprints),
    /// The batch must not be stored.
    Never,
}

impl AppendCondition {
    /// Stores nothing, and succeeds only if the batch's stamp is stored already.
    pub const ONLY_REPEAT: Self = AppendCondition {
        skipped_sequences: u32::MAX,
        keys: KeyCondition::Never,
        priority: Priority::Normal,
    };

    /// Returns the fingerprints that the store must remember.
    pub fn fingerprints(&self) -> Option<&Fingerprints> {
        match &self.keys {
            KeyCondition::UnusedAfter(_, fingerprints) => Some(fingerprints),
            KeyCondition::Always | KeyCondition::Never => None,
        }
    }

    /// Converts the LSN, for an engine whose own LSNs differ from those of its callers.
    #[must_use]
    pub fn translated(mut self, translate: impl FnOnce(Lsn) -> Lsn) -> Self {
        if let KeyCondition::UnusedAfter(lsn, _) = &mut self.keys {
            *lsn = translate(*lsn);
        }
        self
    }
}

/// The fingerprints of a shard's latest batches.
#[derive(Debug)]
pub struct RecentKeys {
    /// Every batch with keys after this LSN has an entry.
    floor: Lsn,
    entries: VecDeque<Entry>,
    fingerprints: usize,
}

#[derive(Debug)]
struct Entry {
    lsns: RangeInclusive<Lsn>,
    fingerprints: Fingerprints,
    added: Instant,
}

impl RecentKeys {
    /// Starts at `tail`, without any knowledge of the batches up to it.
    pub fn after(tail: Lsn) -> Self {
        RecentKeys { floor: tail, entries: VecDeque::new(), fingerprints: 0 }
    }

    fn entries_after(&self, lsn: Lsn) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.entries.partition_point(|entry| *entry.lsns.end() <= lsn)..)
    }

    /// Checks a condition against the latest batches, and against `queued` ones that have no LSN yet.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] unless the condition is known to hold.
    pub fn check<'a>(
        &'a self,
        condition: &AppendCondition,
        queued: impl IntoIterator<Item = &'a Fingerprints>,
    ) -> Result<()> {
        let holds = match &condition.keys {
            KeyCondition::Always => true,
            KeyCondition::UnusedAfter(lsn, own) if *lsn >= self.floor => {
                let mut set: Option<HashSet<u32>> = None;
                self.entries_after(*lsn).map(|entry| &entry.fingerprints).chain(queued).all(|others| {
                    let set = set.get_or_insert_with(|| own.iter().copied().collect());
                    !others.iter().any(|other| set.contains(other))
                })
            }
            KeyCondition::UnusedAfter(..) | KeyCondition::Never => false,
        };
        if holds { Ok(()) } else { Err(StoreError::Conflict { key: "an idempotency key".into() }) }
    }

    /// Adds the fingerprints of the shard's next batches.
    pub fn push(&mut self, lsns: RangeInclusive<Lsn>, fingerprints: &Fingerprints) {
        self.fingerprints += fingerprints.len();
        self.entries.push_back(Entry { lsns, fingerprints: fingerprints.clone(), added: Instant::now() });
        self.shrink();
    }

    /// Drops old fingerprints. Call this periodically, so that an idle shard frees them.
    pub fn shrink(&mut self) {
        while let Some(oldest) = self.entries.front()
            && (self.fingerprints > MAX_FINGERPRINTS || oldest.added.elapsed() > MAX_AGE)
        {
            self.floor = *oldest.lsns.end();
            self.fingerprints -= oldest.fingerprints.len();
            self.entries.pop_front();
        }
        if self.entries.capacity() > 4 * self.entries.len() {
            self.entries.shrink_to(2 * self.entries.len());
        }
    }

    /// Implements [`LogStore::keyless_through`](crate::LogStore::keyless_through) for a shard with this tail.
    pub fn keyless_through(&self, after: Lsn, tail: Lsn) -> Lsn {
        if after < self.floor {
            return after;
        }
        let next = self.entries_after(after).next();
        next.map_or(tail, |next| tail.min(next.lsns.start() - 1)).max(after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_condition_from_before_dropped_fingerprints_never_holds() {
        let holds = |recent: &RecentKeys, lsn| {
            let keys = KeyCondition::UnusedAfter(lsn, [1].into());
            recent.check(&AppendCondition { keys, ..AppendCondition::default() }, []).is_ok()
        };
        let mut recent = RecentKeys::after(10);
        recent.push(13..=14, &[2].into());
        assert_eq!([9, 10].map(|lsn| holds(&recent, lsn)), [false, true]);
        assert_eq!([9, 10, 13, 14].map(|lsn| recent.keyless_through(lsn, 20)), [9, 12, 13, 20]);
        recent.push(15..=15, &vec![2; MAX_FINGERPRINTS].into());
        assert_eq!([13, 14].map(|lsn| holds(&recent, lsn)), [false, true]);
        tokio::time::advance(2 * MAX_AGE).await;
        recent.shrink();
        assert_eq!([14, 15].map(|lsn| holds(&recent, lsn)), [false, true]);
        assert_eq!(recent.entries.capacity(), 0);
    }
}
