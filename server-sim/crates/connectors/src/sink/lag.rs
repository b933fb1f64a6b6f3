//! Measures the records that a sink's destination has not confirmed yet, from the stored offsets.

use super::offsets::{ALL_STREAMS, key};
use super::pending_states::Offsets;
use crate::context::ConnectorContext;
use crate::definition::Definition;
use futures::future::join_all;
use hstream_store::{Lag, LogStore, Measured, StoreError};
use hstream_streams::stream::Stream;
use hstream_task::checkpoint;
use std::collections::HashMap;

/// The lag of a sink in one of its streams.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SinkLag {
    /// Name of the sink.
    pub connector: String,
    /// Name of the stream.
    pub stream: String,
    /// The records that the destination has not confirmed.
    pub lag: Lag,
    /// Whether their number and their age are estimates.
    pub is_estimate: bool,
}

/// Returns the lag of a sink in each of its streams. Omits streams that are missing or cannot be measured.
pub(crate) async fn lags(services: &ConnectorContext, sink: &Definition) -> Vec<SinkLag> {
    let stored = checkpoint::list(&*services.meta, &sink.saved(), &key("")).await;
    let Ok(stored) = stored else { return Vec::new() };
    let parsed = stored.into_iter().map(|(key, text)| (key, serde_json::from_slice::<Offsets>(&text).ok()));
    let stored: &HashMap<_, _> = &parsed.collect();
    let none = &Offsets::new();
    let lags = services.input_streams(sink).into_iter().map(|name| async move {
        let stream = services.streams.find(&name).await.ok()??;
        let offsets = stored.get(&key(ALL_STREAMS)).or_else(|| stored.get(&key(&name)));
        let offsets = offsets.map_or(Some(none), Option::as_ref)?;
        let Measured { lag, is_estimate, .. } = after(&*services.records, &stream, offsets).await.ok()?;
        Some(SinkLag { connector: sink.name.clone(), stream: name, lag, is_estimate })
    });
    join_all(lags).await.into_iter().flatten().collect()
}

async fn after(log: &dyn LogStore, stream: &Stream, offsets: &Offsets) -> Result<Measured, StoreError> {
    let shards = stream.shards.iter().map(|shard| async move {
        let (next, confirmed) = offsets.get(&shard.id).map_or((0, 0), |offset| offset.next());
        let mut measured = log.measure(shard.id, next.saturating_sub(1)).await?;
        // The confirmed part of a batch is in the count unless the batch was trimmed.
        if next >= log.trim_point(shard.id)? {
            measured.lag.records = measured.lag.records.saturating_sub(confirmed.into());
        }
        Ok::<_, StoreError>(measured)
    });
    join_all(shards).await.into_iter().sum()
}
