//! What a log tells about itself.

use prometheus_client::metrics::histogram::Histogram;

/// Upper ends of the spans of time in which syncs are counted, in seconds.
const SYNC_TIME_BUCKETS: [f64; 14] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0];

/// A log at one moment, for monitoring. What an engine does not have is 0 or `None`.
#[derive(Debug, Clone, Default)]
pub struct LogStats {
    /// Bytes it takes.
    pub bytes: u64,
    /// Of these, bytes of batches that can still be read.
    pub live_bytes: u64,
    /// Files it consists of.
    pub segments: u64,
    /// Files of which a part cannot be read.
    pub damaged_segments: u64,
    /// Bytes that wait to be written.
    pub queued_bytes: u64,
    /// Bytes that may wait.
    pub queue_bytes: u64,
    /// Bytes that can still be appended; `None` without a limit.
    pub free_bytes: Option<u64>,
    /// Whether it takes appends, as far as is known without trying.
    pub is_writable: bool,
    /// How long its syncs take, in seconds.
    pub syncs: Option<Histogram>,
}

/// Counts syncs.
pub fn sync_times() -> Histogram {
    Histogram::new(SYNC_TIME_BUCKETS)
}
