//! Removes the hidden streams of redrives that are acknowledged, abandoned, or whose subscription was deleted.

use super::{HIDDEN_PREFIX, deliver};
use crate::error::{Class, Result};
use crate::stream::Stream;
use crate::subscription::definition::Definition;
use crate::subscription::entries::Entry;
use crate::subscription::live::read_checkpoints;
use crate::subscription::registry::Subscriptions;
use crate::subscription::snapshot::Snapshot;
use hstream_cluster::ownership::Kind;
use hstream_store::{ShardId, concurrently};
use std::collections::HashMap;
use std::sync::Arc;

/// A hidden stream without a subscription is removed at this age. Before, its redrive may still be copying.
const UNUSED_AGE_MS: u64 = 5 * 60 * 1000;

impl Subscriptions {
    /// Removes the hidden streams that are no longer needed at the time `now_ms`. The next call retries any failure.
    pub(in crate::subscription) async fn retire_redrives(&self, now_ms: u64) {
        let hidden = self.streams.with_prefix(HIDDEN_PREFIX);
        if hidden.is_empty() || self.entries.catch_up().await.is_err() {
            return;
        }
        let shard_of = |stream: Arc<Stream>| Some((stream.shards.first()?.id, stream));
        let mut unused: HashMap<ShardId, Arc<Stream>> = hidden.into_iter().filter_map(shard_of).collect();
        for entry in self.entries() {
            let definition = entry.definition();
            for &shard in definition.start.keys() {
                if let Some(stream) = unused.remove(&shard)
                    && self.ownership.is_here(Kind::Subscription, &definition.id)
                    && let Err(error) = self.retire_if_acknowledged(&entry, &stream, shard).await
                {
                    tracing::debug!(subscription = definition.id, %error, "cannot check a redrive");
                }
            }
        }
        for stream in
            unused.values().filter(|stream| now_ms.saturating_sub(stream.created_ms) > UNUSED_AGE_MS)
        {
            if let Err(error) = self.delete_hidden(stream).await {
                tracing::debug!(%error, "cannot remove the records of an unused redrive");
            }
        }
    }

    async fn retire_if_acknowledged(
        &self,
        entry: &Arc<Entry>,
        stream: &Stream,
        shard: ShardId,
    ) -> Result<()> {
        self.log.catch_up(&[shard]).await?;
        let _guard = entry.operation_lock.lock().await;
        // A retry appends under the lock.
        let tail = self.log.tail(shard)?;
        let definition = entry.definition();
        let Some(&first) = definition.start.get(&shard) else { return Ok(()) };
        let checkpoint = read_checkpoints(&definition, &*self.meta).await?.get(&shard).copied();
        if first <= tail && checkpoint.is_none_or(|checkpoint| checkpoint < tail) {
            // The redrive may have stored the definition without learning so.
            deliver(entry, shard, tail);
            return Ok(());
        }
        let (_, claim) = self.to_change(&definition.id).await?;
        let mut reduced = Definition::clone(&*self.settled_definition(entry, &claim).await?);
        // The previous owner may have appended a retry since.
        self.log.catch_up(&[shard]).await?;
        if self.log.tail(shard)? != tail {
            return Ok(());
        }
        reduced.start.remove(&shard);
        let prefixes = [reduced.checkpoints(), reduced.acknowledged(), Snapshot::prefix(&reduced)];
        let mut keys = prefixes.map(|prefix| format!("{prefix}{shard}")).to_vec();
        for prefix in [Snapshot::prefix(&reduced), reduced.acknowledged()] {
            keys.extend(self.meta.list(&format!("{prefix}{shard}/")).await?.into_iter().map(|(key, _)| key));
        }
        entry.redefine(reduced, &[], &*self.meta, &self.ownership, &claim).await?;
        if let Some(live) = entry.live() {
            live.state().remove_temporary_shard(shard);
            live.wake.notify_one();
        }
        self.delete_hidden(stream).await?;
        Ok(concurrently::delete_all(&*self.meta, keys).await?)
    }

    async fn delete_hidden(&self, stream: &Stream) -> Result<()> {
        match self.streams.delete(&stream.name, true, |_| Box::pin(async { Ok(false) })).await {
            Err(error) if error.class() == Some(Class::StreamNotFound) => Ok(()),
            deleted => deleted.map(drop),
        }
    }
}
