//! Reads the idempotency keys of a shard in log order, from its key log and from its batches.

use super::keyed_batch::{KeyPage, KeyedBatch};
use crate::error::Result;
use crate::stream::Streams;
use hstream_store::memory::scaled;
use hstream_store::{Lsn, ReadChunk, ReadLimits, ShardId, StoreError};
use prost::Message as _;

const MAX_READ_BYTES: usize = 2 << 20;
const MAX_READ_BATCHES: usize = 4096;

/// A position in the keys of a shard.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeyScan {
    shard: ShardId,
    /// All keys of the window up to this LSN have been read.
    pub(super) through: Lsn,
    /// The batches up to this LSN are gone or older than the window, so only the key log can have keys of them.
    unreadable_through: Lsn,
    /// The shard and the LSN of the next page, while the key log is being read.
    next_page: Option<(ShardId, Lsn)>,
}

impl KeyScan {
    /// Starts after an LSN, or at the beginning of the window if that is later.
    pub(super) async fn after(streams: &Streams, shard: ShardId, through: Lsn) -> Result<Self> {
        let log = streams.uncounted_log();
        log.catch_up(&[shard]).await?;
        let first = log.find_time(shard, streams.window_start_ms(shard)?).await?;
        KeyScan { shard, through, unreadable_through: 0, next_page: None }.skipping(streams, first - 1).await
    }

    /// Continues in the key log. Keys are saved before their trim, so it has those of any gap that was just found.
    async fn skipping(self, streams: &Streams, unreadable_through: Lsn) -> Result<Self> {
        let mut next_page = None;
        if let Some(pages) = streams.find_key_log(self.shard).await? {
            let log = streams.uncounted_log();
            let start_ms = streams.window_start_ms(self.shard)?;
            // Another node may have saved keys that this one has not observed.
            log.catch_up(&[self.shard]).await?;
            next_page = Some((pages, log.find_time(pages, start_ms).await?));
        }
        Ok(KeyScan { unreadable_through, next_page, ..self })
    }

    /// Passes the batches that need no read.
    pub(super) fn skip_keyless(&mut self, streams: &Streams) -> Result<()> {
        if self.next_page.is_none() {
            let after = self.through.max(self.unreadable_through);
            self.through = streams.uncounted_log().keyless_through(self.shard, after)?;
        }
        Ok(())
    }

    /// Reads the next keys, which may be none. Returns them with the position after them.
    pub(super) async fn read(mut self, streams: &Streams) -> Result<(Vec<KeyedBatch>, KeyScan)> {
        let log = streams.uncounted_log();
        let limits = ReadLimits { max_batches: MAX_READ_BATCHES, max_bytes: scaled(MAX_READ_BYTES) };
        let _permit = streams.keys.reads.acquire().await;
        self.skip_keyless(streams)?;
        let mut found = Vec::new();
        let tail = log.tail(self.shard)?;
        if let Some((pages, from)) = self.next_page {
            let ReadChunk { batches, next, .. } = log.read(pages, from, limits).await?;
            self.next_page = (next > from).then_some((pages, next));
            for page in batches.into_iter().filter_map(|stored| KeyPage::decode(stored.bytes).ok()) {
                // The pages of two nodes can overlap.
                let unread = self.through + 1..=page.through.min(tail);
                found.extend(page.batches.into_iter().filter(|batch| unread.contains(&batch.lsn)));
                self.through = self.through.max(*unread.end());
            }
        } else {
            let chunk = log.read(self.shard, self.through + 1, limits).await?;
            if chunk.next <= self.through + 1 && self.through < tail {
                return Err(StoreError::Unreachable(
                    "a read of idempotency keys ended before the tail".into(),
                )
                .into());
            }
            if let Some(gap) = chunk.gap {
                return Ok((found, self.skipping(streams, gap.to).await?));
            }
            found.extend(chunk.batches.into_iter().filter_map(KeyedBatch::of_stored));
            self.through = chunk.next - 1;
        }
        let start_ms = streams.window_start_ms(self.shard)?;
        found.retain(|batch| batch.time_ms >= start_ms);
        Ok((found, self))
    }
}
