//! Counters, rates and latencies of this node since it started.
//!
//! | module | purpose |
//! | --- | --- |
//! | `series` | counters with history, for rates over up to ten minutes |
//! | `histogram` | latency percentiles |
//! | `stream`, `subscription` | the counters of one resource, and their public names |
//! | `counted_log` | the log decorator that counts appends and reads |
//!
//! Only existing resources have counters. A request for an unknown name creates none, and deleting a resource
//! removes its counters.

mod counted_log;
mod counter;
mod histogram;
mod series;
mod stream;
mod subscription;

pub use counted_log::CountedLog;
pub use counter::Counter;
pub use histogram::Histogram;
pub use series::{MAX_INTERVAL, Series};
pub use stream::StreamStats;
pub use subscription::SubscriptionStats;

use crate::stream::{StreamId, Streams};
use hstream_store::{ShardId, StoredBatch};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time series of handlers by name and alias. The only handler that is counted is `append`.
pub const HANDLER_SERIES: &[(&str, usize)] = &[("queries_in", 0), ("queries", 0)];

/// Names of the histograms.
pub const HISTOGRAMS: &[&str] = &[
    "append_request_latency",
    "append_latency",
    "read_latency",
    "append_cache_store_latency",
    "read_cache_store_latency",
    "check_store_cluster_healthy_latency",
    "check_meta_cluster_healthy_latency",
];

/// Statistics of a node and its streams. Each subscription holds its own counters.
#[derive(Debug)]
pub struct Stats {
    began: Instant,
    catalog: Arc<Streams>,
    streams: RwLock<HashMap<StreamId, Arc<StreamStats>>>,
    /// Calls of `Append`, including rejected ones.
    append_calls: Series<1>,
    append_request_latency: Histogram,
    append_latency: Histogram,
    read_latency: Histogram,
    /// An empty histogram for upstream components that this server does not have.
    absent: Histogram,
}

impl Stats {
    /// Creates empty statistics for the streams of a catalog.
    pub fn new(catalog: Arc<Streams>) -> Arc<Self> {
        let stats = Arc::new(Stats {
            began: Instant::now(),
            catalog,
            streams: RwLock::default(),
            append_calls: Series::new(),
            append_request_latency: Histogram::default(),
            append_latency: Histogram::default(),
            read_latency: Histogram::default(),
            absent: Histogram::default(),
        });
        let forgetful = Arc::downgrade(&stats);
        stats.catalog.on_removal(move |stream| {
            if let Some(stats) = forgetful.upgrade() {
                stats.forget_stream(stream);
            }
        });
        stats
    }

    /// Returns the counters of a stream. For a deleted or archived stream, they are discarded after use.
    pub fn stream(&self, id: StreamId) -> Arc<StreamStats> {
        if let Some(found) = self.find_stream(id) {
            return found;
        }
        let stats = self.streams.write().entry(id).or_default().clone();
        // The removal callback runs under the catalog's lock, which this lookup also takes. So either the
        // callback or this check removes a late insert.
        if self.catalog.by_id(id).is_none_or(|stream| stream.archived) {
            self.streams.write().remove(&id);
        }
        stats
    }

    /// Returns the counters of a stream, if it has any.
    pub fn find_stream(&self, id: StreamId) -> Option<Arc<StreamStats>> {
        self.streams.read().get(&id).cloned()
    }

    /// Returns the time since the node started counting. Resets do not affect it.
    pub fn age(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns all streams that have counters.
    pub fn streams(&self) -> Vec<(StreamId, Arc<StreamStats>)> {
        self.streams.read().iter().map(|(id, stats)| (*id, stats.clone())).collect()
    }

    /// Removes the counters of a deleted or archived stream.
    fn forget_stream(&self, id: StreamId) {
        self.streams.write().remove(&id);
    }

    /// Returns the counters of a shard's stream, or `None` if the stream no longer accepts appends.
    pub fn taking(&self, shard: ShardId) -> Option<Arc<StreamStats>> {
        let stream = self.catalog.by_shard(shard).filter(|stream| !stream.archived)?;
        Some(self.stream(stream.id))
    }

    /// Counts the result and duration of a log read.
    fn read_log(&self, shard: ShardId, batches: &[StoredBatch], took: Duration) {
        self.read_latency.record(took);
        if batches.is_empty() {
            return;
        }
        if let Some(stream) = self.catalog.by_shard(shard).filter(|stream| !stream.archived) {
            let bytes = batches.iter().map(|batch| batch.bytes.len()).sum();
            let records = batches.iter().map(|batch| u64::from(batch.records)).sum();
            self.stream(stream.id).read(batches.len(), records, bytes);
        }
    }

    /// Calls of `Append`.
    pub fn append_calls(&self) -> &Series<1> {
        &self.append_calls
    }

    /// Returns the latency of append requests, from arrival to response.
    pub fn append_request_latency(&self) -> &Histogram {
        &self.append_request_latency
    }

    /// Returns the latency of appends to the log.
    pub fn append_latency(&self) -> &Histogram {
        &self.append_latency
    }

    /// Returns the latency of reads from the log.
    pub fn read_latency(&self) -> &Histogram {
        &self.read_latency
    }

    /// Returns a histogram by name. Those of upstream components that this server lacks are empty.
    pub fn histogram(&self, name: &str) -> Option<&Histogram> {
        match name {
            "append_request_latency" => Some(&self.append_request_latency),
            "append_latency" => Some(&self.append_latency),
            "read_latency" => Some(&self.read_latency),
            name => HISTOGRAMS.contains(&name).then_some(&self.absent),
        }
    }

    /// Resets the statistics of the node and its streams, but not of subscriptions.
    pub fn reset(&self) {
        self.streams.read().values().for_each(|stats| stats.reset());
        self.append_calls.reset();
        for histogram in [&self.append_request_latency, &self.append_latency, &self.read_latency] {
            histogram.reset();
        }
    }
}
