//! Metrics for resource counts, subscription lag and connectors.

use super::page::Page;
use super::snapshot::{Snapshot, is_reported};
use crate::io::ConnectorInfo;
use crate::node_state::context::NodeContext;
use crate::stream::replica_warnings;
use crate::task::Activity;
use std::collections::BTreeSet;
use std::fmt;

const ACTIVITIES: [(Activity, &str); 8] = [
    (Activity::New, "new"),
    (Activity::InLine, "waiting"),
    (Activity::Running, "running"),
    (Activity::Resting, "resting"),
    (Activity::Paused, "paused"),
    (Activity::Failed, "failed"),
    (Activity::Completed, "completed"),
    (Activity::Stranded, "stranded"),
];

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
    connectors(node, &snapshot.connectors, page)?;
    page.gauges(
        "hstream_connector_retained_bytes",
        "Bytes of its log that a database retains for a source. Reported by the node that runs it.",
        snapshot.retained.iter().map(|(name, bytes)| ([("connector", name.as_str())], *bytes)),
    )?;
    sink_lags(snapshot, page)
}

fn sink_lags(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let sinks = || {
        let sinks = snapshot.sink_lags.iter();
        sinks.map(|one| ([("connector", one.connector.as_str()), ("stream", one.stream.as_str())], one))
    };
    page.gauges(
        "hstream_sink_lag_records",
        "Records that the destination of a sink has not confirmed. Reported by the node that runs it.",
        sinks().map(|(labels, one)| (labels, one.lag.records)),
    )?;
    page.gauges(
        "hstream_sink_lag_seconds",
        "Age of the oldest record that the destination of a sink has not confirmed; 0 if there is none.",
        sinks().map(|(labels, one)| (labels, one.lag.age(snapshot.now_ms).as_secs_f64())),
    )?;
    page.gauges(
        "hstream_sink_lag_is_estimate",
        "1 while the lag of a sink in records and in seconds is an estimate.",
        sinks().map(|(labels, one)| (labels, i64::from(one.is_estimate))),
    )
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

fn connectors(node: &NodeContext, connectors: &[ConnectorInfo], page: &mut Page<'_>) -> fmt::Result {
    let mine = || connectors.iter().filter(|one| is_reported(node, one));
    page.gauge(
        "hstream_connectors",
        "Connectors in the cluster; every node reports the total.",
        connectors.len(),
    )?;
    page.gauges(
        "hstream_connector_state",
        "1 for the current state of a connector. Reported by the node that runs it.",
        mine().flat_map(|one| {
            let (name, now) = (one.definition.name.as_str(), one.status.activity);
            ACTIVITIES.map(|(state, word)| ([("connector", name), ("state", word)], i64::from(state == now)))
        }),
    )?;
    page.gauges(
        "hstream_connector_failures",
        "Consecutive runs of a connector that failed without progress.",
        mine().map(|one| ([("connector", one.definition.name.as_str())], one.status.failures)),
    )
}
