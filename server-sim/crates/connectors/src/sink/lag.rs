//! Measures the records that a sink's destination has not confirmed yet, from the stored offsets.

use super::offsets::key;
use super::pending_states::Offsets;
use crate::context::ConnectorsStart;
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
pub(crate) async fn lags(services: &ConnectorsStart, sink: &Definition) -> Vec<SinkLag> {
    let stored = checkpoint::list(&*services.meta, &sink.saved(), &key("")).await;
    let (Ok(stored), Ok(settings)) = (stored, sink.settings()) else { return Vec::new() };
    let stored: &HashMap<_, _> = &stored.into_iter().collect();
    let lags = settings.streams.into_iter().map(|name| async move {
        let stream = services.streams.find(&name).await.ok()??;
        let offsets = match stored.get(&key(&name)) {
            Some(text) => serde_json::from_slice(text).ok()?,
            None => Offsets::new(),
        };
        let Measured { lag, is_estimate, .. } = after(&*services.records, &stream, &offsets).await.ok()?;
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
