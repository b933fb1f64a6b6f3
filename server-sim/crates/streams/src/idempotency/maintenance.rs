//! The periodic work on idempotency keys: it frees the memory of expired keys, and writes checkpoints.

use super::registry::SharedKeys;
use crate::error::Result;
use crate::stream::Streams;
use futures::StreamExt as _;
use hstream_store::{Lsn, ShardId};
use std::sync::{Arc, Weak};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(5);
/// After this time without a keyed append, an index stops following its shard, and is dropped once it is empty.
const MAX_IDLE: Duration = Duration::from_secs(60);
/// A checkpoint is due after this many bytes of batches, which a node would otherwise read to load the keys.
const CHECKPOINT_BYTES: u64 = 16 << 20;
/// A checkpoint omits younger batches. In an online backup, the key log must not be ahead of the records.
const CHECKPOINT_AGE_MS: u64 = 10_000;
/// Maximum number of shards processed concurrently.
const MAX_CONCURRENT_SHARDS: usize = 8;

impl Streams {
    /// Runs until the catalog is dropped.
    pub(crate) async fn keep_maintaining_keys(streams: Weak<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Some(streams) = streams.upgrade() else { return };
            streams.maintain_keys(CHECKPOINT_BYTES).await;
        }
    }

    /// Runs one round.
    pub(super) async fn maintain_keys(&self, checkpoint_bytes: u64) {
        let shards = self.keys.shards.lock().clone();
        let rounds = futures::stream::iter(shards).map(|(shard, shared)| async move {
            if let Err(error) = self.maintain_shard_keys(shard, &shared, checkpoint_bytes).await {
                tracing::debug!(shard, %error, "cannot write a checkpoint of the idempotency keys yet");
            }
        });
        rounds.buffer_unordered(MAX_CONCURRENT_SHARDS).collect::<()>().await;
        self.keys.shards.lock().retain(|shard, shared| {
            let is_unused = Arc::strong_count(shared) == 1
                && shared
                    .try_lock()
                    .is_ok_and(|known| known.index.is_empty() && known.last_used.elapsed() > MAX_IDLE);
            !is_unused && self.live_stream_of(*shard).is_ok()
        });
        self.keys.shares.lock().retain(|stream, _| self.by_id(*stream).is_some());
        if let Err(error) = self.remove_unused_key_logs().await {
            tracing::debug!(%error, "cannot remove the idempotency keys of a deleted stream yet");
        }
    }

    async fn maintain_shard_keys(
        &self,
        shard: ShardId,
        shared: &SharedKeys,
        checkpoint_bytes: u64,
    ) -> Result<()> {
        let (saved, through) = {
            let mut known = shared.lock().await;
            known.index.expire(self.window_start_ms(shard)?);
            let up_to = if known.last_used.elapsed() > MAX_IDLE { 0 } else { Lsn::MAX };
            known.catch_up(self, up_to).await?;
            (known.saved_through, known.through())
        };
        let log = self.uncounted_log();
        if saved < through && log.measure(shard, saved).await?.bytes >= checkpoint_bytes {
            let young = log.find_time(shard, self.now_ms().saturating_sub(CHECKPOINT_AGE_MS)).await?;
            let up_to = through.min(young - 1);
            self.save_keys(shard, up_to, true).await?;
            shared.lock().await.saved_through = up_to;
        }
        Ok(())
    }
}
