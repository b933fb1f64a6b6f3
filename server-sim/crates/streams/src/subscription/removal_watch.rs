//! The periodic task that counts and logs the records that retention or a trim removes before a subscription reads them.
//!
//! The node that owns a subscription, or would own it, counts for it, with or without consumers. The dispatcher adds
//! the records that it has read but cannot deliver any more.

use super::definition::Definition;
use super::entries::Entry;
use super::registry::Subscriptions;
use super::removals::{ReadCursor, Reads, Sample, Samples};
use super::state::Progress;
use crate::error::Result;
use futures::StreamExt as _;
use futures::future::join_all;
use hstream_cluster::ownership::Kind;
use hstream_store::background;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

/// Interval between two samples of a subscription.
const INTERVAL: Duration = Duration::from_secs(5);
/// Minimum interval between two searches for new subscriptions.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// Minimum interval between two warnings about a subscription.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of subscriptions sampled concurrently.
const MAX_CONCURRENT_SUBSCRIPTIONS: usize = 8;

impl Subscriptions {
    /// Starts the task, which runs until `stop` is cancelled or the registry is dropped.
    #[doc(hidden)]
    pub fn watch_removals(self: &Arc<Self>, stop: CancellationToken) {
        let (subscriptions, changed) = (Arc::downgrade(self), self.redefined.clone());
        let rounds = async move {
            let mut due = Instant::now();
            while let Some(subscriptions) = subscriptions.upgrade() {
                let is_due = Instant::now() >= due;
                subscriptions.count_removals(is_due).await;
                drop(subscriptions);
                if is_due {
                    due = Instant::now() + INTERVAL;
                }
                sleep(MIN_PAUSE).await;
                // A new position needs its first sample before any of its records is removed.
                let _ = timeout_at(due, changed.notified()).await;
            }
        };
        background::spawn(async move { stop.run_until_cancelled(rounds).await });
    }

    /// Returns the number of records that were removed unread since this node started, for the subscriptions that it
    /// counts for or has counted a record for.
    #[doc(hidden)]
    pub fn removed_unread(&self) -> Vec<(Arc<Definition>, u64)> {
        let counted = |entry: Arc<Entry>| {
            let records = entry.stats.removed_unread();
            (records > 0 || entry.removals.lock().samples.is_some()).then(|| (entry.definition(), records))
        };
        self.entries().into_iter().filter_map(counted).collect()
    }

    /// Samples all subscriptions of this node, or only those that have no sample yet.
    pub(super) async fn count_removals(&self, all: bool) {
        let mut entries = self.entries();
        entries.retain(|entry| all || samples_of(entry, &entry.definition(), |_| ()).is_none());
        let rounds = futures::stream::iter(entries).map(|entry| async move {
            let definition = entry.definition();
            // Clients use a subscription with an empty window only to retain data.
            if definition.max_unacked() == 0 || !self.ownership.is_here(Kind::Subscription, &definition.id) {
                entry.removals.lock().samples = None;
            } else if let Err(error) = self.sample(&entry, &definition).await {
                tracing::debug!(subscription = definition.id, %error, "cannot count removed records yet");
            }
            warn(&entry, &definition);
            // A sample can cover many shards without suspending.
            tokio::task::yield_now().await;
        });
        rounds.buffer_unordered(MAX_CONCURRENT_SUBSCRIPTIONS).collect().await
    }

    async fn sample(&self, entry: &Entry, definition: &Definition) -> Result<()> {
        let first = || Samples { incarnation: definition.incarnation, ..Samples::default() };
        let mut samples = samples_of(entry, definition, Samples::clone).unwrap_or_else(first);
        let cursors = self.cursors(entry, definition, &mut samples.stored).await?;
        let offsets = join_all(cursors.iter().map(|at| self.log.record_offset(at.shard, at.position))).await;
        let mut losses = Vec::new();
        for (cursor, offset) in cursors.into_iter().zip(offsets) {
            // The next sample of an unavailable shard covers this interval too.
            let Ok(Some(offset)) = offset else { continue };
            let earlier = samples.by_shard.get(&cursor.shard).copied();
            match (Sample::next(earlier.as_ref(), cursor, offset), earlier) {
                ((sample, removed @ 1..), Some(earlier)) => losses.push((earlier, sample, removed)),
                ((sample, _), _) => _ = samples.by_shard.insert(cursor.shard, sample),
            }
        }
        if !losses.is_empty() {
            // Another node may have served the subscription since its cursors were read.
            samples.stored = None;
            let now = self.cursors(entry, definition, &mut samples.stored).await?;
            let now: HashMap<_, _> = now.into_iter().map(|cursor| (cursor.shard, cursor)).collect();
            let has_moved = entry.definition().incarnation != definition.incarnation;
            for (earlier, sample, removed) in losses {
                let shard = sample.cursor.shard;
                if !has_moved && now.get(&shard).is_some_and(|now| sample.is_confirmed(&earlier, now)) {
                    entry.stats.count_removed_unread(removed);
                    samples.by_shard.insert(shard, sample);
                }
            }
        }
        entry.removals.lock().samples = Some(samples);
        Ok(())
    }

    /// Returns the cursors of the running subscription, or else its `stored` ones, which are read if they are missing.
    async fn cursors(
        &self,
        entry: &Entry,
        definition: &Definition,
        stored: &mut Option<Vec<ReadCursor>>,
    ) -> Result<Vec<ReadCursor>> {
        let live = entry.live().filter(|live| live.owned() && live.incarnation() == definition.incarnation);
        if let Some(live) = live.filter(|live| !live.ended()) {
            *stored = None;
            return Ok(live.state().read_cursors());
        }
        if let Some(cursors) = stored {
            return Ok(cursors.clone());
        }
        let cursor = |Progress { shard, delivered, begun, .. }: Progress| ReadCursor {
            shard,
            position: delivered,
            reads: Reads::after(delivered),
            acked: begun,
        };
        let cursors = self.stored_progress(definition).await?.into_iter().map(cursor).collect();
        Ok(stored.insert(cursors).clone())
    }
}

/// Passes the samples of a subscription to `read`, unless it has none since its last seek.
fn samples_of<T>(entry: &Entry, definition: &Definition, read: impl FnOnce(&Samples) -> T) -> Option<T> {
    entry
        .removals
        .lock()
        .samples
        .as_ref()
        .filter(|samples| samples.incarnation == definition.incarnation)
        .map(read)
}

/// Logs the records that were counted since the last warning, unless that was recent.
fn warn(entry: &Entry, definition: &Definition) {
    let (total, mut removals) = (entry.stats.removed_unread(), entry.removals.lock());
    let records = total - removals.logged.map_or(0, |(_, logged)| logged);
    if records > 0 && removals.logged.is_none_or(|(at, _)| at.elapsed() >= WARNING_INTERVAL) {
        removals.logged = Some((Instant::now(), total));
        tracing::warn!(
            subscription = definition.id,
            stream = definition.stream_name,
            records,
            "retention or a trim removed records before the subscription could deliver them"
        );
    }
}
