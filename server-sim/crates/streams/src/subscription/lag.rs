//! Computes the lag of subscriptions.

use super::definition::{ACKNOWLEDGED, CHECKPOINTS, Definition, SNAPSHOTS};
use super::entries::Entry;
use super::live::{read_acknowledged, read_checkpoints};
use super::part::AckedAhead;
use super::registry::Subscriptions;
use super::snapshot::{Snapshot, StoredPages};
use super::state::Progress;
use crate::error::Result;
use futures::future::{join, join_all};
use hstream_cluster::ownership::Kind;
use hstream_store::{Lag, Lsn, Measured, ShardId, StoreError, Versioned};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for reading the checkpoints of all subscriptions.
const CHECKPOINT_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The progress and lag of a subscription on one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardLag {
    /// The shard.
    pub shard: ShardId,
    /// Everything up to this LSN is acknowledged.
    pub committed: Lsn,
    /// Everything up to this LSN was delivered since the subscription started on this node.
    pub delivered: Lsn,
    /// LSN of the last batch in the shard.
    pub tail: Lsn,
    /// Number of untrimmed batches that are not fully acknowledged, delivered or not.
    ///
    /// This is an upper bound if the store's LSNs have gaps.
    pub batches: u64,
    /// Records delivered and not acknowledged.
    pub unacked_records: u64,
    /// Records not acknowledged, delivered or not.
    pub lag: Lag,
}

/// The total lag of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionLag {
    /// Name of the subscription.
    pub id: String,
    /// Records not acknowledged, delivered or not.
    pub lag: Lag,
    /// Number of attached consumers.
    pub consumers: usize,
}

/// A lag, and whether its number of records and its age are estimates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct MeasuredLag<T> {
    /// The lag.
    pub value: T,
    /// Whether the store could not determine it exactly.
    pub is_estimate: bool,
}

/// The stored progress of all subscriptions, by incarnation and shard.
#[derive(Default)]
struct Stored {
    checkpoints: HashMap<(u64, ShardId), Lsn>,
    acknowledged: HashMap<(u64, ShardId), AckedAhead>,
    snapshots: BTreeMap<(u64, ShardId), (Snapshot, StoredPages)>,
}

impl Subscriptions {
    /// Returns the lag of each existing shard of a subscription, in shard id order.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`](crate::error::Class::SubscriptionNotFound) or any store error.
    pub async fn lag(&self, id: &str) -> Result<Vec<ShardLag>> {
        Ok(self.measured_lag(id).await?.into_iter().map(|measured| measured.value).collect())
    }

    /// Like [`Subscriptions::lag`], and says which values are estimates.
    ///
    /// # Errors
    /// As [`Subscriptions::lag`].
    pub async fn measured_lag(&self, id: &str) -> Result<Vec<MeasuredLag<ShardLag>>> {
        let entry = self.find(id).await?;
        let progress = match entry.live() {
            Some(live) => live.progress(),
            None => self.stored_progress(&entry.definition()).await?,
        };
        let lags = join_all(progress.iter().map(|progress| self.shard_lag(progress))).await;
        Ok(lags.into_iter().filter_map(if_there).collect::<Result<_, StoreError>>()?)
    }

    /// Reads the progress of a subscription from the store.
    pub(super) async fn stored_progress(&self, definition: &Definition) -> Result<Vec<Progress>> {
        let stored = futures::future::try_join3(
            read_checkpoints(definition, &*self.meta),
            read_acknowledged(definition, &*self.meta),
            Snapshot::read(definition, &*self.meta),
        );
        let (checkpoints, acknowledged, snapshots) = stored.await?;
        let of_shard = |shard| (checkpoints.get(&shard).copied(), acknowledged.get(&shard));
        let shards = progress(definition, of_shard).into_iter();
        Ok(shards.map(|stored| self.with_snapshot(stored, snapshots.get(&stored.shard))).collect())
    }

    fn with_snapshot(&self, stored: Progress, snapshot: Option<&(Snapshot, StoredPages)>) -> Progress {
        let first_stored = || self.log.trim_point(stored.shard).unwrap_or(0);
        snapshot.map_or(stored, |(snapshot, _)| with_snapshot(stored, snapshot, first_stored()))
    }

