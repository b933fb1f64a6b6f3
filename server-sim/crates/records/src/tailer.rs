//! All shards of a stream, followed side by side.

use super::cursor::{Cursor, Step};
use futures::future::select_all;
use hstream_store::Retry;
use hstream_store::{
    FIRST_LSN, Gap, GapKind, LogStore, Lsn, ReadLimits, Result, ShardId, StoreError, StoredBatch,
};
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

/// How much one read takes from a shard, the first batch aside. No more than that is in memory.
pub const BULK_READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 1024 * 1024 };
/// The same for a sample of all shards.
pub const SAMPLE_READ_LIMITS: ReadLimits = ReadLimits { max_batches: 8, max_bytes: 64 * 1024 };

/// What comes next.
#[derive(Debug, PartialEq, Eq)]
pub enum TailEvent {
    /// A batch.
    Batch {
        /// The shard it stands in.
        shard: ShardId,
        /// The whole batch.
        batch: StoredBatch,
        /// How many of its records were read before.
        skip: u32,
    },
    /// Records that cannot be read any more: they were lost, or removed before they were read.
    Missing {
        /// The shard they stood in.
        shard: ShardId,
        /// Where they stood, and why they are missing.
        gap: Gap,
    },
}

/// Shards, each from where it was read to. Every shard gets its turn.
pub struct Tailer {
    log: Arc<dyn LogStore>,
    limits: ReadLimits,
    shards: Vec<ShardTailer>,
    turn: usize,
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
    /// The batch of which some records were read, and how many.
    begun: (Lsn, u32),
    /// Nothing was read before: what was removed from its beginning is not missed.
    fresh: bool,
}

impl Tailer {
    /// Reads each shard from the batch on that is named with it, without so many of its first records; those without one from their
    /// beginning.
    ///
    /// # Errors
    /// What the store reports.
    pub fn open(
        log: Arc<dyn LogStore>,
        shards: impl Iterator<Item = (ShardId, Option<(Lsn, u32)>)>,
        limits: ReadLimits,
    ) -> Result<Tailer> {
        let shards = shards.map(|(shard, place)| {
            let begun = place.unwrap_or((FIRST_LSN, 0));
            Ok(ShardTailer {
                cursor: Cursor::open(&*log, shard, begun.0, None)?,
                begun,
                fresh: place.is_none(),
            })
        });
        let shards = shards.collect::<Result<_>>()?;
        Ok(Tailer { log, limits, shards, turn: 0, found: VecDeque::new() })
    }

    /// What comes next if it is there now.
    ///
    /// # Errors
    /// What the store reports.
    pub async fn try_next(&mut self) -> Result<Option<TailEvent>> {
        self.look().await?;
        Ok(self.found.pop_front())
    }

    /// Whether something comes next that was read already.
    pub fn has_found(&self) -> bool {
        !self.found.is_empty()
    }

    /// Waits until something comes next. Cancellation loses nothing.
    ///
    /// # Errors
    /// What the store reports; [`StoreError::ShardNotFound`] once the stream is deleted.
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

    /// Reads the shards in turn until one of them has something.
    async fn look(&mut self) -> Result<()> {
        for _ in 0..self.shards.len() {
            if !self.found.is_empty() {
                break;
            }
            let Some(shard) = self.shards.get_mut(self.turn) else { break };
            shard.read(&*self.log, self.limits, &mut self.found).await?;
            self.turn = (self.turn + 1) % self.shards.len();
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
                // A store of several machines chooses a new leader now and then, which is no reason to start anew.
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
