//! Metrics with the names and labels of the upstream exporter, so that its dashboards and alerts keep
//! working.
//!
//! Durations are in microseconds, as in the exporter.

use super::page::Page;
use super::queries;
use super::scrapes::Scrapes;
use super::snapshot::Snapshot;
use crate::io::ConnectorCounters;
use crate::operations::stats::{QUERY_COUNTERS, VIEW_READS};
use crate::stats::{Histogram, StreamStats, SubscriptionStats};
use std::fmt;
use std::sync::atomic::Ordering;

/// Prefix of all metric names.
const PREFIX: &str = "hstream_exporter";
/// The exported quantiles.
const QUANTILES: [(&str, f64); 4] = [("0.5", 0.5), ("0.9", 0.9), ("0.95", 0.95), ("0.99", 0.99)];

/// Upstream counters that this server does not track, with their label. They are exported without samples.
const ABSENT: [(&str, &str, &[&str]); 1] = [(
    "cacheStore",
    "column_family",
    &[
        "append_in_bytes",
        "append_in_records",
        "append_total",
        "append_failed",
        "read_in_bytes",
        "read_in_records",
        "delivered_in_records",
        "delivered_total",
        "delivered_failed",
    ],
)];

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let node = &snapshot.node;
    let host = node.advertised.main.host.as_str();
    let streams: Vec<_> = node
        .as_server()
        .streams
        .with_prefix("")
        .into_iter()
        // As on upstream servers, a stream appears only once it has statistics. With many streams, most are
        // idle.
        .filter_map(|stream| node.stats.find_stream(stream.id).map(|counted| (stream, counted)))
        .collect();
    for (name, counter) in StreamStats::COUNTERS {
        let values = streams.iter().map(|(stream, counted)| {
            ([("stream", stream.name.as_str()), ("server_host", host)], counter(counted))
        });
        counters(page, "stream", name, "of each stream on this node", values)?;
    }
    let subscriptions = node.as_server().subscriptions.stats();
    // `checklist_size` is a gauge, and the exporter omits it.
    let known = SubscriptionStats::COUNTERS.iter().filter(|(name, _)| *name != "checklist_size");
    for (name, counter) in known {
        let values = subscriptions
            .iter()
            .map(|(id, stats)| ([("subId", id.as_str()), ("server_host", host)], counter(stats)));
        counters(page, "subscription", name, "of each subscription on this node", values)?;
    }
    let connectors = node.as_server().connectors.counted();
    for (name, value) in ConnectorCounters::COUNTERS {
        // Different releases of the exporter use different labels for the name.
        let labels = |name| [("connector", name), ("task", name), ("server_host", host)];
        let values = connectors.iter().map(|counted| (labels(counted.name.as_str()), value(counted)));
        counters(page, "connector", name, "of each connector that this node runs", values)?;
    }
    for (name, value) in QUERY_COUNTERS {
        let labels = |id| [("query_id", id), ("server_host", host)];
        let values = queries::counted(snapshot).map(|one| (labels(one.definition.id.as_str()), value(one)));
        counters(page, "query", name, "of each query that this node runs", values)?;
    }
    let views = queries::local_queries(snapshot).map(|one| &one.definition).filter(|query| query.is_view);
    let reads = views.map(|view| {
        let labels = [("view_id", view.result.name.as_str()), ("server_host", host)];
        (labels, node.as_server().queries.view_reads(&view.id))
    });
    counters(page, "view", VIEW_READS, "of each view that this node serves", reads)?;
    for (group, label, names) in ABSENT {
        let none = std::iter::empty::<([(&str, &str); 2], u64)>;
        let what = format!("by {label}; this server has none");
        names.iter().try_for_each(|name| counters(page, group, name, &what, none()))?;
    }
    for (group, name, histogram) in [
        ("stream", "append_latency", "append_request_latency"),
        ("stream", "read_latency", "read_latency"),
        ("cacheStore", "append_latency", "append_cache_store_latency"),
        ("cacheStore", "read_latency", "read_cache_store_latency"),
        ("healthyChecker", "check_store_cluster_latency", "check_store_cluster_healthy_latency"),
        ("healthyChecker", "check_meta_cluster_latency", "check_meta_cluster_healthy_latency"),
    ] {
        if let Some(durations) = node.stats.histogram(histogram) {
            summary(page, group, name, host, durations)?;
        }
    }
    scrapes(&snapshot.scrapes, page, host)
}

/// Writes a counter family under the exporter's exact name, with or without a `_total` suffix.
fn counters<'l, const N: usize>(
    page: &mut Page<'_>,
    group: &str,
    name: &str,
    what: &str,
    values: impl Iterator<Item = ([(&'l str, &'l str); N], u64)>,
) -> fmt::Result {
    let help = format!("{} {what}, as in the upstream exporter.", name.replace('_', " "));
    let full = format!("{PREFIX}_{group}_{name}");
    if name.ends_with("_total") {
        page.counters(&full, &help, values)
    } else {
        page.untyped(&full, &help, values)
    }
}

fn summary(page: &mut Page<'_>, group: &str, name: &str, host: &str, durations: &Histogram) -> fmt::Result {
    let help = format!("Percentiles of {} in microseconds since the start.", name.replace('_', " "));
    let labels = |quantile| [("server_host", host), ("quantile", quantile)];
    let values = QUANTILES.map(|(quantile, part)| (labels(quantile), durations.percentile(part)));
    page.untyped(&format!("{PREFIX}_{group}_{name}"), &help, values)
}

fn scrapes(scrapes: &Scrapes, page: &mut Page<'_>, host: &str) -> fmt::Result {
    let count = scrapes.count.load(Ordering::Relaxed);
    page.untyped(
        "hstream_exporter_scrape_success_scrape_count",
        "Number of scrapes.",
        [([("collector", host)], count)],
    )?;
    page.untyped(
        "hstream_exporter_scrape_failed_scrape_count",
        "Failed scrapes; always 0, because a node exports its own metrics.",
        [([("server_host", host)], 0_u64)],
    )?;
    page.histogram(
        "hstream_exporter_scrape_latency",
        "Scrape duration in milliseconds.",
        &[("server_host", host)],
        &scrapes.took,
    )
}