    /// Returns the lag of every subscription that this node owns or would own, in name order.
    ///
    /// Subscriptions whose progress cannot be read promptly are omitted. The number of metadata requests
    /// does not depend on the number of subscriptions.
    pub async fn lags(&self) -> Vec<SubscriptionLag> {
        self.measured_lags().await.into_iter().map(|measured| measured.value).collect()
    }

    /// Like [`Subscriptions::lags`], and says which values are estimates.
    pub async fn measured_lags(&self) -> Vec<MeasuredLag<SubscriptionLag>> {
        let mut entries = self.entries();
        // A subscription with an empty window has no lag. Clients use those only to retain data.
        entries.retain(|entry| {
            let definition = entry.definition();
            definition.max_unacked() > 0 && self.ownership.is_here(Kind::Subscription, &definition.id)
        });
        let stored = match entries.iter().any(|entry| entry.live().is_none()) {
            true => self.all_stored().await,
            false => Some(Stored::default()),
        };
        let (mut lags, mut waiting) = (Vec::with_capacity(entries.len()), Vec::new());
        for entry in &entries {
            // Most summaries need no lookup. The others wait together, so that their waits do not add up.
            let mut summary = Box::pin(self.summary(entry, stored.as_ref()));
            match futures::poll!(&mut summary) {
                Poll::Ready(lag) => lags.extend(lag),
                Poll::Pending => waiting.push(summary),
            }
            // Each summary can cover many shards, so yield to other tasks.
            tokio::task::yield_now().await;
        }
        lags.extend(join_all(waiting).await.into_iter().flatten());
        lags.sort_by(|one, other| one.value.id.cmp(&other.value.id));
        lags
    }

    async fn summary(
        &self,
        entry: &Arc<Entry>,
        stored: Option<&Stored>,
    ) -> Option<MeasuredLag<SubscriptionLag>> {
        let definition = entry.definition();
        let (progress, consumers) = match entry.live() {
            Some(live) => (live.progress(), live.consumer_count()),
            None => {
                let Stored { checkpoints, acknowledged, snapshots } = stored?;
                let of_shard = |shard| {
                    let key = (definition.incarnation, shard);
                    (checkpoints.get(&key).copied(), acknowledged.get(&key))
                };
                let snapshot = |shard| snapshots.get(&(definition.incarnation, shard));
                let shards = progress(&definition, of_shard).into_iter();
                (shards.map(|stored| self.with_snapshot(stored, snapshot(stored.shard))).collect(), 0)
            }
        };
        let lags = join_all(progress.iter().map(|progress| self.open_records(progress))).await;
        let Measured { lag, is_estimate, .. } =
            lags.into_iter().filter_map(if_there).sum::<Result<_, StoreError>>().ok()?;
        Some(MeasuredLag {
            value: SubscriptionLag { id: definition.id.clone(), lag, consumers },
            is_estimate,
        })
    }

    async fn all_stored(&self) -> Option<Stored> {
        let meta = &self.meta;
        let listed =
            futures::future::try_join3(meta.list(CHECKPOINTS), meta.list(ACKNOWLEDGED), meta.list(SNAPSHOTS));
        let (checkpoints, acknowledged, snapshots) =
            timeout(CHECKPOINT_READ_TIMEOUT, listed).await.ok()?.ok()?;
        let (checkpoints, acknowledged) = (by_shard(&checkpoints), by_shard(&acknowledged));
        Some(Stored { checkpoints, acknowledged, snapshots: Snapshot::decode_all(&snapshots) })
    }

    async fn shard_lag(&self, progress: &Progress) -> Result<MeasuredLag<ShardLag>, StoreError> {
        let &Progress { shard, committed, delivered, unacked, undelivered, .. } = progress;
        let (tail, readable) = (self.log.tail(shard)?, self.log.trim_point(shard)?);
        let batches = tail.saturating_sub(committed.max(readable.saturating_sub(1)));
        let Measured { lag, is_estimate, .. } = self.open_records(progress).await?;
        let value = ShardLag {
            shard,
            committed,
            delivered,
            tail,
            batches,
            unacked_records: unacked - undelivered,
            lag,
        };
        Ok(MeasuredLag { value, is_estimate })
    }

