//! Reads a sink's stream within the memory that all sinks of the process share.

use super::batch_cursor::BatchCursor;
use super::time_order::TimeOrder;
use hstream_records::tailer::{TailEvent, Tailer};
use hstream_records::{MemoryPool, ReadMemory, read_bytes};
use hstream_store::{Result, memory};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A sink may keep the batches of one read for this long, even if other sinks wait.
const MIN_KEEP_TIME: Duration = Duration::from_millis(250);

static POOL: LazyLock<Arc<MemoryPool>> = LazyLock::new(|| MemoryPool::new(memory::limit().bytes / 16));

/// Returns the memory of all sinks.
pub(super) fn pool() -> &'static Arc<MemoryPool> {
    &POOL
}

/// Resolves when a sink that waits for its destination must free the batches that it has read at `read_at`.
pub(super) async fn reclaimed(read_at: Instant) {
    sleep_until(read_at + MIN_KEEP_TIME).await;
    POOL.contended().await;
}

/// The order in which shards are read.
#[derive(Debug)]
pub(super) enum Shards {
    InTurn(Tailer),
    ByTime(TimeOrder),
}

/// Calls a method that both kinds of [`Shards`] have.
macro_rules! shards {
    ($reader:ident.$($call:tt)+) => {
        match &mut $reader.shards {
            Shards::InTurn(shards) => shards.$($call)+,
            Shards::ByTime(shards) => shards.$($call)+,
        }
    };
}

/// A reader whose batches are charged until the caller asks for more.
#[derive(Debug)]
pub(super) struct SinkReader {
    shards: Shards,
    memory: ReadMemory,
    read_at: Instant,
}

impl SinkReader {
    pub fn new(shards: Shards) -> SinkReader {
        SinkReader { shards, memory: ReadMemory::new(&POOL), read_at: Instant::now() }
    }

    pub fn is_by_time(&self) -> bool {
        matches!(self.shards, Shards::ByTime(_))
    }

    /// Returns the next event, or `None` if all shards are at their tail. The caller must have dropped the previous
    /// batch.
    pub async fn try_next(&mut self) -> Result<Option<TailEvent>> {
        if shards!(self.has_found()) {
            return shards!(self.try_next().await);
        }
        self.memory.keep(0);
        if !shards!(self.has_unread()) {
            return Ok(None);
        }
        if !self.memory.try_turn(read_bytes()) {
            self.memory.granted().await;
        }
        let event = shards!(self.try_next().await);
        if let Ok(Some(event)) = &event {
            self.memory.keep(event.unpacked_bytes() + shards!(self.buffered_bytes()));
        }
        self.memory.end_turn();
        self.read_at = Instant::now();
        event
    }

    /// Waits until there is something to read. Cancel-safe.
    pub async fn ready(&mut self) -> Result<()> {
        shards!(self.readable().await)
    }

    /// Resolves when a sink that waits for its destination must call [`SinkReader::release`].
    pub async fn reclaimed(&self) {
        reclaimed(self.read_at).await;
    }

    /// Frees all batches. They are read again later, from the next record of `current` on.
    pub fn release(&mut self, current: Option<BatchCursor>) {
        shards!(self.unread());
        if let Some(batch) = current
            && let Some((index, _)) = batch.next()
        {
            shards!(self.rewind(batch.shard, batch.lsn, index));
        }
        self.memory.keep(0);
    }
}
