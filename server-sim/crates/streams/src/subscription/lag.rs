//! Computes the lag of subscriptions.

use super::cancellations::Cancellations;
use super::definition::{ACKNOWLEDGED, CHECKPOINTS, Definition, SNAPSHOTS};
use super::entries::Entry;
use super::live::{read_checkpoints, read_settled_ahead};
use super::part::{AckedAhead, Part};
use super::registry::Subscriptions;
use super::schedule::DueTally;
use super::snapshot::{Snapshot, StoredPages};
use super::state::Progress;
use crate::error::Result;
use futures::future::{OptionFuture, join, join_all, try_join_all};
use hstream_cluster::ownership::Kind;
use hstream_store::{Lag, Lsn, ShardId, StoreError, Versioned};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Timeout for reading the checkpoints of all subscriptions.
const CHECKPOINT_READ_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time to search unread batches for scheduled records, for one subscription and for all.
const SEARCH_TIME: Duration = Duration::from_secs(2);
const SEARCH_TIME_OF_ALL: Duration = Duration::from_millis(500);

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
    /// Number of scheduled records that are not due yet. The lag does not include them.
    pub scheduled_records: u64,
    /// When the first of them is due, in milliseconds since the Unix epoch.
    pub next_scheduled_ms: Option<u64>,
}

impl<T> MeasuredLag<T> {
    /// Returns a lag that consists of `parts`.
    pub(super) fn of<P>(value: T, parts: &[MeasuredLag<P>]) -> Self {
        MeasuredLag {
            value,
            is_estimate: parts.iter().any(|part| part.is_estimate),
            scheduled_records: parts.iter().map(|part| part.scheduled_records).sum(),
            next_scheduled_ms: parts.iter().filter_map(|part| part.next_scheduled_ms).min(),
        }
    }
}