    /// Returns the unacknowledged records of one shard, without their size.
    async fn open_records(&self, progress: &Progress) -> Result<Measured, StoreError> {
        let &Progress { shard, committed, delivered, begun, unacked, .. } = progress;
        let (open, new) = if delivered == committed {
            let open = self.log.measure(shard, committed).await?;
            (open, open)
        } else {
            let (open, new) =
                join(self.log.measure(shard, committed), self.log.measure(shard, delivered)).await;
            (open?, new?)
        };
        let records = unacked + new.lag.records.saturating_sub(begun);
        let lag = Lag { records, oldest_ms: open.lag.oldest_ms.filter(|_| records > 0) };
        Ok(Measured::new(lag, 0, open.is_estimate || new.is_estimate))
    }
}

/// Decodes metadata entries of JSON by incarnation and shard, and skips unreadable ones.
fn by_shard<T: DeserializeOwned>(entries: &[(String, Versioned)]) -> HashMap<(u64, ShardId), T> {
    let decode = |(key, entry): &(String, Versioned)| {
        Some((Definition::parse_checkpoint(key)?, serde_json::from_slice(&entry.value).ok()?))
    };
    entries.iter().filter_map(decode).collect()
}

/// Adds the acknowledgements of a snapshot to the stored progress, unless the checkpoint has passed the snapshot.
///
/// The batches before `first_stored` are trimmed.
fn with_snapshot(stored: Progress, snapshot: &Snapshot, first_stored: Lsn) -> Progress {
    if snapshot.last_batch() <= stored.committed {
        return stored;
    }
    let open = snapshot.open.iter().filter(|open| open.lsn > stored.committed && open.lsn >= first_stored);
    let unacked = open.clone().map(|open| open.indexes.len() as u64).sum();
    let undelivered = open.filter(|open| open.attempts == 0).map(|open| open.indexes.len() as u64).sum();
    let begun = if snapshot.end.lsn >= first_stored { snapshot.end.first.into() } else { 0 };
    Progress { delivered: snapshot.end.lsn.saturating_sub(1), begun, unacked, undelivered, ..stored }
}

/// Filters out the result for a deleted shard.
fn if_there<T>(found: Result<T, StoreError>) -> Option<Result<T, StoreError>> {
    if matches!(found, Err(StoreError::ShardNotFound(_))) { None } else { Some(found) }
}

/// Computes the progress of a subscription that is not running on this node.
///
/// `stored` returns a shard's checkpoint and the acknowledgements after it.
pub(super) fn progress<'a>(
    definition: &Definition,
    stored: impl Fn(ShardId) -> (Option<Lsn>, Option<&'a AckedAhead>),
) -> Vec<Progress> {
    let of_shard = |(&shard, &first): (&ShardId, &Lsn)| {
        let (checkpoint, acked) = stored(shard);
        let committed = checkpoint.unwrap_or(0).max(first.saturating_sub(1));
        let behind = acked.into_iter().flatten().filter(|(lsn, _)| *lsn > committed);
        let begun = behind.map(|(_, records)| records.len() as u64).sum();
        Progress { shard, committed, delivered: committed, begun, unacked: 0, undelivered: 0, open: None }
    };
    definition.start.iter().map(of_shard).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscription::part::Part;
    use crate::subscription::snapshot::OpenRecords;

    #[test]
    fn a_snapshot_counts_until_the_checkpoint_passes_it() {
        let at = |committed| Progress {
            shard: 1,
            committed,
            delivered: committed,
            begun: 0,
            unacked: 0,
            undelivered: 0,
            open: None,
        };
        let open = [5, 7]
            .map(|lsn| OpenRecords { lsn, indexes: 1..3, attempts: 1, ..OpenRecords::default() })
            .to_vec();
        let snapshot = Snapshot { end: Part { lsn: 30, first: 4 }, open };
        assert_eq!(
            with_snapshot(at(5), &snapshot, 1),
            Progress { delivered: 29, begun: 4, unacked: 2, ..at(5) }
        );
        assert_eq!(
            with_snapshot(at(5), &snapshot, 31),
            Progress { delivered: 29, ..at(5) },
            "all is trimmed"
        );
        assert_eq!(with_snapshot(at(30), &snapshot, 1), at(30));
    }
}
