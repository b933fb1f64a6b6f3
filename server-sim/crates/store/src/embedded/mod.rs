//! The embedded store: a segment log for records and a redb file for metadata, on one [`Disk`].
//!
//! | module | purpose |
//! | --- | --- |
//! | `log`, `meta` | implement [`LogStore`] and [`MetaStore`] |
//! | `frame` | on-disk format |
//! | `shard`, `entry` | in-memory state and index of a shard |
//! | `queue`, `writer` | write path |
//! | `recovery`, `segment_index` | startup, and the index files that speed it up |
//! | `log_end` | the record by which recovery notices a shortened log |
//! | `housekeeping`, `compaction`, `scrub` | background maintenance |
//! | `transfer` | export and import, for backups |
//!
//! Files in the directory:
//!
//! | name | content |
//! | --- | --- |
//! | `NUMBER-SALT.log` | a segment: frames in append order; the highest number is the active segment |
//! | `NUMBER-SALT-FIRST-GENERATION.log` | a compacted segment: the live batches of segments FIRST to NUMBER |
//! | segment name with `.idx` | the segment's index; safe to delete at any time |
//! | segment name with `.tmp` | the output of a compaction in progress |
//! | `meta.redb` | streams, subscriptions, checkpoints, and the end of the log |
//! | `format`, `lock` | the format version and the process lock |
//! | `backup.sock` | the socket on which a running server offers exports |
//! | `restoring` | marks an unfinished import |

mod compaction;
mod entry;
mod frame;
mod housekeeping;
mod log;
mod log_end;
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
mod space;
#[cfg(test)]
mod tests;
mod time_index;
pub mod transfer;
mod write_buffer;
mod writer;

pub use options::{Clock, EmbeddedOptions};

use super::disk::Disk;
use super::stats::sync_times;
use super::{LogStore, MetaStore, Result, StoreError};
use crate::id_jumps::IdJumps;
use crate::{background, now_ms};
use log::SegmentLog;
use log_end::LogEnd;
use meta::RedbMeta;
use parking_lot::{Mutex, RwLock};
use queue::Queue;
use retention_clock::RetentionClock;
use shared::{Shared, blocking};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use transfer::{Export, ExportSocket};

/// The record log and metadata store of one data directory.
#[derive(Debug)]
pub struct EmbeddedStore {
    /// Dropped first, while the directory is still locked.
    socket: Mutex<Option<ExportSocket>>,
    log: Arc<SegmentLog>,
    /// The log with the LSNs that callers see.
    public_log: Arc<dyn LogStore>,
    meta: Arc<RedbMeta>,
    disk: Arc<dyn Disk>,
    writer: tokio::sync::Mutex<Option<JoinHandle<()>>>,
}

impl EmbeddedStore {
    /// Opens or creates the store on `disk`, recovering from any crash. Requires a tokio runtime.
    ///
    /// # Errors
    /// Returns [`StoreError::Io`] if the disk cannot be read or written, and [`StoreError::Corrupt`] if the
    /// data is too damaged to serve.
    pub async fn open(disk: Arc<dyn Disk>, options: EmbeddedOptions) -> Result<EmbeddedStore> {
        let on = Arc::clone(&disk);
        let cache = options.meta_cache_bytes;
        let meta = blocking(move || {
            recovery::check_restore_has_finished(&*on)?;
            RedbMeta::open(&*on, cache)
        });
        let meta = Arc::new(meta.await??);
        let opened = async {
            let jumps = IdJumps::load(&*meta).await?;
            Ok((jumps, open_log(Arc::clone(&disk), Arc::downgrade(&meta), options).await?))
        };
        let (jumps, (log, writer)) = match opened.await {
            Ok(opened) => opened,
            Err(error) => {
                meta.close().await;
                return Err(error);
            }
        };
        let public_log = jumps.apply(Arc::clone(&log) as Arc<dyn LogStore>);
        let socket = Mutex::new(None);
        let writer = tokio::sync::Mutex::new(Some(writer));
        Ok(EmbeddedStore { socket, log, public_log, meta, disk, writer })
    }

    /// Returns the record log.
    pub fn log(&self) -> Arc<dyn LogStore> {
        Arc::clone(&self.public_log)
    }

    /// Returns the metadata store.
    pub fn meta(&self) -> Arc<dyn MetaStore> {
        Arc::clone(&self.meta) as Arc<dyn MetaStore>
    }

    /// Takes a snapshot that includes every acknowledged write.
    ///
    /// # Errors
    /// [`StoreError::Closed`], or an error of the metadata file.
    pub async fn export(&self) -> Result<Export> {
        let shared = Arc::clone(&self.log.shared);
        let meta = Arc::clone(&self.meta);
        blocking(move || Export::take(&shared, &meta)).await?
    }

