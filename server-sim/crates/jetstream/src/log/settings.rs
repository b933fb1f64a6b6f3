//! Settings of the JetStream log.

use hstream_store::memory::scaled;
use hstream_store::now_ms;
use hstream_store::producer_table::ProducerLimits;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A clock that returns milliseconds since the Unix epoch.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Settings of a [`JetStreamLog`](super::JetStreamLog). [`LogSettings::new`] returns the server's defaults.
#[derive(Clone)]
pub struct LogSettings {
    /// The prefix of the store's stream names and subjects.
    pub namespace: String,
    /// Maximum replica count of a shard, 1 to 5, equal to that of the metadata. Higher requests are capped. Default: 1.
    pub replicas: u32,
    /// Replica count of new shards that do not specify one. Default: the maximum.
    pub default_replicas: Option<u32>,
    /// Minimum replica count of new shards, capped at the maximum. Default: 1.
    pub min_replicas: u32,
    /// Number of lanes per replica count. It is fixed when the store is created. Default: 8.
    pub lanes: u32,
    /// Maximum batch size in bytes. The servers' `max_payload` must be 4,096 bytes larger. Default: 1 MiB.
    pub max_batch_bytes: usize,
    /// Maximum bytes of queued batches combined into one frame, further limited by `max_payload`. Default: 4 MiB.
    pub frame_bytes: usize,
    /// Capacity of the append queue in bytes. Appends wait while it is full. Default: 64 MiB.
    pub queue_bytes: usize,
    /// Size of the cache of recently appended or read batches, in bytes. Each 16 MiB allow read-ahead for one
    /// shard at a time. Default: 64 MiB.
    pub cache_bytes: usize,
    /// Maximum bytes requested at once over all readers; further reads wait. It must be well below the servers'
    /// `max_pending` and should hold at least one frame. Default: 32 MiB.
    pub read_bytes: usize,
    /// How long a call retries before it fails with
    /// [`StoreError::Unreachable`](hstream_store::StoreError::Unreachable). A leader election uses part of this time.
    /// Default: 10 s.
    pub timeout: Duration,
    /// Interval between checks for shards whose records have all expired. Default: one minute.
    pub retention_interval: Duration,
    /// Interval between replica checks. A replica is reported after it has been missing for two intervals. Default: 5
    /// s.
    pub copies_interval: Duration,
    /// Expected clock skew between this node and the servers, in milliseconds. A larger skew slows look-ups by time.
    /// Default: 2,000.
    pub clock_skew_ms: u64,
    /// Limits of the producer table of each shard.
    pub producers: ProducerLimits,
    /// The source of append times. Default: the system clock.
    pub clock: Clock,
}

impl LogSettings {
    /// Returns the default settings for a namespace.
    pub fn new(namespace: impl Into<String>) -> Self {
        LogSettings {
            namespace: namespace.into(),
            replicas: 1,
            default_replicas: None,
            min_replicas: 1,
            lanes: 8,
            max_batch_bytes: 1 << 20,
            frame_bytes: 4 << 20,
            queue_bytes: 64 << 20,
            cache_bytes: 64 << 20,
            read_bytes: 32 << 20,
            timeout: Duration::from_secs(10),
            retention_interval: Duration::from_secs(60),
            copies_interval: Duration::from_secs(5),
            clock_skew_ms: 2000,
            producers: ProducerLimits::default(),
            clock: Arc::new(now_ms),
        }
    }

    /// Shrinks the buffers under a small memory limit. They keep room for the largest batch and for one shard's
    /// read-ahead.
    pub(crate) fn scaled(self) -> Self {
        let shrunk = |bytes: usize| scaled(bytes).max(16 << 20).min(bytes);
        LogSettings {
            queue_bytes: shrunk(self.queue_bytes),
            cache_bytes: shrunk(self.cache_bytes),
            read_bytes: shrunk(self.read_bytes),
            ..self
        }
    }

    /// Clamps the values to their valid ranges.
    pub(super) fn checked(mut self) -> Self {
        self.replicas = self.replicas.clamp(1, 5);
        self.min_replicas = self.min_replicas.clamp(1, self.replicas);
        self.queue_bytes = self.queue_bytes.clamp(1 << 10, 1 << 31);
        self.retention_interval = self.retention_interval.max(Duration::from_millis(1));
        self
    }
}

impl fmt::Debug for LogSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogSettings")
            .field("namespace", &self.namespace)
            .field("replicas", &self.replicas)
            .field("default_replicas", &self.default_replicas)
            .field("min_replicas", &self.min_replicas)
            .field("lanes", &self.lanes)
            .field("max_batch_bytes", &self.max_batch_bytes)
            .field("frame_bytes", &self.frame_bytes)
            .field("queue_bytes", &self.queue_bytes)
            .field("cache_bytes", &self.cache_bytes)
            .field("read_bytes", &self.read_bytes)
            .field("timeout", &self.timeout)
            .field("retention_interval", &self.retention_interval)
            .field("copies_interval", &self.copies_interval)
            .field("clock_skew_ms", &self.clock_skew_ms)
            .field("producers", &self.producers)
            .finish_non_exhaustive()
    }
}
