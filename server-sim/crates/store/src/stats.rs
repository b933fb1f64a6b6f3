//! Statistics of a log, for monitoring.

use prometheus_client::metrics::histogram::Histogram;

/// Upper bounds of the sync duration histogram's buckets, in seconds.
const SYNC_TIME_BUCKETS: [f64; 14] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0];

/// A snapshot of a log's statistics. Fields that do not apply to an engine are 0 or `None`.
#[derive(Debug, Clone, Default)]
pub struct LogStats {
    /// Total size in bytes.
    pub bytes: u64,
    /// Size of the readable batches in bytes.
    pub live_bytes: u64,
    /// Number of segment files.
    pub segments: u64,
    /// Number of segment files that are partly unreadable.
    pub damaged_segments: u64,
    /// Bytes in the write queue.
    pub queued_bytes: u64,
    /// Capacity of the write queue in bytes.
    pub queue_bytes: u64,
    /// Bytes that can still be appended; `None` without a limit.
    pub free_bytes: Option<u64>,
    /// Whether the log is believed to accept appends.
    pub is_writable: bool,
    /// Sync durations in seconds.
    pub syncs: Option<Histogram>,
}

/// Creates a histogram for sync durations.
pub fn sync_times() -> Histogram {
    Histogram::new(SYNC_TIME_BUCKETS)
}
