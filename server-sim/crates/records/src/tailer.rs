//! Tails all shards of a stream in round-robin order.

use super::cursor::{Cursor, Step};
use futures::future::select_all;
use hstream_store::Retry;
use hstream_store::{
    FIRST_LSN, Gap, GapKind, LogStore, Lsn, ReadLimits, Result, ShardId, StoreError, StoredBatch,
};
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
        loop {
            self.look().await?;
            if !self.found.is_empty() {
                return Ok(());
            }
            if self.shards.is_empty() {
                return std::future::pending().await;
            }
            select_all(self.shards.iter_mut().map(|shard| Box::pin(shard.cursor.wait()))).await.0?;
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
