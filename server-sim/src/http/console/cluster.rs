//! Aggregates the statistics of all nodes, so that any node's console shows the whole cluster.

use crate::auth::{Principal, Rights};
use crate::cluster::{Member, MemberState, NodeId};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::operations::node_stats;
use crate::routing::forwarded_identity::attach_identity;
use futures::future::join_all;
use hstreamdb_proto::internal::statistics_client::StatisticsClient;
use hstreamdb_proto::internal::{
    ConnectorFigures, Figures, FiguresRequest, NodeStatistics, ProcessUsage, StreamFigures,
    SubscriptionFigures,
};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::Request;

/// Requests within this time share one result.
const CACHE_TTL: Duration = Duration::from_millis(900);
/// Timeout for a node's statistics, which may have to wait for the store.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of one node's report, enough for half a million streams.
const MAX_REPORT_BYTES: usize = 32 << 20;

/// The most recently fetched statistics.
#[derive(Debug, Default)]
pub(super) struct StatsCache {
    last: Mutex<Option<(Instant, Arc<ClusterStats>)>>,
}

/// A snapshot of the statistics of all nodes.
#[derive(Debug, Default)]
pub(super) struct ClusterStats {
    pub(super) nodes: BTreeMap<NodeId, NodeReport>,
    /// Keyed by stream id.
    pub(super) streams: HashMap<u64, StreamFigures>,
    /// Each entry includes the node that serves the subscription.
    pub(super) subscriptions: HashMap<String, (NodeId, SubscriptionFigures)>,
    /// The ids of the subscriptions whose lag is an estimate.
    pub(super) estimated: HashSet<String>,
    pub(super) connectors: HashMap<String, ConnectorFigures>,
}

/// One node's statistics, or the reason why they are missing.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum NodeReport {
    Statistics(NodeSummary),
    Unavailable(String),
}

/// Summary statistics of one node.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct NodeSummary {
    pub(super) traffic: StreamFigures,
    pub(super) subscriptions: usize,
    pub(super) connectors: usize,
    pub(super) up_ms: u64,
    pub(super) is_read_only: bool,
    pub(super) usage: Option<ProcessUsage>,
    pub(super) log_bytes: u64,
    pub(super) free_bytes: Option<u64>,
}

impl StatsCache {
    /// Returns the current statistics.
    pub(super) async fn cluster_stats(&self, node: &Access) -> Arc<ClusterStats> {
        // Concurrent requests wait here and reuse the first one's result.
        let mut last = self.last.lock().await;
        if let Some((when, seen)) = &*last
            && when.elapsed() < CACHE_TTL
        {
            return seen.clone();
        }
        let seen = Arc::new(ClusterStats::fetch(node).await);
        *last = Some((Instant::now(), seen.clone()));
        seen
    }
}

/// Fetches the statistics of one node.
///
/// # Errors
/// The reason for the failure, as a clause.
pub(super) async fn fetch_report(
    node: &NodeContext,
    member: &Member,
    question: FiguresRequest,
) -> Result<NodeStatistics, String> {
    if member.id == node.me() {
        return node_stats::of_node(node, &question).await.map_err(|error| error.to_string());
    }
    let channel = node.peers.channel(member.internal).map_err(|error| error.to_string())?;
    let mut request = Request::new(question);
    // Fetch with full rights: all users share the result, and each view filters it.
    let server = Principal::new("console", Rights::ALL);
    attach_identity(node, member.id, &server, request.metadata_mut())?;
    let mut client = StatisticsClient::new(channel).max_decoding_message_size(MAX_REPORT_BYTES);
    match timeout(NODE_TIMEOUT, client.get_node_statistics(request)).await {
        Ok(Ok(statistics)) => Ok(statistics.into_inner()),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err("it does not respond".to_owned()),
    }
}

impl ClusterStats {
    /// Asks all nodes that are not down.
    pub(super) async fn fetch(node: &NodeContext) -> ClusterStats {
        let members = node.members();
        let there = |member: &&Member| matches!(member.state, MemberState::Alive | MemberState::Suspect);
        let asked = members
            .nodes
            .values()
            .filter(there)
            .map(async |member| (member.id, fetch_report(node, member, FiguresRequest::default()).await));
        let mut seen = ClusterStats::default();
        for (id, report) in join_all(asked).await {
            seen.add(id, report);
        }
        seen
    }

    fn add(&mut self, id: NodeId, report: Result<NodeStatistics, String>) {
        let NodeStatistics { figures, usage, estimated_lags } = match report {
            Ok(report) => report,
            Err(why) => {
                self.nodes.insert(id, NodeReport::Unavailable(why));
                return;
            }
        };
        let Figures { streams, subscriptions, connectors, up_ms, is_read_only, log_bytes, free_bytes } =
            figures.unwrap_or_default();
        let mut traffic = StreamFigures::default();
        for stream in &streams {
            add(&mut traffic, stream);
            let all = self.streams.entry(stream.id).or_default();
            all.id = stream.id;
            add(all, stream);
        }
        let statistics = NodeSummary {
            traffic,
            subscriptions: subscriptions.len(),
            connectors: connectors.len(),
            up_ms,
            is_read_only,
            usage,
            log_bytes,
            free_bytes,
        };
        self.nodes.insert(id, NodeReport::Statistics(statistics));
        let subscriptions =
            subscriptions.into_iter().map(|statistics| (statistics.id.clone(), (id, statistics)));
        self.subscriptions.extend(subscriptions);
        self.estimated.extend(estimated_lags);
        self.connectors
            .extend(connectors.into_iter().map(|statistics| (statistics.name.clone(), statistics)));
    }

    /// Sums the traffic of the streams whose id passes `is_seen`.
    pub(super) fn traffic(&self, is_seen: impl Fn(u64) -> bool) -> StreamFigures {
        let mut sum = StreamFigures::default();
        let statistics = self.streams.values().filter(|stream| is_seen(stream.id));
        statistics.for_each(|stream| add(&mut sum, stream));
        sum
    }
}

fn add(sum: &mut StreamFigures, more: &StreamFigures) {
    sum.records_in += more.records_in;
    sum.bytes_in += more.bytes_in;
    sum.records_out += more.records_out;
    sum.bytes_out += more.bytes_out;
    sum.failures += more.failures;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(id: u64, records_in: f64) -> StreamFigures {
        StreamFigures { id, records_in, bytes_out: 1.0, ..StreamFigures::default() }
    }

    #[test]
    fn stream_traffic_is_summed_over_nodes() {
        let mut seen = ClusterStats::default();
        let report = |streams| {
            Ok(NodeStatistics {
                figures: Some(Figures { streams, ..Figures::default() }),
                ..Default::default()
            })
        };
        seen.add(NodeId(1), report(vec![stream(7, 2.0), stream(8, 1.0)]));
        seen.add(NodeId(2), report(vec![stream(7, 3.0)]));
        seen.add(NodeId(3), Err("it does not respond".into()));
        assert_eq!((seen.streams[&7].id, seen.streams[&7].records_in), (7, 5.0));
        assert_eq!((seen.traffic(|_| true).records_in, seen.traffic(|_| true).bytes_out), (6.0, 3.0));
        assert_eq!(seen.traffic(|id| id == 8).records_in, 1.0);
        assert_eq!(seen.nodes[&NodeId(3)], NodeReport::Unavailable("it does not respond".into()));
        let NodeReport::Statistics(second) = &seen.nodes[&NodeId(2)] else {
            panic!("the node has reported statistics")
        };
        assert_eq!(second.traffic.records_in, 3.0);
    }
}
