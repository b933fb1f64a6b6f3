//! The catalog's part of idempotency keys: a stream's window and its key log.

use super::super::index::{Altered, live_key};
use super::super::{Stream, StreamId};
use super::{NewStream, RetentionChange, Streams, not_found};
use crate::error::{Class, Result, ServerError};
use futures::FutureExt as _;
use hstream_store::append_time::{MAX_CLOCK_SKEW_MS, is_ahead};
use hstream_store::{ShardId, StoreError};
use hstreamdb_proto::annotations::{DEFAULT_WINDOW_SECS, MAX_WINDOW_SECS};
use std::sync::Arc;

/// The name of a key log is this prefix and the id of its stream.
const KEY_LOG_PREFIX: &str = ".keys-";

/// Returns the longest window of a stream. The store expires records without saving their keys.
fn max_window_secs(backlog_secs: u32) -> u32 {
    if backlog_secs == 0 { MAX_WINDOW_SECS } else { backlog_secs.min(MAX_WINDOW_SECS) }
}

impl Stream {
    /// Returns the name that the stream's key log has, whenever it has one.
    pub fn key_log_name(&self) -> String {
        format!("{KEY_LOG_PREFIX}{}", self.id)
    }
}

impl Streams {
    /// Sets the size limit of a batch with its annotations. Only the first call has an effect.
    pub fn set_max_batch_bytes(&self, bytes: usize) {
        let _ = self.max_batch_bytes.set(bytes);
    }

    pub(crate) fn max_batch_bytes(&self) -> usize {
        self.max_batch_bytes.get().copied().unwrap_or(usize::MAX)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        (self.clock)()
    }

    /// Returns the stream of a shard that accepts appends.
    pub(crate) fn live_stream_of(&self, shard: ShardId) -> Result<Arc<Stream>, StoreError> {
        self.by_shard(shard).filter(|stream| !stream.archived).ok_or(StoreError::ShardNotFound(shard))
    }

    /// Validates the chosen window of a stream with this retention.
    ///
    /// # Errors
    /// The window is out of range.
    pub fn check_window(&self, window_secs: Option<u32>, backlog_secs: u32) -> Result<()> {
        let Some(secs) = window_secs else { return Ok(()) };
        let max = max_window_secs(backlog_secs);
        if !(1..=max).contains(&secs) {
            let bound = if max == backlog_secs { "the stream's retention time" } else { "7 days" };
            let text =
                format!("the idempotency window is {secs} seconds, but must be 1 to {max}, which is {bound}");
            return Err(ServerError::new(Class::InvalidRequest, text));
        }
        Ok(())
    }

    fn settings_of(&self, stream: &Stream) -> Altered {
        let index = self.read();
        let named = index.entry(&stream.name).filter(|named| named.stream.id == stream.id);
        named.and_then(|named| named.altered).unwrap_or_default()
    }

    /// Returns the time for which a stream remembers an idempotency key.
    pub fn idempotency_window_secs(&self, stream: &Stream) -> u32 {
        let chosen = self.settings_of(stream).idempotency_window_secs;
        chosen.unwrap_or(DEFAULT_WINDOW_SECS).min(max_window_secs(stream.backlog_secs))
    }

    /// Like [`Streams::idempotency_window_secs`], unless the stream has the default.
    pub fn chosen_window_secs(&self, stream: &Stream) -> Option<u32> {
        self.settings_of(stream).idempotency_window_secs.map(|_| self.idempotency_window_secs(stream))
    }

    /// Returns the append time of the oldest batch of a shard whose keys count.
    pub(crate) fn window_start_ms(&self, shard: ShardId) -> Result<u64> {
        let stream = self.live_stream_of(shard)?;
        let now_ms = self.now_ms();
        let start_ms = now_ms.saturating_sub(u64::from(self.idempotency_window_secs(&stream)) * 1000);
        let since_ms =
            self.settings_of(&stream).keys_since_ms.filter(|since_ms| !is_ahead(*since_ms, now_ms));
        Ok(start_ms.max(since_ms.unwrap_or(0).saturating_sub(MAX_CLOCK_SKEW_MS)))
    }

