//! The store of one machine: a segment log for records and a redb file for metadata, on one [`Disk`].
//!
//! Where to look: `frame` is the format, `shard` the memory of one shard, `entry` where a batch of it is, `queue` and `writer` the way to the
//! disk, `recovery` the start, `segment_index` what makes that short, `compaction` and `scrub` what
//! `housekeeping` does in the background, `log` and `meta` the two traits.
//!
//! In the directory:
//!
//! | name | content |
//! | --- | --- |
//! | `NUMBER-SALT.log` | a segment: frames in the order in which they were appended; the one with the highest number is written |
//! | `NUMBER-SALT-FIRST-GENERATION.log` | a compacted segment: what was left of the segments FIRST to NUMBER |
//! | the same, ending in `.idx` | what stands where in that segment; can be removed at any time |
//! | the same, ending in `.tmp` | a compaction under way |
//! | `meta.redb` | streams, subscriptions, checkpoints |
//! | `format`, `lock` | what wrote the directory, who uses it |

mod compaction;
mod entry;
mod frame;
mod housekeeping;
mod log;
mod meta;
mod options;
mod prefix_sums;
mod queue;
mod recovery;
mod retention_clock;
mod scrub;
mod segment_id;
mod segment_index;
mod segments;
mod shard;
mod shared;
mod snapshot;
#[cfg(test)]
mod tests;
mod time_index;
mod write_buffer;
mod writer;

pub use options::{Clock, EmbeddedOptions};

use super::disk::Disk;
use super::stats::sync_times;
use super::{LogStore, MetaStore, Result, StoreError};
use crate::background;
use log::SegmentLog;
use meta::RedbMeta;
use parking_lot::{Mutex, RwLock};
use queue::Queue;
use retention_clock::RetentionClock;
use shared::{Shared, blocking};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// Both halves of the store, opened together.
#[derive(Debug)]
pub struct EmbeddedStore {
    log: Arc<SegmentLog>,
    meta: Arc<RedbMeta>,
    disk: Arc<dyn Disk>,
    writer: tokio::sync::Mutex<Option<JoinHandle<()>>>,
}

impl EmbeddedStore {
    /// Opens or creates the store on `disk` and recovers what a crash left. Needs a tokio runtime.
    ///
    /// # Errors
    /// [`StoreError::Io`] if the disk cannot be read or written, [`StoreError::Corrupt`] if so much is damaged
    /// that what is left cannot be served.
    pub async fn open(disk: Arc<dyn Disk>, options: EmbeddedOptions) -> Result<EmbeddedStore> {
        let (on, cache) = (Arc::clone(&disk), options.meta_cache_bytes);
        let (log, writer) = open_log(Arc::clone(&disk), options).await?;
        // If this fails the log ends with its last handle.
        let meta = blocking(move || RedbMeta::open(&*on, cache)).await??;
        Ok(EmbeddedStore { log, meta: Arc::new(meta), disk, writer: tokio::sync::Mutex::new(Some(writer)) })
    }

    /// The records of every shard.
    pub fn log(&self) -> Arc<dyn LogStore> {
        Arc::clone(&self.log) as Arc<dyn LogStore>
    }

    /// Everything else.
    pub fn meta(&self) -> Arc<dyn MetaStore> {
        Arc::clone(&self.meta) as Arc<dyn MetaStore>
    }

    /// Makes everything accepted so far durable and gives the directory back. Later calls answer
    /// [`StoreError::Closed`]; closing twice is fine.
    pub async fn close(&self) {
        self.log.shared.queue.close();
        if let Some(thread) = self.writer.lock().await.take() {
            // A writer that panicked has said so and ended the queue.
            let _ = blocking(move || thread.join().is_ok()).await;
        }
        let shared = Arc::clone(&self.log.shared);
        let _ = blocking(move || shared.end_housekeeping()).await;
        self.meta.close().await;
        self.disk.close();
    }
}

/// Opens the log alone and starts its writer.
async fn open_log(
    disk: Arc<dyn Disk>,
    mut options: EmbeddedOptions,
) -> Result<(Arc<SegmentLog>, JoinHandle<()>)> {
    options.segment_bytes = options.segment_bytes.clamp(1, 1 << 30);
    options.queue_bytes = options.queue_bytes.clamp(1 << 10, Semaphore::MAX_PERMITS.min(1 << 31));
    let (on, how) = (Arc::clone(&disk), options.clone());
    let recovered = blocking(move || recovery::recover(&*on, &how)).await??;
    let interval = options.retention_interval.max(Duration::from_millis(1));
    let shared = Arc::new(Shared {
        room: Arc::new(Semaphore::new(options.queue_bytes)),
        options,
        disk,
        shards: RwLock::new(recovered.shards),
        segments: recovered.segments,
        queue: Queue::default(),
        exclusive: Arc::default(),
        closing: AtomicBool::new(false),
        file_access: Mutex::default(),
        housekeeping: Notify::new(),
        start_len: AtomicU64::new(0),
        syncs: sync_times(),
    });
    let writer = writer::Writer::new(Arc::clone(&shared), recovered.active, recovered.len);
    let thread = std::thread::Builder::new()
        .name("hstream-log".into())
        .spawn(move || writer.run())
        .map_err(|error| StoreError::Io(format!("cannot start the writer of the log: {error}")))?;
    let log = Arc::new(SegmentLog { shared });
    spawn_retention(&log, interval);
    housekeeping::start(&log, interval);
    Ok((log, thread))
}

/// Trims by age until the log is gone or closed.
fn spawn_retention(log: &Arc<SegmentLog>, interval: Duration) {
    let wall_clock = Arc::clone(&log.shared.options.clock);
    let log = Arc::downgrade(log);
    let mut clock = RetentionClock::new(wall_clock());
    background::spawn(async move {
        loop {
            tokio::time::sleep(interval).await;
            let Some(log) = log.upgrade() else { return };
            match log.enforce_retention(clock.time_ms(wall_clock())).await {
                Ok(()) => {}
                Err(StoreError::Closed | StoreError::Poisoned(_)) => return,
                Err(error) => {
                    tracing::warn!(%error, "old batches could not be removed; it will be tried again")
                }
            }
        }
    });
}
