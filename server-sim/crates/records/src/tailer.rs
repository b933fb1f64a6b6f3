//! Tails all shards of a stream in round-robin order.

use super::MAX_CONTENT_BYTES;
use super::cursor::{Cursor, Step};
use super::decoder::envelope;
use futures::future::select_all;
use hstream_store::Retry;
use hstream_store::{
    FIRST_LSN, Gap, GapKind, LogStore, Lsn, ReadLimits, Result, ShardId, StoreError, StoredBatch,
};
use hstreamdb_proto::compression::stated_len;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// Limits of one bulk read from a shard. They bound memory use, except that the first batch can be larger.
pub const BULK_READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 1024 * 1024 };
/// Smaller limits, for sampling records from all shards.
pub const SAMPLE_READ_LIMITS: ReadLimits = ReadLimits { max_batches: 8, max_bytes: 64 * 1024 };

/// An item that a [`Tailer`] yields.
#[derive(Debug, PartialEq, Eq)]
pub enum TailEvent {
    /// A batch.
    Batch {
        /// The shard that holds the batch.
        shard: ShardId,
        /// The whole batch.
        batch: StoredBatch,
        /// Number of leading records to skip because they were read earlier.
        skip: u32,
    },
    /// A gap: records that were lost, or trimmed before they were read.
    Missing {
        /// The shard that has the gap.
        shard: ShardId,
        /// The LSN range and cause of the gap.
        gap: Gap,
    },
}

impl TailEvent {
    /// Returns the size of the stored batch, or 0 for a gap.
    pub fn stored_bytes(&self) -> usize {
        if let TailEvent::Batch { batch, .. } = self { batch.bytes.len() } else { 0 }
    }

    /// Returns the size of the batch after decompression if it states one, and at least its stored size.
    pub fn unpacked_bytes(&self) -> usize {
        let TailEvent::Batch { batch, .. } = self else { return 0 };
        let stated =
            envelope(batch).ok().and_then(|packed| stated_len(packed.compression_type(), &packed.payload));
        stated.unwrap_or(0).min(MAX_CONTENT_BYTES).max(batch.bytes.len())
    }
}

/// Reads several shards in turn, each from its own position.
pub struct Tailer {
    log: Arc<dyn LogStore>,
    limits: ReadLimits,
    shards: Vec<ShardTailer>,
    next_shard: usize,
    found: VecDeque<TailEvent>,
}

impl fmt::Debug for Tailer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tailer").field("shards", &self.shards).field("found", &self.found.len()).finish()
    }
}

#[derive(Debug)]
struct ShardTailer {
    cursor: Cursor,
    /// LSN of the starting batch, and the number of its records to skip.
    begun: (Lsn, u32),
    /// True until the first batch if there was no start position. Trimmed records are then not reported.
    fresh: bool,
}

impl Tailer {
    /// Opens a tailer over the given shards.
    ///
    /// A shard's position is an LSN and the number of records to skip in that batch. A shard without a
    /// position is read from its beginning.
    ///
    /// # Errors
    /// Returns any store error.
    pub fn open(
        log: Arc<dyn LogStore>,
        shards: impl Iterator<Item = (ShardId, Option<(Lsn, u32)>)>,
        limits: ReadLimits,
    ) -> Result<Tailer> {
        let shards = shards.map(|(shard, start)| {
            let begun = start.unwrap_or((FIRST_LSN, 0));
            Ok(ShardTailer {
                cursor: Cursor::open(&*log, shard, begun.0, None)?,
                begun,
                fresh: start.is_none(),
            })
        });
        let shards = shards.collect::<Result<_>>()?;
        Ok(Tailer { log, limits, shards, next_shard: 0, found: VecDeque::new() })
    }

