//! The key indexes of the shards that this node appends to.

use super::index::KeyIndex;
use super::keyed_batch::KeyedBatch;
use super::memory::{KeyMemory, KeyUsage, StreamShare};
use super::scan::KeyScan;
use crate::error::Result;
use crate::stream::{Stream, StreamId, Streams};
use hstream_store::{LogThrottle, Lsn, ShardId, memory};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Keys may use the node's memory limit divided by this.
const MEMORY_DIVISOR: usize = 8;
/// Their memory on a system whose limit is unknown.
const BYTES_WITHOUT_LIMIT: usize = 1 << 30;
/// An index numbers its keys with 32 bits.
const MAX_MEMORY_BYTES: u64 = 64 << 30;
/// Maximum number of concurrent reads of keys, which bounds their memory.
const MAX_READS: usize = 16;

/// The lock is fair, so batches reach the store in the order of their arrival.
pub(super) type SharedKeys = Arc<tokio::sync::Mutex<ShardKeys>>;

/// The idempotency keys of a node.
#[derive(Debug)]
pub(crate) struct KeyRegistry {
    memory: Arc<KeyMemory>,
    pub(super) shares: Mutex<HashMap<StreamId, Arc<StreamShare>>>,
    pub(super) shards: Mutex<HashMap<ShardId, SharedKeys>>,
    pub(super) reads: Semaphore,
    pub(super) refusal_warnings: LogThrottle,
    /// Held while the catalog is prepared for a stream's keys, so that many shards cause one write.
    pub(crate) preparing: tokio::sync::Mutex<()>,
}

impl Default for KeyRegistry {
    fn default() -> Self {
        let max = match memory::limit().source {
            memory::LimitSource::Unknown => BYTES_WITHOUT_LIMIT,
            _ => usize::try_from(MAX_MEMORY_BYTES).unwrap_or(usize::MAX),
        };
        KeyRegistry::with_memory((memory::limit().bytes / MEMORY_DIVISOR).min(max))
    }
}

impl KeyRegistry {
    pub(super) fn with_memory(bytes: usize) -> Self {
        let (shares, shards, refusal_warnings, preparing) = Default::default();
        let memory = KeyMemory::new(bytes);
        let reads = Semaphore::new(MAX_READS);
        KeyRegistry { memory, shares, shards, reads, refusal_warnings, preparing }
    }

    /// Returns the keys of a shard, which may not be loaded yet.
    pub(super) fn of(&self, stream: StreamId, shard: ShardId) -> SharedKeys {
        let new = || {
            let share = self
                .shares
                .lock()
                .entry(stream)
                .or_insert_with(|| StreamShare::new(self.memory.clone()))
                .clone();
            let index = KeyIndex::new(share);
            let last_used = Instant::now();
            Arc::new(ShardKeys { shard, index, scan: None, saved_through: 0, last_used }.into())
        };
        self.shards.lock().entry(shard).or_insert_with(new).clone()
    }
}

/// The index of a shard and its position in the log.
#[derive(Debug)]
pub(super) struct ShardKeys {
    shard: ShardId,
    pub(super) index: KeyIndex,
    scan: Option<KeyScan>,
    /// The position of this node's last checkpoint in the key log.
    pub(super) saved_through: Lsn,
    pub(super) last_used: Instant,
}

impl ShardKeys {
    /// Returns the LSN up to which the index has all keys of the window; 0 before it is loaded.
    pub(super) fn through(&self) -> Lsn {
        self.scan.map_or(0, |scan| scan.through)
    }

    /// Indexes the keys up to an LSN or the tail. Returns false if the memory does not suffice.
    ///
    /// The next call continues a cancelled one.
    pub(super) async fn catch_up(&mut self, streams: &Streams, up_to: Lsn) -> Result<bool> {
        if self.scan.is_none() {
            streams.begin_keys(self.shard).await?;
            self.scan = Some(KeyScan::after(streams, self.shard, 0).await?);
        }
        let up_to = up_to.min(streams.uncounted_log().tail(self.shard)?);
        while let Some(scan) = &mut self.scan {
            scan.skip_keyless(streams)?;
            if scan.through >= up_to {
                break;
            }
            let (batches, next) = scan.read(streams).await?;
            if !batches.into_iter().all(|batch| self.push(streams, batch)) {
                return Ok(false);
            }
            self.scan = Some(next);
        }
        Ok(true)
    }

    /// Indexes a batch that this node has stored, which saves reading it.
    pub(super) async fn add_stored(&mut self, streams: &Streams, batch: KeyedBatch) -> Result<()> {
        self.catch_up(streams, batch.lsn - 1).await?;
        if self.through() == batch.lsn - 1 {
            self.push(streams, batch);
        }
        Ok(())
    }

    fn push(&mut self, streams: &Streams, mut batch: KeyedBatch) -> bool {
        // A time from a clock that was ahead would keep all later keys from expiring.
        batch.time_ms = batch.time_ms.min(streams.now_ms());
        let lsn = batch.lsn;
        let fits = self.index.push(batch);
        if fits && let Some(scan) = &mut self.scan {
            scan.through = lsn;
        }
        fits
    }
}

impl Streams {
    /// Returns the statistics of the streams to which this node has appended idempotency keys, in name order.
    pub fn key_usage(&self) -> Vec<(Arc<Stream>, KeyUsage)> {
        let shares = self.keys.shares.lock().clone();
        let usage = shares.into_iter().filter_map(|(id, share)| Some((self.by_id(id)?, share.usage())));
        let mut usage: Vec<_> = usage.filter(|(stream, _)| !stream.archived).collect();
        usage.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        usage
    }
}
