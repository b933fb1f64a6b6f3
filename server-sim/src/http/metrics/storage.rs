//! Metrics for the size, the holds and the replicas of streams.

use super::page::Page;
use crate::node_state::context::NodeContext;
use crate::stream::holds::StreamHolds;
use crate::stream::{Stream, StreamStorage};
use futures::StreamExt as _;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Time for measuring all streams. It exceeds the time after which a store answers with an estimate.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for measuring the holds of one stream. It ends earlier, so that the size is still reported.
const HOLDS_TIMEOUT: Duration = Duration::from_millis(1500);
/// Maximum number of streams measured concurrently.
const MAX_CONCURRENT_STREAMS: usize = 256;

/// The sizes of the streams that could be measured in time.
#[derive(Debug)]
pub(super) struct Sizes(Vec<(Arc<Stream>, StreamStorage, Option<StreamHolds>)>);

impl Sizes {
    pub(super) async fn measure(node: &NodeContext) -> Sizes {
        let streams = &node.as_server().streams;
        let mut held = streams.held_totals_by_stream();
        let measured = Vec::from_iter(streams.with_prefix("").into_iter().map(|stream| {
            let totals = held.remove(&stream.id);
            async move {
                let holds = async { tokio::time::timeout(HOLDS_TIMEOUT, totals?).await.ok()?.ok() };
                let (storage, holds) = tokio::join!(streams.storage(&stream), holds);
                Some((stream, storage.ok()?, holds))
            }
        }));
        let measured = futures::stream::iter(measured)
            .buffer_unordered(MAX_CONCURRENT_STREAMS)
            .take_until(tokio::time::sleep(MEASURE_TIMEOUT));
        let mut sizes: Vec<_> = measured.collect::<Vec<_>>().await.into_iter().flatten().collect();
        sizes.sort_by(|(one, ..), (other, ..)| one.name.cmp(&other.name));
        Sizes(sizes)
    }
}

pub(super) fn write(node: &NodeContext, Sizes(sizes): &Sizes, page: &mut Page<'_>) -> fmt::Result {
    let all = || sizes.iter().map(|(stream, storage, _)| ([("stream", stream.name.as_str())], storage));
    page.gauges(
        "hstream_stream_bytes",
        "Size of the readable records of a stream, for one replica. Every node reports all streams.",
        all().map(|(labels, storage)| (labels, storage.bytes)),
    )?;
    page.gauges(
        "hstream_stream_bytes_estimated",
        "1 for a stream whose size is an estimate. Other streams have no sample.",
        all().filter(|(_, storage)| storage.is_estimate).map(|(labels, _)| (labels, 1_u64)),
    )?;
    page.gauges(
        "hstream_stream_retention_bytes",
        "The size limit of a stream that has one.",
        all().map(|(labels, storage)| (labels, storage.retention_bytes)).filter(|(_, limit)| *limit > 0),
    )?;
    let expiring = sizes.iter().filter(|(stream, ..)| stream.backlog_secs > 0);
    page.gauges(
        "hstream_stream_retention_seconds",
        "The retention time of a stream that has one.",
        expiring.map(|(stream, ..)| ([("stream", stream.name.as_str())], stream.backlog_secs)),
    )?;
    page.gauges(
        "hstream_stream_held_bytes",
        "Size of the records that the holders of a stream keep.",
        sizes.iter().filter_map(|(stream, _, holds)| {
            Some(([("stream", stream.name.as_str())], holds.as_ref()?.held_bytes))
        }),
    )?;
    page.gauge(
        "hstream_streams_below_default_replicas",
        "Streams with fewer replicas than the cluster's default. Every node reports the total.",
        node.as_server().streams.replicas_below_default(|_| true).map_or(0, |warning| warning.streams.len()),
    )
}
