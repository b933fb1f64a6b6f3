//! Drains the subscriptions of a deleted stream, and removes them once all records are acknowledged.
//!
//! A force-deleted stream is archived until its subscriptions have drained it. The node that owns a
//! subscription, or would own it, then removes it, even if consumers are attached. The node checks:
//!
//! - when any node deletes a stream,
//! - when the last record of a deleted stream is acknowledged,
//! - when it may have taken over the subscription, and
//! - periodically, because records expire.
//!
//! A node also checks before it creates a subscription whose name a draining one still has. Set-up code can
//! therefore re-create a stream and its subscriptions without waiting.

use super::definition::Definition;
use super::early_acks::EarlyAcks;
use super::entries::Entry;
use super::lag::progress;
use super::live::{read_acknowledged, read_checkpoints};
use super::part::AckedAhead;
use super::registry::Subscriptions;
use super::remove::Reason;
use super::serving::Claiming;
use super::state::Progress;
use crate::error::{Class, Result, ServerError};
use crate::stream::StreamId;
use hstream_cluster::ownership::Kind;
use hstream_store::{Gap, GapKind, ReadLimits, StoreError, background, concurrently};
use std::collections::HashSet;
use std::slice;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// Interval between checks for expired records.
const EXPIRY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How long a creation waits for in-flight acknowledgements and for the old subscription's owner.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between a creation's checks of the old subscription.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Limits of one read when scanning for an unacknowledged record.
const SCAN_LIMITS: ReadLimits = ReadLimits { max_batches: 16, max_bytes: 64 << 10 };

impl Subscriptions {
    /// Starts the task that removes drained subscriptions. It runs until the registry is closed.
    pub fn end_with_streams(self: &Arc<Self>) {
        let news = self.finished.clone();
        self.streams.on_removal({
            let news = news.clone();
            move |_| news.notify_one()
        });
        background::spawn(follow(Arc::downgrade(self), news));
    }

    /// Removes the drained subscriptions that this node owns or would own.
    pub async fn end_finished(self: &Arc<Self>) {
        let deleted = self.streams.archived();
        self.end_finished_of(&deleted.iter().map(|stream| stream.id).collect()).await;
    }

    /// Like [`Subscriptions::end_finished`], for the given deleted streams only.
    pub async fn end_finished_of(self: &Arc<Self>, deleted: &HashSet<StreamId>) {
        if deleted.is_empty() {
            return;
        }
        let mut entries = self.entries();
        entries.retain(|entry| deleted.contains(&entry.definition().stream));
        let checks = entries.into_iter().map(|entry| async move {
            let definition = entry.definition();
            let subscription = &definition.id;
            if !self.ownership.is_here(Kind::Subscription, subscription) {
                return;
            }
            let _guard = entry.ending.lock().await;
            if !self.entry(subscription).is_ok_and(|there| Arc::ptr_eq(&there, &entry)) {
                // A concurrent check removed it.
                return;
            }
            match self.end_if_finished(&entry, Claiming::IfPlacedHere).await {
                Ok(true) => {
                    tracing::info!(subscription, "removed a subscription that has drained its deleted stream")
                }
                Ok(false) => {}
                // The next check retries.
                Err(error) => {
                    tracing::debug!(subscription, %error, "cannot check whether the subscription is drained")
                }
            }
        });
        concurrently::all(checks).await;
    }

    /// Removes a subscription of a deleted stream if it is drained. Returns false if it remains.
    async fn end_if_finished(self: &Arc<Self>, entry: &Arc<Entry>, how: Claiming) -> Result<bool> {
        if self.has_left(entry).await? {
            return Ok(false);
        }
        let definition = entry.definition();
        let claim = self.claim(&definition.id, how).await?;
        // A previous owner may have changed or deleted it.
        self.ownership.settle(&claim).await?;
        self.entries.catch_up().await?;
        match self.entry(&definition.id) {
            Ok(now) if now.definition().is_same(&definition) => {
                self.delete_claimed(now, claim, Reason::Finished).await
            }
            _ => Ok(true),
        }
    }

