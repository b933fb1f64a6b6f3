//! A transport that discards batches, for benchmarking the cost of batching.

use super::{
    Producer, ProducerBuilder,
    batch_progress::BatchProgress,
    shared::{Identity, ProducerShared},
    transport::{Answer, AppendAck, Attempt, Transport},
};
use crate::{cluster::Cluster, error::Result, metrics::Metrics, record::RecordId, routing::ShardMap};
use futures::future::BoxFuture;
use hstreamdb_proto::partition::even_range;
use std::sync::Arc;

/// Acknowledges every batch immediately.
struct NullTransport {
    cluster: Cluster,
    map: ShardMap,
}

impl Transport for NullTransport {
    fn append<'a>(
        &'a self,
        Attempt { request, .. }: Attempt,
        _repeatable: bool,
        batch_progress: &'a BatchProgress,
    ) -> BoxFuture<'a, Result<Answer>> {
        let records = request.records.map_or(0, |records| records.batch_size);
        let id = |batch_index| RecordId { shard_id: request.shard_id, batch_id: 1, batch_index };
        let ack = AppendAck { ids: (0..records).map(id).collect(), honours_stamps: true };
        Box::pin(std::future::ready(batch_progress.mark_sent().map(|()| Answer::Stored(ack))))
    }

    fn shards(&self) -> BoxFuture<'_, Result<ShardMap>> {
        Box::pin(std::future::ready(Ok(self.map.clone())))
    }

    fn metrics(&self) -> &Metrics {
        self.cluster.metrics()
    }
}

impl ProducerBuilder {
    /// Creates a producer for benchmarks, with `shards` fake shards. It batches as usual, but each batch is
    /// discarded and acknowledged immediately. Not for use in applications.
    ///
    /// # Errors
    /// `InvalidArgument` if an option is invalid.
    #[doc(hidden)]
    pub fn build_to_nowhere(self, shards: u32) -> Result<Producer> {
        let (cluster, stream, settings) = self.into_parts()?;
        let runtime = cluster.background().runtime().clone();
        let map = ShardMap::new((0..shards).map(|index| {
            let (start, end) = even_range(index, shards);
            (u64::from(index) + 1, start..=end)
        }))?;
        let retry = cluster.settings().retry;
        let transport = Arc::new(NullTransport { cluster, map: map.clone() });
        let identity = Identity { producer_id: 1, stamps: true, instance: None };
        Ok(Producer::new(ProducerShared::new(stream, identity, settings, retry, transport, map, runtime)))
    }
}