    /// Records that the stream of a shard has keys, so that trims look for them. Call this before storing one.
    pub(crate) async fn begin_keys(&self, shard: ShardId) -> Result<()> {
        let stream = self.live_stream_of(shard)?;
        let is_marked = || self.settings_of(&stream).keys_since_ms.is_some();
        let _preparing = if is_marked() { None } else { Some(self.keys.preparing.lock().await) };
        if is_marked() {
            return Ok(());
        }
        let updated = self.update(&stream.name, |entry| {
            if entry.stream.id != stream.id {
                return Err(not_found(&stream.name));
            }
            entry.altered.get_or_insert_default().keys_since_ms.get_or_insert(self.now_ms());
            Ok(())
        });
        updated.await.map(drop)
    }

    /// Returns whether a live stream has ever had keys.
    pub(crate) async fn has_keys(&self, stream: &Stream) -> bool {
        let is_marked = || !stream.archived && self.settings_of(stream).keys_since_ms.is_some();
        // A full store may not confirm the entry, but it accepts no first key either.
        is_marked() || (self.index.fetch(&live_key(&stream.name)).await.is_ok() && is_marked())
    }

    /// Returns the retention of a stream's key log, and its shard for `shard`, from the mirror.
    fn key_log(&self, stream: &Stream, shard: ShardId) -> Option<(u32, ShardId)> {
        let key_log = self.read().entry(&stream.key_log_name())?.stream.clone();
        Some((key_log.backlog_secs, key_log.shard_of(stream.shard(shard)?.start)?.id))
    }

    /// Returns the shard that has the saved keys of `shard`, with all earlier appends of any node.
    pub(crate) async fn find_key_log(&self, shard: ShardId) -> Result<Option<ShardId>> {
        let stream = self.live_stream_of(shard)?;
        if self.key_log(&stream, shard).is_none() {
            self.index.fetch(&live_key(&stream.key_log_name())).await?;
        }
        let Some((_, pages)) = self.key_log(&stream, shard) else { return Ok(None) };
        self.log.catch_up(&[pages]).await?;
        Ok(Some(pages))
    }

    /// Returns the shard to which the keys of `shard` are saved. Creates the key log, or adapts it to the window.
    pub(crate) async fn prepare_key_log(&self, shard: ShardId) -> Result<ShardId> {
        let stream = self.live_stream_of(shard)?;
        let name = stream.key_log_name();
        let backlog_secs = self.idempotency_window_secs(&stream);
        let _preparing = self.keys.preparing.lock().await;
        match self.key_log(&stream, shard) {
            Some((secs, _)) if secs == backlog_secs => {}
            Some(_) => {
                let change = RetentionChange { backlog_secs: Some(backlog_secs), retention_bytes: None };
                self.apply_retention(&self.store_change(&name, change, None, || Ok(())).await?).await?;
            }
            None => {
                let replication_factor = Some(stream.replication_factor);
                let shard_count = stream.shards.len() as u32;
                let new = NewStream { name: name.clone(), replication_factor, backlog_secs, shard_count };
                if let Err(error) = self.create(new).await
                    && error.class() != Some(Class::StreamExists)
                {
                    return Err(error);
                }
            }
        }
        self.key_log(&stream, shard).map(|(_, pages)| pages).ok_or_else(|| not_found(&name))
    }

    /// Deletes the key logs of deleted streams.
    pub(crate) async fn remove_unused_key_logs(&self) -> Result<()> {
        for key_log in self.with_prefix(KEY_LOG_PREFIX) {
            let id = key_log.name.strip_prefix(KEY_LOG_PREFIX).and_then(|id| id.parse().ok());
            let is_unused = || id.is_some_and(|id| self.by_id(StreamId(id)).is_none());
            if is_unused() && self.catch_up().await.is_ok() && is_unused() {
                self.delete(&key_log.name, true, |_| async { Ok(false) }.boxed()).await?;
            }
        }
        Ok(())
    }
}
