//! Copies idempotency keys to the key log, a hidden stream with one shard for each shard of its stream.
//!
//! The keys then outlive a trim, and a node loads them without reading the records.

use super::keyed_batch::{KeyPage, KeyedBatch};
use super::scan::KeyScan;
use crate::error::Result;
use crate::stream::{Stream, Streams};
use hstream_store::condition::Priority;
use hstream_store::{Lsn, NewBatch, ReadLimits, ShardId, concurrently};
use prost::Message as _;
use tonic::Code;

const MAX_PAGE_BYTES: usize = 256 << 10;
/// Upper bound of the bytes that a page needs for each batch, beyond the batch's own encoding.
const PAGE_OVERHEAD: usize = 16;
/// Maximum number of batches copied from an index while appends wait for it.
const MAX_COPIED_BATCHES: usize = 16;

impl Streams {
    /// Trims shards, and keeps the idempotency keys of the removed batches.
    ///
    /// If the keys cannot be saved, it trims only with `force` or on a full store.
    pub(crate) async fn trim_keeping_keys(
        &self,
        stream: &Stream,
        points: &[(ShardId, Lsn)],
        force: bool,
    ) -> Result<()> {
        let log = self.uncounted_log();
        // Concurrent trims share disk syncs.
        let trim = || concurrently::try_all(points.iter().map(|&(shard, up_to)| log.trim(shard, up_to)));
        let save = || {
            concurrently::try_all(points.iter().map(|&(shard, up_to)| self.save_keys(shard, up_to, false)))
        };
        if self.has_keys(stream).await
            && let Err(error) = save().await
        {
            let is_full = error.to_wire().0 == Code::ResourceExhausted || log.figures().free_bytes == Some(0);
            if !force && !is_full {
                return Err(error);
            }
            // The indexes keep the keys until the trim has freed space for them.
            let loads = points.iter().map(|&(shard, up_to)| async move {
                self.keys.of(stream.id, shard).lock().await.catch_up(self, up_to).await
            });
            let are_loaded = concurrently::all(loads).await.iter().all(|loaded| *loaded == Ok(true));
            trim().await?;
            if save().await.is_err() || !are_loaded {
                tracing::warn!(stream = stream.name, %error, "cannot save the idempotency keys of trimmed records; their duplicates may be stored");
            }
            return Ok(());
        }
        Ok(trim().await.map(drop)?)
    }

    /// Ensures that the key log has the keys of a shard up to an LSN. A checkpoint also records a stretch without keys.
    pub(super) async fn save_keys(&self, shard: ShardId, up_to: Lsn, is_checkpoint: bool) -> Result<()> {
        let mut page = KeyPage { through: self.saved_through(shard).await?, batches: Vec::new() };
        let mut bytes = 0;
        let up_to = up_to.min(self.uncounted_log().tail(shard)?);
        let max_bytes = self.max_batch_bytes().min(MAX_PAGE_BYTES);
        let mut scan = None;
        if page.through >= up_to {
            return Ok(());
        }
        // A trim removes more than the keys that it saves.
        let priority = if is_checkpoint { Priority::Normal } else { Priority::Freeing };
        while page.through < up_to {
            let (batches, through) = self.keys_after(shard, page.through, &mut scan).await?;
            for batch in batches.into_iter().take_while(|batch| batch.lsn <= up_to) {
                let added = batch.encoded_len() + PAGE_OVERHEAD;
                if bytes > 0 && bytes + added > max_bytes {
                    self.write_page(shard, &std::mem::take(&mut page), priority).await?;
                    bytes = 0;
                }
                (page.through, bytes) = (batch.lsn, bytes + added);
                page.batches.push(batch);
            }
            page.through = through.min(up_to);
        }
        if bytes > 0 || is_checkpoint { self.write_page(shard, &page, priority).await } else { Ok(()) }
    }

    /// Returns the next keys after an LSN, and the LSN up to which they are complete. Beyond the index, it uses `scan`.
    async fn keys_after(
        &self,
        shard: ShardId,
        after: Lsn,
        scan: &mut Option<KeyScan>,
    ) -> Result<(Vec<KeyedBatch>, Lsn)> {
        let shared = self.keys.shards.lock().get(&shard).cloned();
        if let Some(shared) = shared.filter(|_| scan.is_none()) {
            let known = shared.lock().await;
            if after < known.through() {
                let mut rest = known.index.batches_after(after);
                let batches = rest.by_ref().take(MAX_COPIED_BATCHES).cloned().collect();
                return Ok((batches, rest.next().map_or(known.through(), |next| next.lsn - 1)));
            }
        }
        let position = match *scan {
            Some(position) => position,
            None => KeyScan::after(self, shard, after).await?,
        };
        let (batches, next) = position.read(self).await?;
        Ok((batches, scan.insert(next).through))
    }

    /// Returns the position of the last page of a shard's key log, or 0.
    async fn saved_through(&self, shard: ShardId) -> Result<Lsn> {
        let Some(pages) = self.find_key_log(shard).await? else { return Ok(0) };
        let log = self.uncounted_log();
        let last = log
            .read(pages, log.tail(pages)?, ReadLimits { max_batches: 1, max_bytes: 0 })
            .await?
            .batches
            .pop();
        Ok(last.and_then(|last| KeyPage::decode(last.bytes).ok()).map_or(0, |page| page.through))
    }

    async fn write_page(&self, shard: ShardId, page: &KeyPage, priority: Priority) -> Result<()> {
        let batch = NewBatch { bytes: page.encode_to_vec().into(), records: 1, producer: None };
        self.uncounted_log().append_if(self.prepare_key_log(shard).await?, batch, priority.into()).await?;
        Ok(())
    }
}
