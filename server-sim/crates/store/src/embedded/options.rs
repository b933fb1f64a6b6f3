//! Options of the embedded store.

use crate::now_ms;
use crate::producer_table::ProducerLimits;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Tells the time in milliseconds since 1970.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// How an [`EmbeddedStore`](super::EmbeddedStore) behaves; [`Default`] is right for a server.
#[derive(Clone)]
pub struct EmbeddedOptions {
    /// A segment is closed once it is this long, in bytes; at most 1 GiB. Default 64 MiB.
    pub segment_bytes: u32,
    /// Batches waiting for the disk may hold this many bytes; who comes then waits. Default 64 MiB.
    pub queue_bytes: usize,
    /// At most this many bytes are written between two syncs, unless one batch alone is larger. Default 8 MiB.
    pub group_bytes: usize,
    /// Appends are refused when they would leave less than this many bytes on the disk. Default 64 MiB.
    pub reserve_bytes: u64,
    /// Bounds of the memory of producers, per shard.
    pub producers: ProducerLimits,
    /// How often batches older than their shard's retention are looked for. Default one minute.
    pub retention_interval: Duration,
    /// Memory for pages of the metadata file, in bytes. Default 16 MiB.
    pub meta_cache_bytes: usize,
    /// Whether a log with damage in what was once durable is opened. If so, readers are told which batches are
    /// lost; if not, opening is refused and nothing is changed. Default true.
    ///
    /// This covers what opening looks at: the newest segment, the indexes of the others, and that no LSN is
    /// missing; everything with `verify_log`. Damage found later is logged and reported to readers.
    pub serve_damaged: bool,
    /// Whether opening reads the whole log and compares every checksum. Default false: older segments are then
    /// compared in the background, see `scrub_bytes_per_sec`, and whenever something is read.
    pub verify_log: bool,
    /// How fast what is left of mostly dead segments is copied to free them, in bytes per second; 0 never copies.
    /// A full disk lifts the limit. Default 64 MiB.
    pub compaction_bytes_per_sec: u64,
    /// How fast segments that were not read when the store was opened are compared with their checksums, once,
    /// in bytes per second; 0 never does. Default 16 MiB.
    pub scrub_bytes_per_sec: u64,
    /// Where append times come from. Default the system's clock.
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