/// The stored progress of all subscriptions, by incarnation and shard.
#[derive(Default)]
struct Stored {
    checkpoints: HashMap<(u64, ShardId), Lsn>,
    acknowledged: HashMap<(u64, ShardId), AckedAhead>,
    snapshots: BTreeMap<(u64, ShardId), (Snapshot, StoredPages)>,
    cancelled: BTreeMap<(u64, ShardId), Cancellations>,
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
        let deadline = Instant::now() + SEARCH_TIME;
        let lags = join_all(progress.iter().map(|progress| self.shard_lag(&entry, progress, deadline))).await;
        Ok(lags.into_iter().filter_map(if_there).collect::<Result<_, StoreError>>()?)
    }

    /// Reads the progress of a subscription from the store.
    pub(super) async fn stored_progress(&self, definition: &Definition) -> Result<Vec<Progress>> {
        let stored = futures::future::try_join3(
            read_checkpoints(definition, &*self.meta),
            read_settled_ahead(definition, &*self.meta),
            Snapshot::read(definition, &*self.meta),
        );
        let (checkpoints, (acknowledged, cancelled), snapshots) = stored.await?;
        let of_shard = |shard| (checkpoints.get(&shard).copied(), acknowledged.get(&shard));
        let shards = progress(definition, of_shard).into_iter();
        try_join_all(shards.map(|stored| {
            self.with_snapshot(definition, stored, snapshots.get(&stored.shard), cancelled.get(&stored.shard))
        }))
        .await
    }

    async fn with_snapshot(
        &self,
        definition: &Definition,
        stored: Progress,
        snapshot: Option<&(Snapshot, StoredPages)>,
        cancelled: Option<&Cancellations>,
    ) -> Result<Progress> {
        let first_stored = self.log.trim_point(stored.shard).unwrap_or(0);
        let mut progress = stored;
        let mut unread = Part::start_of(first_stored.max(stored.committed.saturating_add(1)));
        if let Some((snapshot, _)) = snapshot
            && let Some((scheduled, _)) =
                self.stored_tally(definition.incarnation, stored.shard, stored.committed, snapshot).await?
        {
            let reduced = cancelled.map(|all| all.applied_to(snapshot));
            progress = with_snapshot(
                Progress { scheduled, ..stored },
                reduced.as_ref().unwrap_or(snapshot),
                first_stored,
            );
            unread = unread.max(snapshot.end);
        }
        Ok(Progress {
            cancelled: cancelled.map(|all| all.tally_from(unread)).unwrap_or_default(),
            ..progress
        })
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
        let mut lags = Vec::with_capacity(entries.len());
        let mut waiting = Vec::new();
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
                let Stored { checkpoints, acknowledged, snapshots, cancelled } = stored?;
                let of_shard = |shard| {
                    let key = (definition.incarnation, shard);
                    (checkpoints.get(&key).copied(), acknowledged.get(&key))
                };
                let snapshot = |shard| snapshots.get(&(definition.incarnation, shard));
                let cancelled = |shard| cancelled.get(&(definition.incarnation, shard));
                let shards = progress(&definition, of_shard).into_iter();
                let shards = try_join_all(shards.map(|stored| {
                    self.with_snapshot(&definition, stored, snapshot(stored.shard), cancelled(stored.shard))
                }));
                (timeout(CHECKPOINT_READ_TIMEOUT, shards).await.ok()?.ok()?, 0)
            }
        };
        let deadline = Instant::now() + SEARCH_TIME_OF_ALL;
        let lags =
            join_all(progress.iter().map(|progress| self.open_records(entry, progress, deadline))).await;
        let lags = lags.into_iter().filter_map(if_there).collect::<Result<Vec<_>, StoreError>>().ok()?;
        let lag = lags.iter().map(|lag| lag.value).sum();
        Some(MeasuredLag::of(SubscriptionLag { id: definition.id.clone(), lag, consumers }, &lags))
    }

    async fn all_stored(&self) -> Option<Stored> {
        let meta = &self.meta;
        let listed =
            futures::future::try_join3(meta.list(CHECKPOINTS), meta.list(ACKNOWLEDGED), meta.list(SNAPSHOTS));
        let (checkpoints, acknowledged, snapshots) =
            timeout(CHECKPOINT_READ_TIMEOUT, listed).await.ok()?.ok()?;
        let cancelled = Cancellations::decode_all(&acknowledged);
        let checkpoints = by_shard(&checkpoints);
        let acknowledged = by_shard(&acknowledged);
        Some(Stored { checkpoints, acknowledged, snapshots: Snapshot::decode_all(&snapshots), cancelled })
    }

    async fn shard_lag(
        &self,
        entry: &Entry,
        progress: &Progress,
        deadline: Instant,
    ) -> Result<MeasuredLag<ShardLag>, StoreError> {
        let &Progress { shard, committed, delivered, unacked, undelivered, .. } = progress;
        let tail = self.log.tail(shard)?;
        let readable = self.log.trim_point(shard)?;
        let batches = tail.saturating_sub(committed.max(readable.saturating_sub(1)));
        let open = self.open_records(entry, progress, deadline).await?;
        let value = ShardLag {
            shard,
            committed,
            delivered,
            tail,
            batches,
            unacked_records: unacked - undelivered,
            lag: open.value,
        };
        Ok(MeasuredLag::of(value, &[open]))
    }

    /// Returns the unacknowledged records of one shard that are due. The age of a scheduled one begins at its due time.
    async fn open_records(
        &self,
        entry: &Entry,
        progress: &Progress,
        deadline: Instant,
    ) -> Result<MeasuredLag<Lag>, StoreError> {
        let &Progress { shard, delivered, begun, unacked, scheduled, first_unscheduled, .. } = progress;
        let first_new =
            Part { lsn: delivered.saturating_add(1), first: u32::try_from(begun).unwrap_or(u32::MAX) };
        // This comes first, so that a concurrent append cannot make the lag too low.
        let unread = self.unread_tally(entry, shard, first_new, deadline).await?;
        let settled = match scheduled == DueTally::default() {
            true => (unacked > 0).then_some(progress.committed),
            false => first_unscheduled.map(|lsn| lsn.saturating_sub(1)),
        };
        let open = settled.filter(|lsn| *lsn < delivered).map(|lsn| self.log.measure(shard, lsn));
        let (open, new) = join(OptionFuture::from(open), self.log.measure(shard, delivered)).await;
        let open = open.transpose()?;
        let new = new?;
        let all_new = Lag { records: new.lag.records.saturating_sub(begun), ..new.lag };
        let due_new = unread.as_ref().map_or(all_new, |unread| unread.lag(all_new));
        let uncancelled = due_new.records.saturating_sub(progress.cancelled.due);
        let has_age = uncancelled > 0 || progress.cancelled.due == 0;
        let parts = [
            Lag { records: unacked, oldest_ms: settled.and(open.unwrap_or(new).lag.oldest_ms) },
            Lag { records: scheduled.due, oldest_ms: scheduled.due_since_ms },
            Lag { records: uncancelled, oldest_ms: due_new.oldest_ms.filter(|_| has_age) },
        ];
        let Lag { records, oldest_ms } = parts.into_iter().sum();
        let scheduled = unread.as_ref().map_or(scheduled, |unread| scheduled + unread.scheduled);
        let undue = scheduled.undue.saturating_sub(progress.cancelled.undue);
        Ok(MeasuredLag {
            value: Lag { records, oldest_ms: oldest_ms.filter(|_| records > 0) },
            is_estimate: new.is_estimate
                || open.is_some_and(|open| open.is_estimate)
                || unread.is_some_and(|unread| !unread.is_complete),
            scheduled_records: undue,
            next_scheduled_ms: scheduled.next_due_ms.filter(|_| undue > 0),
        })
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
    let first_unscheduled = open.clone().find(|open| open.joined.is_none()).map(|open| open.lsn);
    let scheduled =
        stored.scheduled + DueTally::since(open.clone().filter_map(|open| Some(open.joined?.due_ms)).min());
    let undelivered = open.filter(|open| open.attempts == 0).map(|open| open.indexes.len() as u64).sum();
    let begun = if snapshot.end.lsn >= first_stored { snapshot.end.first.into() } else { 0 };
    Progress {
        delivered: snapshot.end.lsn.saturating_sub(1),
        begun,
        unacked,
        undelivered,
        scheduled,
        first_unscheduled,
        ..stored
    }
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
        Progress { shard, committed, delivered: committed, begun, ..Progress::default() }
    };
    definition.start.iter().map(of_shard).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscription::snapshot::OpenRecords;

    #[test]
    fn a_snapshot_counts_until_the_checkpoint_passes_it() {
        let at = |committed| Progress { shard: 1, committed, delivered: committed, ..Progress::default() };
        let open = [5, 7]
            .map(|lsn| OpenRecords { lsn, indexes: 1..3, attempts: 1, ..OpenRecords::default() })
            .to_vec();
        let snapshot = Snapshot { end: Part { lsn: 30, first: 4 }, open, schedule: None };
        assert_eq!(
            with_snapshot(at(5), &snapshot, 1),
            Progress { delivered: 29, begun: 4, unacked: 2, first_unscheduled: Some(7), ..at(5) }
        );
        assert_eq!(
            with_snapshot(at(5), &snapshot, 31),
            Progress { delivered: 29, ..at(5) },
            "all is trimmed"
        );
        assert_eq!(with_snapshot(at(30), &snapshot, 1), at(30));
    }
}
