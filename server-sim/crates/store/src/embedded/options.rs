//! Options of the embedded store.

use crate::now_ms;
use crate::producer_table::ProducerLimits;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Returns the time in milliseconds since the Unix epoch.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Options of an [`EmbeddedStore`](super::EmbeddedStore). The defaults suit a production server.
#[derive(Clone)]
pub struct EmbeddedOptions {
    /// Size in bytes at which a segment is sealed, at most 1 GiB. Default 64 MiB.
    pub segment_bytes: u32,
    /// Capacity of the write queue in bytes. Appends wait when it is full. Default 64 MiB.
    pub queue_bytes: usize,
    /// At most this many bytes are written between two syncs, unless one batch alone is larger. Default 8 MiB.
    pub group_bytes: usize,
    /// Appends are refused when they would leave less than this many bytes on the disk. Default 64 MiB.
    pub reserve_bytes: u64,
    /// Limits of each shard's producer table.
    pub producers: ProducerLimits,
    /// Interval between retention checks. Default one minute.
    pub retention_interval: Duration,
    /// Memory for pages of the metadata file, in bytes. Default 16 MiB.
    pub meta_cache_bytes: usize,
    /// Whether to open a log in which durable data is damaged. Default true.
    ///
    /// If true, readers are told which batches are lost. If false, opening fails and changes nothing.
    ///
    /// Opening checks the newest segment, the indexes of the others, and that neither an LSN nor the end of
    /// the log is missing. With `verify_log` it checks everything. Damage found later is logged and reported to
    /// readers.
    pub serve_damaged: bool,
    /// Whether opening reads the whole log and verifies every checksum. Default false.
    ///
    /// If false, older segments are verified on every read and in the background (see `scrub_bytes_per_sec`).
    pub verify_log: bool,
    /// Compaction rate limit in bytes per second. 0 disables compaction. Default 64 MiB.
    ///
    /// The limit is lifted while the disk is nearly full.
    pub compaction_bytes_per_sec: u64,
    /// Scrub rate limit in bytes per second. 0 disables background scrubbing. Default 16 MiB.
    ///
    /// Scrubbing verifies the checksums of all batches, at startup and then every 24 hours.
    pub scrub_bytes_per_sec: u64,
    /// The source of append times. Defaults to the system clock.
    pub clock: Clock,
}

impl Default for EmbeddedOptions {
    fn default() -> Self {
        EmbeddedOptions {
            segment_bytes: 64 << 20,
            queue_bytes: 64 << 20,
            group_bytes: 8 << 20,
            reserve_bytes: 64 << 20,
            producers: ProducerLimits::default(),
            retention_interval: Duration::from_secs(60),
            meta_cache_bytes: 16 << 20,
            serve_damaged: true,
            verify_log: false,
            compaction_bytes_per_sec: 64 << 20,
            scrub_bytes_per_sec: 16 << 20,
            clock: Arc::new(now_ms),
        }
    }
}

impl fmt::Debug for EmbeddedOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EmbeddedOptions")
            .field("segment_bytes", &self.segment_bytes)
            .field("queue_bytes", &self.queue_bytes)
            .field("group_bytes", &self.group_bytes)
            .field("reserve_bytes", &self.reserve_bytes)
            .field("producers", &self.producers)
            .field("retention_interval", &self.retention_interval)
            .field("meta_cache_bytes", &self.meta_cache_bytes)
            .field("serve_damaged", &self.serve_damaged)
            .field("verify_log", &self.verify_log)
            .field("compaction_bytes_per_sec", &self.compaction_bytes_per_sec)
            .field("scrub_bytes_per_sec", &self.scrub_bytes_per_sec)
            .finish_non_exhaustive()
    }
}
