//! Reads a sink's stream within the memory that all sinks of the process share.

use super::batch_cursor::BatchCursor;
use hstream_records::internal::{MemoryPool, ReadMemory, read_bytes};
use hstream_records::tailer::{TailEvent, Tailer};
use hstream_store::{Result, memory};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A sink may keep the batches of one read for this long, even if other sinks wait.
const MIN_KEEP_TIME: Duration = Duration::from_millis(250);

static POOL: LazyLock<Arc<MemoryPool>> = LazyLock::new(|| MemoryPool::new(memory::limit().bytes / 16));

/// A [`Tailer`] whose batches are charged until the caller asks for more.
#[derive(Debug)]
pub(super) struct SinkReader {
    tailer: Tailer,
    memory: ReadMemory,
    read_at: Instant,
}

impl SinkReader {
    pub fn new(tailer: Tailer) -> SinkReader {
        SinkReader { tailer, memory: ReadMemory::new(&POOL), read_at: Instant::now() }
    }

    /// Returns the next event, or `None` if all shards are at their tail. The caller must have dropped the previous batch.
    pub async fn try_next(&mut self) -> Result<Option<TailEvent>> {
        if self.tailer.has_found() {
            return self.tailer.try_next().await;
        }
        self.memory.keep(0);
        if !self.tailer.has_unread() {
            return Ok(None);
        }
        if !self.memory.try_turn(read_bytes()) {
            self.memory.granted().await;
        }
        let event = self.tailer.try_next().await;
        if let Ok(Some(event)) = &event {
            self.memory.keep(event.unpacked_bytes() + self.tailer.buffered_bytes());
        }
        self.memory.end_turn();
        self.read_at = Instant::now();
        event
    }

    /// Waits until there is something to read. Cancel-safe.
    pub async fn ready(&mut self) -> Result<()> {
        self.tailer.readable().await
    }

    /// Resolves when a sink that waits for its destination must call [`SinkReader::release`].
    pub async fn reclaimed(&self) {
        sleep_until(self.read_at + MIN_KEEP_TIME).await;
        self.memory.pool().contended().await;
    }

    /// Frees all batches. They are read again later, from the next record of `current` on.
    pub fn release(&mut self, current: Option<BatchCursor>) {
        self.tailer.unread();
        if let Some(batch) = current
            && let Some((index, _)) = batch.next()
        {
            self.tailer.rewind(batch.shard, batch.lsn, index);
        }
        self.memory.keep(0);
    }
}
