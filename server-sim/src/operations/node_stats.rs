//! Collects this node's statistics for the console's cluster-wide views.

use super::process_usage;
use super::stats::series;
use crate::auth::Right;
use crate::error::Result;
use crate::io::{ConnectorInfo, ConnectorStatus as _};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::stats::{StreamStats, SubscriptionStats};
use crate::store::now_ms;
use crate::subscription::SubscriptionLag;
use hstreamdb_proto::internal::{
    ConnectorFigures, Figures, FiguresRequest, NodeStatistics, ShardFigures, StreamFigures,
    SubscriptionFigures,
};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Rates are averaged over this interval: short enough to show changes, long enough to be steady under
/// constant load.
const RATE_INTERVAL: [Duration; 1] = [Duration::from_secs(10)];

/// Timeout for store reads. After it, the console shows the remaining statistics.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns statistics for everything this node serves, or for one subscription with its consumers and shards.
///
/// # Errors
/// Any error from looking up the requested subscription.
pub(crate) async fn of_node(node: &NodeContext, request: &FiguresRequest) -> Result<NodeStatistics> {
    if !request.subscription.is_empty() {
        let (subscription, is_estimate) = subscription(node, &request.subscription).await?;
        let estimated_lags = is_estimate.then(|| subscription.id.clone()).into_iter().collect();
        let figures = Figures { subscriptions: vec![subscription], ..Figures::default() };
        return Ok(NodeStatistics { figures: Some(figures), usage: None, estimated_lags });
    }
    let up_ms = u64::try_from(node.stats.age().as_millis()).unwrap_or(u64::MAX);
    let ((subscriptions, estimated_lags), connectors) = tokio::join!(subscriptions(node), connectors(node));
    let log = node.as_server().log.figures();
    let figures = Figures {
        streams: streams(node),
        subscriptions,
        connectors,
        up_ms,
        is_read_only: !log.is_writable,
        log_bytes: log.bytes,
        free_bytes: log.free_bytes,
    };
    Ok(NodeStatistics { figures: Some(figures), usage: process_usage::read(), estimated_lags })
}

/// Like [`of_node`], for another node, which filters the result by each user's rights.
///
/// # Errors
/// Those of [`of_node`]. [`Class::PermissionDenied`](crate::error::Class::PermissionDenied) for callers with
/// fewer rights.
pub(crate) async fn for_peer(node: &Access, request: &FiguresRequest) -> Result<NodeStatistics> {
    node.everything(Right::Describe)?;
    of_node(node, request).await
}

fn rate(rates: impl Fn(usize, &[Duration]) -> Vec<f64>, known: &[(&str, usize)], name: &str) -> f64 {
    let rates = series(known, name).map(|series| rates(series, &RATE_INTERVAL));
    rates.and_then(|rates| rates.first().copied()).unwrap_or_default()
}

fn streams(node: &NodeContext) -> Vec<StreamFigures> {
    let statistics = |id: u64, stats: &StreamStats| {
        let rate = |name| rate(|series, window| stats.rates(series, window), StreamStats::SERIES, name);
        StreamFigures {
            id,
            records_in: rate("append_in_records"),
            bytes_in: rate("append_in_bytes"),
            records_out: rate("read_in_records"),
            bytes_out: rate("read_in_bytes"),
            failures: rate("append_failed_requests"),
        }
    };
    let counted = node.stats.streams();
    let all = counted.iter().map(|(id, stats)| statistics(id.0, stats));
    all.filter(|statistics| *statistics != StreamFigures { id: statistics.id, ..StreamFigures::default() })
        .collect()
}

/// Returns the statistics of the subscriptions, and the ids of those whose lag is an estimate.
async fn subscriptions(node: &NodeContext) -> (Vec<SubscriptionFigures>, Vec<String>) {
    let stats: HashMap<String, Arc<SubscriptionStats>> =
        node.as_server().subscriptions.stats().into_iter().collect();
    let lags = node.as_server().subscriptions.measured_lags().await;
    let estimated = lags.iter().filter(|lag| lag.is_estimate).map(|lag| lag.value.id.clone()).collect();
    (lags.into_iter().map(|lag| traffic(lag.value, &stats)).collect(), estimated)
}

fn traffic(behind: SubscriptionLag, stats: &HashMap<String, Arc<SubscriptionStats>>) -> SubscriptionFigures {
    let SubscriptionLag { id, lag, consumers } = behind;
    let rate = |name| {
        let stats = stats.get(&id);
        let rate = |stats: &Arc<SubscriptionStats>| {
            rate(|series, window| stats.rates(series, window), SubscriptionStats::SERIES, name)
        };
        stats.map(rate).unwrap_or_default()
    };
    SubscriptionFigures {
        records_behind: lag.records,
        oldest_ms: lag.oldest_ms.unwrap_or_default(),
        records_out: rate("send_out_records"),
        acks: rate("acks"),
        consumer_count: u32::try_from(consumers).unwrap_or(u32::MAX),
        id,
        ..SubscriptionFigures::default()
    }
}

/// Returns the statistics of one subscription, and whether the lag of any shard is an estimate.
async fn subscription(node: &NodeContext, id: &str) -> Result<(SubscriptionFigures, bool)> {
    let shards = node.as_server().subscriptions.measured_lag(id).await?;
    let is_estimate = shards.iter().any(|shard| shard.is_estimate);
    let shards: Vec<_> = shards.into_iter().map(|shard| shard.value).collect();
    let lag = shards.iter().map(|shard| shard.lag).sum();
    let stats = node.as_server().subscriptions.stats().into_iter().filter(|(of, _)| of == id).collect();
    let shards = shards.iter().map(|shard| ShardFigures {
        id: shard.shard,
        records_behind: shard.lag.records,
        oldest_ms: shard.lag.oldest_ms.unwrap_or_default(),
        unacked: shard.unacked_records,
    });
    let consumers = node.as_server().subscriptions.consumers(id)?;
    let behind = SubscriptionLag { id: id.to_owned(), lag, consumers: consumers.len() };
    Ok((SubscriptionFigures { shards: shards.collect(), consumers, ..traffic(behind, &stats) }, is_estimate))
}

/// Returns the connectors that run on this node, or none if the store does not respond in time.
async fn connectors(node: &NodeContext) -> Vec<ConnectorFigures> {
    let shown = timeout(STORE_TIMEOUT, node.as_server().connectors.list()).await;
    let shown = shown.ok().and_then(Result::ok).unwrap_or_default();
    shown.iter().filter(|shown| shown.node == Some(node.me())).map(connector).collect()
}

/// Returns the status of a connector as known to this node.
pub(crate) fn connector(shown: &ConnectorInfo) -> ConnectorFigures {
    let status = &shown.status;
    let (records, bytes) = status.delivered();
    ConnectorFigures {
        name: shown.definition.name.clone(),
        status: status.word().to_owned(),
        line: status.line(now_ms()),
        error: status.why.clone().unwrap_or_default(),
        failures: status.failures,
        restarts: status.restarts,
        next_ms: status.next_ms.unwrap_or_default(),
        records,
        bytes,
    }
}