    /// Offers exports to [other processes](transfer::RemoteExport) of this user until the store closes. `directory` is
    /// the path of the store's disk.
    ///
    /// # Errors
    /// If the socket cannot be created there.
    pub fn serve_exports(&self, directory: &Path) -> std::io::Result<()> {
        let mut socket = self.socket.lock();
        if socket.is_none() {
            *socket =
                Some(ExportSocket::bind(directory, Arc::clone(&self.log.shared), Arc::clone(&self.meta))?);
        }
        Ok(())
    }

    /// Makes the record ids of a directory that was copied back jump, as those of a restored backup do. Closes the
    /// store.
    ///
    /// # Errors
    /// Any error of the store. Some shards may then have their jump, and the call can be repeated.
    pub async fn restore_in_place(self) -> Result<()> {
        let written = async {
            let tail = |spec: &crate::ShardSpec| Ok((spec.shard, self.log.tail(spec.shard)?));
            let tails = self.log.shards().iter().map(tail).collect::<Result<Vec<_>>>()?;
            let entries = IdJumps::load(&*self.meta).await?.next_entries(&tails, now_ms());
            let disk = Arc::clone(&self.disk);
            let marked = blocking(move || disk.mark_restored()).await?;
            marked.map_err(|error| StoreError::Io(format!("cannot write the format file: {error}")))?;
            self.meta.put_many(entries, None).await.map(drop)
        };
        let written = written.await;
        self.close().await;
        written
    }

    /// Makes all accepted writes durable and unlocks the directory.
    ///
    /// Later operations fail with [`StoreError::Closed`]. Closing is idempotent.
    pub async fn close(&self) {
        *self.socket.lock() = None;
        self.log.shared.queue.close();
        if let Some(thread) = self.writer.lock().await.take() {
            // A writer that panicked has already reported it and stopped the queue.
            let _ = blocking(move || thread.join().is_ok()).await;
        }
        let shared = Arc::clone(&self.log.shared);
        let _ = blocking(move || shared.end_housekeeping()).await;
        self.meta.close().await;
        self.disk.close();
    }
}

/// Opens the log and starts its writer.
async fn open_log(
    disk: Arc<dyn Disk>,
    meta: Weak<RedbMeta>,
    mut options: EmbeddedOptions,
) -> Result<(Arc<SegmentLog>, JoinHandle<()>)> {
    options.segment_bytes = options.segment_bytes.clamp(1, 1 << 30);
    options.queue_bytes = options.queue_bytes.clamp(1 << 10, Semaphore::MAX_PERMITS.min(1 << 31));
    let on = Arc::clone(&disk);
    let how = options.clone();
    let records = meta.upgrade();
    let recovered = blocking(move || {
        let end = records.map(|meta| LogEnd::load(&meta)).transpose()?.flatten();
        recovery::recover(&*on, &how, end.as_ref())
    });
    let recovered = recovered.await??;
    let interval = options.retention_interval.max(Duration::from_millis(1));
    let shared = Arc::new(Shared {
        room: Arc::new(Semaphore::new(options.queue_bytes)),
        retention_clock: Mutex::new(RetentionClock::new((options.clock)())),
        options,
        disk,
        meta,
        scrub: scrub::Scrub::default(),
        shards: RwLock::new(recovered.shards),
        segments: recovered.segments,
        queue: Queue::default(),
        exclusive: Arc::default(),
        closing: AtomicBool::new(false),
        file_access: Mutex::default(),
        applying: Mutex::default(),
        pins: AtomicUsize::new(0),
        housekeeping: Notify::new(),
        retention_changed: Arc::default(),
        copied_bytes: 0.into(),
        last_free: None.into(),
        start_len: AtomicU64::new(0),
        syncs: sync_times(),
    });
    let writer = writer::Writer::new(Arc::clone(&shared), recovered.active, recovered.len);
    let writer = blocking(move || {
        writer.record_end(None);
        writer
    });
    let writer = writer.await?;
    let thread = std::thread::Builder::new()
        .name("hstream-log".into())
        .spawn(move || writer.run())
        .map_err(|error| StoreError::Io(format!("cannot start the writer of the log: {error}")))?;
    let log = Arc::new(SegmentLog { shared });
    spawn_retention(&log, interval);
    housekeeping::start(&log, interval);
    scrub::start(&log.shared, interval);
    Ok((log, thread))
}

/// Spawns the task that enforces retention until the log is dropped or closed.
fn spawn_retention(log: &Arc<SegmentLog>, interval: Duration) {
    let changed = Arc::clone(&log.shared.retention_changed);
    let log = Arc::downgrade(log);
    background::spawn(async move {
        loop {
            let _ = tokio::time::timeout(interval, changed.notified()).await;
            let Some(log) = log.upgrade() else { return };
            match log.enforce_retention(log.shared.retention_time_ms()).await {
                Ok(()) => {}
                Err(StoreError::Closed | StoreError::Poisoned(_)) => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot remove expired batches; retrying later")
                }
            }
        }
    });
}