    /// Returns the next event, or `None` if all shards are at their tail.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn try_next(&mut self) -> Result<Option<TailEvent>> {
        self.look().await?;
        Ok(self.found.pop_front())
    }

    /// Returns whether an event is already buffered.
    pub fn has_found(&self) -> bool {
        !self.found.is_empty()
    }

    /// Waits until an event is available. This method is cancel safe.
    ///
    /// # Errors
    /// Returns any store error, including [`StoreError::ShardNotFound`] if the stream is deleted.
    pub async fn ready(&mut self) -> Result<()> {
        self.look().await?;
        while self.found.is_empty() {
            self.readable().await?;
            self.look().await?;
        }
        Ok(())
    }

    /// Returns whether an event is buffered, or a read may find one.
    pub fn has_unread(&mut self) -> bool {
        self.has_found() || self.shards.iter_mut().any(|shard| shard.has_unread(&*self.log))
    }

    /// Waits until [`Tailer::has_unread`] is true, without reading. This method is cancel safe.
    ///
    /// # Errors
    /// [`StoreError::ShardNotFound`] if the stream is deleted.
    pub async fn readable(&mut self) -> Result<()> {
        while !self.has_unread() {
            if self.shards.is_empty() {
                return std::future::pending().await;
            }
            select_all(self.shards.iter_mut().map(|shard| Box::pin(shard.cursor.wait()))).await.0?;
        }
        Ok(())
    }

    /// Returns the size of the buffered batches.
    pub fn buffered_bytes(&self) -> usize {
        self.found.iter().map(TailEvent::stored_bytes).sum()
    }

    /// Frees the buffered batches. They are read again later.
    pub fn unread(&mut self) {
        // They come from one read, whose gap precedes them.
        for event in std::mem::take(&mut self.found) {
            match event {
                TailEvent::Batch { shard, batch, skip } => return self.rewind(shard, batch.lsn, skip),
                gap @ TailEvent::Missing { .. } => self.found.push_back(gap),
            }
        }
    }

    /// Returns to a record of the shard's last batch. No batch may be buffered.
    pub fn rewind(&mut self, shard: ShardId, lsn: Lsn, skip: u32) {
        if let Some(shard) = self.shards.iter_mut().find(|one| one.cursor.shard == shard) {
            shard.cursor.back_to(lsn);
            shard.begun = (lsn, skip);
        }
    }

    /// Reads the shards in turn until one yields an event.
    async fn look(&mut self) -> Result<()> {
        for _ in 0..self.shards.len() {
            if !self.found.is_empty() {
                break;
            }
            if self.shards.get_mut(self.next_shard).is_some_and(|shard| !shard.cursor.is_at_tail()) {
                let (later, next) = self.shards.split_at(self.next_shard);
                let mut reads = next.iter().chain(later).map(|shard| shard.cursor.position());
                self.log.prefetch(&mut reads, self.limits);
            }
            let Some(shard) = self.shards.get_mut(self.next_shard) else { break };
            shard.read(&*self.log, self.limits, &mut self.found).await?;
            self.next_shard = (self.next_shard + 1) % self.shards.len();
        }
        Ok(())
    }
}

impl ShardTailer {
    fn has_unread(&mut self, log: &dyn LogStore) -> bool {
        let shard = self.cursor.shard;
        let is_empty =
            || matches!((log.trim_point(shard), log.tail(shard)), (Ok(first), Ok(last)) if first > last);
        self.cursor.has_unread() && !(self.fresh && is_empty())
    }

    async fn read(
        &mut self,
        log: &dyn LogStore,
        limits: ReadLimits,
        found: &mut VecDeque<TailEvent>,
    ) -> Result<()> {
        if self.cursor.is_at_tail() {
            return Ok(());
        }
        let mut tries = Retry::default();
        let step = loop {
            match self.cursor.step(log, limits).await {
                // A replicated store is briefly unreachable during leader elections, so retry.
                Err(StoreError::Unreachable(_)) if tries.again().await => {}
                step => break step?,
            }
        };
        let shard = self.cursor.shard;
        if let Some(gap) = self.cursor.gap() {
            match gap.kind {
                GapKind::Trimmed if self.fresh => {}
                _ => found.push_back(TailEvent::Missing { shard, gap }),
            }
        }
        if let Step::Batches(batches) = step {
            for batch in batches {
                self.fresh = false;
                let skip = if batch.lsn == self.begun.0 { self.begun.1 } else { 0 };
                found.push_back(TailEvent::Batch { shard, batch, skip });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_store::disk::FaultDisk;
    use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
    use hstream_store::{NewBatch, ShardSpec};

    async fn next(tailer: &mut Tailer) -> (Lsn, u32) {
        match tailer.try_next().await.unwrap() {
            Some(TailEvent::Batch { batch, skip, .. }) => (batch.lsn - FIRST_LSN, skip),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn freed_batches_are_read_again_from_the_same_record() {
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        let store = EmbeddedStore::open(Arc::new(FaultDisk::new()), options).await.unwrap();
        let log = store.log();
        log.create_shards(&[ShardSpec { shard: 1, retention_secs: 0, replicas: 1 }]).await.unwrap();
        for _ in 0..3 {
            log.append(1, NewBatch { bytes: "batch".into(), records: 9, producer: None }).await.unwrap();
        }
        let mut tailer =
            Tailer::open(log, [(1, Some((FIRST_LSN, 2)))].into_iter(), BULK_READ_LIMITS).unwrap();
        tailer.ready().await.unwrap();
        tailer.unread();
        assert_eq!([next(&mut tailer).await, next(&mut tailer).await], [(0, 2), (1, 0)]);
        tailer.unread();
        tailer.rewind(1, FIRST_LSN + 1, 7);
        tailer.readable().await.unwrap();
        assert_eq!(tailer.buffered_bytes(), 0);
        assert_eq!([next(&mut tailer).await, next(&mut tailer).await], [(1, 7), (2, 0)]);
        assert!(!tailer.has_unread());
    }
}