    /// Returns whether a subscription has stored records that are undelivered or unacknowledged.
    pub(super) async fn has_left(&self, entry: &Entry) -> Result<bool> {
        let live = entry.live().filter(|live| live.owned());
        if let Some(live) = &live {
            live.flush().await?;
        }
        let definition = entry.definition();
        let stored = futures::future::try_join(
            read_checkpoints(&definition, &*self.meta),
            read_acknowledged(&definition, &*self.meta),
        );
        let (checkpoints, acknowledged) = stored.await?;
        let progress = match live {
            Some(live) => live.progress(),
            None => {
                progress(&definition, |shard| (checkpoints.get(&shard).copied(), acknowledged.get(&shard)))
            }
        };
        self.log.catch_up(&definition.start.keys().copied().collect::<Vec<_>>()).await?;
        for progress in progress {
            match self.is_open(&progress, acknowledged.get(&progress.shard)).await {
                Ok(true) => return Ok(true),
                Ok(false) | Err(StoreError::ShardNotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }

    /// Returns whether a shard has a stored record that is not acknowledged.
    pub(super) async fn is_open(
        &self,
        progress: &Progress,
        acked: Option<&AckedAhead>,
    ) -> Result<bool, StoreError> {
        let &Progress { shard, delivered, open, .. } = progress;
        // Records expire in order, so if this batch is trimmed, so are the earlier ones. A lost batch implies
        // nothing about them.
        if let Some(lsn) = open {
            let limits = ReadLimits { max_batches: 1, max_bytes: 0 };
            let gap = self.log.read(shard, lsn, limits).await?.gap;
            if gap.is_none_or(|gap| gap.kind != GapKind::Trimmed) {
                return Ok(true);
            }
        }
        let mut early = EarlyAcks::default();
        for (lsn, records) in acked.into_iter().flatten() {
            early.restore(shard, *lsn, records.clone());
        }
        let tail = self.log.tail(shard)?;
        let mut next = delivered.saturating_add(1);
        let mut lost = Vec::new();
        while next <= tail {
            let chunk = self.log.read(shard, next, SCAN_LIMITS).await?;
            lost.extend(chunk.gap.filter(|gap| gap.kind == GapKind::DataLoss));
            for batch in &chunk.batches {
                let all = 0..batch.records;
                if early.among(shard, batch.lsn, &all) != slice::from_ref(&all) {
                    return Ok(true);
                }
            }
            if chunk.next <= next {
                // The tail is ahead of what the read can see yet.
                return Ok(true);
            }
            next = chunk.next;
        }
        // Log losses only at the end, or every check would repeat them.
        for Gap { from, to, .. } in lost {
            tracing::error!(
                shard,
                from,
                to,
                "records of a deleted stream are lost before they were delivered"
            );
        }
        Ok(false)
    }

    /// Frees a name for a new subscription by removing a drained subscription that has it.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionExists`] if the name remains taken.
    pub(super) async fn make_room(self: &Arc<Self>, id: &str) -> Result<()> {
        let until = Instant::now() + DRAIN_TIMEOUT;
        while let Ok(entry) = self.entry(id) {
            let definition = entry.definition();
            // If the store fails, assume that the stream still exists.
            let is_named = self.streams.is_named(&definition.stream_name, definition.stream).await;
            if is_named.unwrap_or(true) {
                return Err(ServerError::new(Class::SubscriptionExists, id));
            }
            let is_served = || {
                entry.live().is_some_and(|live| live.consumer_count() > 0)
                    || self.ownership.is_elsewhere(Kind::Subscription, id)
            };
            let stays = match self.end_if_finished(&entry, Claiming::Anyhow).await {
                Ok(true) => continue,
                // It was removed meanwhile. Its checkpoints went with it, so its records seemed to be left.
                _ if !self.entry(id).is_ok_and(|now| Arc::ptr_eq(&now, &entry)) => continue,
                // Without a consumer, no acknowledgement can be in flight.
                Ok(false) => !is_served(),
                // It may be in the middle of a deletion, or owned by another node.
                Err(_) => false,
            };
            if stays || Instant::now() >= until {
                return Err(ServerError::new(Class::SubscriptionExists, still_there(&definition)));
            }
            sleep(DRAIN_POLL_INTERVAL).await;
            self.entries.fetch(&Definition::key(id)).await?;
        }
        Ok(())
    }
}

/// Explains why a deleted stream's subscription still has its name, and what to do.
fn still_there(definition: &Definition) -> String {
    let Definition { id, stream_name, .. } = definition;
    format!(
        "subscription {id} still delivers what is left of an earlier stream {stream_name}, which was deleted; \
         acknowledge those records or delete the subscription, and then create it again"
    )
}

async fn follow(subscriptions: Weak<Subscriptions>, news: Arc<Notify>) {
    loop {
        match subscriptions.upgrade().filter(|subscriptions| !subscriptions.is_closed()) {
            Some(subscriptions) => {
                subscriptions.end_finished().await;
                subscriptions.retire_redrives(hstream_store::now_ms()).await;
            }
            None => return,
        }
        // The timeout triggers the periodic check.
        let _ = timeout(EXPIRY_CHECK_INTERVAL, news.notified()).await;
    }
}
