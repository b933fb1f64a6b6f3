//! Metrics for resource counts and subscription lag.

use super::page::Page;
use super::snapshot::Snapshot;
use crate::stream::replica_warnings;
use std::collections::BTreeSet;
use std::fmt;

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let node = &snapshot.node;
    let streams = node.as_server().streams.with_prefix("");
    let shards: usize = streams.iter().map(|stream| stream.shards.len()).sum();
    page.gauge("hstream_streams", "Streams in the cluster; every node reports the total.", streams.len())?;
    page.gauge("hstream_shards", "Shards of all streams.", shards)?;
    let notices = replica_warnings(&*node.as_server().log, &node.as_server().streams, |_| true);
    let lacking = |is_reachable| {
        let notices = notices.iter().filter(|notice| notice.is_reachable == is_reachable);
        notices.flat_map(|notice| &notice.streams).collect::<BTreeSet<_>>().len()
    };
    page.gauge(
        "hstream_streams_unreachable",
        "Streams with records that cannot be reached, because the NATS servers that hold them are down. Every node reports the total.",
        lacking(false),
    )?;
    page.gauge(
        "hstream_streams_lacking_copies",
        "Available streams with missing or lagging replicas. Every node reports the total.",
        lacking(true),
    )?;
    let subscriptions = node.as_server().subscriptions.count();
    page.gauge(
        "hstream_subscriptions",
        "Subscriptions in the cluster; every node reports the total.",
        subscriptions,
    )?;
    lags(snapshot, page)?;
    super::subscription_states::write(node, page)?;
    super::connectors::write(snapshot, page)
}

fn lags(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let subscriptions = &snapshot.node.as_server().subscriptions;
    let behind: Vec<_> = snapshot
        .lags
        .iter()
        .map(|behind| {
            let definition = subscriptions.get(&behind.value.id);
            let stream = definition.map(|definition| subscriptions.stream_name(&definition));
            (behind, stream.unwrap_or_default())
        })
        .collect();
    let labels = |id, stream| [("subscription", id), ("stream", stream)];
    page.gauges(
        "hstream_subscription_lag_records",
        "Records that a subscription has not acknowledged, delivered or not. Reported by the node that serves it.",
        behind.iter().map(|(one, stream)| (labels(one.value.id.as_str(), stream.as_str()), one.value.lag.records)),
    )?;
    let seconds = |lag: &crate::store::Lag| lag.age(snapshot.now_ms).as_secs_f64();
    page.gauges(
        "hstream_subscription_lag_seconds",
        "Age of the oldest record that a subscription has not acknowledged; 0 if there is none.",
        behind
            .iter()
            .map(|(one, stream)| (labels(one.value.id.as_str(), stream.as_str()), seconds(&one.value.lag))),
    )?;
    page.gauges(
        "hstream_subscription_lag_is_estimate",
        "1 while the lag of a subscription in records and in seconds is an estimate.",
        behind.iter().map(|(one, stream)| {
            (labels(one.value.id.as_str(), stream.as_str()), i64::from(one.is_estimate))
        }),
    )?;
    page.gauges(
        "hstream_subscription_scheduled_records",
        "Scheduled records that are not due yet. The lag does not include them.",
        behind
            .iter()
            .map(|(one, stream)| (labels(one.value.id.as_str(), stream.as_str()), one.scheduled_records)),
    )?;
    page.gauges(
        "hstream_subscription_consumers",
        "Consumers that are attached to a subscription.",
        behind
            .iter()
            .map(|(one, stream)| (labels(one.value.id.as_str(), stream.as_str()), one.value.consumers)),
    )
}
