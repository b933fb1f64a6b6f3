//! Console endpoint for the overview: cluster health and alerts.

use super::cluster::{ClusterStats, NodeReport, NodeSummary};
use super::connectors;
use super::queries::{self, Row};
use super::streams::Traffic;
use super::view::View;
use crate::cluster::{Member, MemberState, Phase};
use crate::http::problem::Problem;
use crate::store::now_ms;
use crate::stream::ReplicaWarning;
use axum::Json;
use serde::Serialize;
use std::collections::HashSet;

/// Maximum alerts of each kind that are listed by name. The rest are only counted.
const MAX_NAMED_ALERTS: usize = 5;
/// A query, or a subscription without consumers, raises an alert if its oldest unread record is older than
/// this.
const LAG_ALERT_MS: u64 = 60_000;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Overview {
    now_ms: u64,
    /// The node that responded.
    node: u32,
    version: &'static str,
    /// That node's client address.
    address: String,
    /// Whether the cluster is bootstrapped.
    is_founded: bool,
    /// The name of the caller's token, if the server uses tokens.
    token: Option<String>,
    /// Whether that token may hide streams.
    is_restricted: bool,
    nodes: Vec<Node>,
    streams: usize,
    subscriptions: usize,
    /// `None` if the store is unavailable.
    connectors: Option<usize>,
    queries: Option<usize>,
    traffic: Traffic,
    missing_copies: Vec<MissingReplicas>,
    failed_connectors: Alerts,
    /// Other connectors with a wrong table, a warning or a request that keeps failing.
    troubled_connectors: Alerts,
    failed_queries: Alerts,
    /// Running queries with an old unread record.
    slow_queries: Alerts,
    waiting_subscriptions: Alerts,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Node {
    id: u32,
    state: NodeState,
    phase: NodePhase,
    since_ms: Option<u64>,
    address: String,
    version: String,
    up_ms: Option<u64>,
    traffic: Option<Traffic>,
    subscriptions: Option<usize>,
    connectors: Option<usize>,
    /// The visible queries that the node serves.
    queries: Option<usize>,
    resident_bytes: Option<u64>,
    /// 100 is one core.
    cpu_percent: Option<f64>,
    is_read_only: bool,
    log_bytes: Option<u64>,
    free_bytes: Option<u64>,
    /// The reason why the node's statistics are missing.
    missing: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
enum NodeState {
    Alive,
    Suspect,
    Down,
    Left,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
enum NodePhase {
    Starting,
    Running,
    Draining,
    NoLease,
}

/// A notice about under-replicated streams.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct MissingReplicas {
    is_reachable: bool,
    text: String,
}

/// The number of alerts of one kind, and the most severe ones.
#[derive(Debug, Default, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Alerts {
    total: usize,
    first: Vec<Alert>,
}

#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Alert {
    name: String,
    why: String,
    records: u64,
    since_ms: Option<u64>,
    is_estimate: bool,
}

pub(super) async fn show(View { node, console, seen }: View) -> Result<Json<Overview>, Problem> {
    let members = node.members();
    let connectors = async { connectors::rows(&node, &connectors::all(&node).await?, &seen).await };
    let (connectors, queries) = tokio::join!(connectors, queries::all(&node));
    let (connectors, queries) = (connectors.ok(), queries.ok());
    let (failed, others): (Vec<_>, _) = connectors.iter().flatten().partition(|row| row.status == "FAILED");
    let rows = queries.iter().flatten().map(|shown| Row::of(shown, &seen)).collect::<Vec<_>>();
    let streams: HashSet<u64> = node.visible_streams("").iter().map(|stream| stream.id.0).collect();
    let subscriptions = node.visible_subscriptions("");
    let subscriptions: HashSet<&str> =
        subscriptions.iter().map(|definition| definition.id.as_str()).collect();
    let describe = |member: &Member| {
        let report = seen.nodes.get(&member.id);
        let (mut shown, id) = (Node::of(member), member.id);
        match report {
            Some(NodeReport::Statistics(statistics)) => {
                shown.fill(statistics);
                shown.cpu_percent = console.sampler.samples().cpu_percent(id);
                let served = rows.iter().filter(|query| query.node == Some(id.0));
                shown.queries = queries.is_some().then(|| served.count());
            }
            Some(NodeReport::Unavailable(why)) => shown.missing = Some(why.clone()),
            None if members.is_gone(id) => {}
            None => shown.missing = Some("it has just joined".to_owned()),
        }
        shown.since_ms = console.history.since_ms(member, shown.is_read_only);
        shown
    };
    Ok(Json(Overview {
        now_ms: now_ms(),
        node: node.me().0,
        version: env!("CARGO_PKG_VERSION"),
        address: node.advertised.main.to_string(),
        is_founded: node.bootstrap.is_founded(),
        token: (!node.config.tokens.are_none()).then(|| node.caller().name().to_owned()),
        is_restricted: !node.sees_all_streams(),
        nodes: members.nodes.values().map(describe).collect(),
        streams: streams.len(),
        subscriptions: subscriptions.len(),
        connectors: connectors.as_ref().map(Vec::len),
        queries: queries.as_ref().map(Vec::len),
        traffic: Traffic::of(&seen.traffic(|id| streams.contains(&id))),
        missing_copies: node.replica_warnings().into_iter().map(MissingReplicas::from).collect(),
        failed_connectors: connector_alerts(&failed, |row| Some(&row.line)),
        troubled_connectors: connector_alerts(&others, |row| row.trouble.as_ref()),
        failed_queries: aborted(&rows),
        slow_queries: slow(&rows, now_ms()),
        waiting_subscriptions: waiting(|id| subscriptions.contains(id), &seen, now_ms()),
    }))
}

impl From<ReplicaWarning> for MissingReplicas {
    fn from(ReplicaWarning { is_reachable, text, .. }: ReplicaWarning) -> Self {
        MissingReplicas { is_reachable, text }
    }
}

impl Node {
    fn of(member: &Member) -> Node {
        Node {
            id: member.id.0,
            state: match member.state {
                MemberState::Alive => NodeState::Alive,
                MemberState::Suspect => NodeState::Suspect,
                MemberState::Down => NodeState::Down,
                MemberState::Left => NodeState::Left,
            },
            phase: match member.phase {
                Phase::Starting => NodePhase::Starting,
                Phase::Running => NodePhase::Running,
                Phase::Draining => NodePhase::Draining,
                Phase::NoLease => NodePhase::NoLease,
            },
            since_ms: None,
            address: member.advertised.main.to_string(),
            version: member.version.clone(),
            up_ms: None,
            traffic: None,
            subscriptions: None,
            connectors: None,
            queries: None,
            resident_bytes: None,
            cpu_percent: None,
            is_read_only: false,
            log_bytes: None,
            free_bytes: None,
            missing: None,
        }
    }

    fn fill(&mut self, statistics: &NodeSummary) {
        self.up_ms = Some(statistics.up_ms);
        self.traffic = Some(Traffic::of(&statistics.traffic));
        self.subscriptions = Some(statistics.subscriptions);
        self.connectors = Some(statistics.connectors);
        self.resident_bytes = statistics.usage.map(|usage| usage.resident_bytes);
        self.is_read_only = statistics.is_read_only;
        self.log_bytes = Some(statistics.log_bytes);
        self.free_bytes = statistics.free_bytes;
    }
}

/// Lists the connectors for which `why` returns a reason.
fn connector_alerts(all: &[&connectors::Row], why: fn(&connectors::Row) -> Option<&String>) -> Alerts {
    let found = all.iter().filter_map(|connector| Some((connector, why(connector)?)));
    let total = found.clone().count();
    let trouble = found.take(MAX_NAMED_ALERTS).map(|(connector, why)| Alert {
        name: connector.name.clone(),
        why: why.clone(),
        records: connector.records,
        is_estimate: false,
        since_ms: None,
    });
    Alerts { total, first: trouble.collect() }
}

/// Lists aborted queries, which do not restart by themselves.
fn aborted(all: &[Row]) -> Alerts {
    let aborted = || all.iter().filter(|query| query.status == "ABORTED");
    let first = aborted().take(MAX_NAMED_ALERTS).map(|query| Alert {
        name: query.name.clone(),
        why: query.trouble.clone().unwrap_or_default(),
        records: query.records_behind,
        is_estimate: query.is_estimate,
        since_ms: None,
    });
    Alerts { total: aborted().count(), first: first.collect() }
}

/// Lists running queries with an old unread record, oldest first.
fn slow(all: &[Row], now_ms: u64) -> Alerts {
    let is_slow = |query: &&Row| {
        ["RUNNING", "RESUMING"].contains(&query.status)
            && query.oldest_ms.is_some_and(|oldest| waits_long(oldest, now_ms))
    };
    let mut slow: Vec<&Row> = all.iter().filter(is_slow).collect();
    slow.sort_by_key(|query| query.oldest_ms);
    let first = slow.iter().take(MAX_NAMED_ALERTS).map(|query| Alert {
        name: query.name.clone(),
        why: query.trouble.clone().unwrap_or_default(),
        records: query.records_behind,
        is_estimate: query.is_estimate,
        since_ms: query.oldest_ms,
    });
    Alerts { total: slow.len(), first: first.collect() }
}

fn waits_long(oldest_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(oldest_ms) > LAG_ALERT_MS
}

/// Lists subscriptions with no consumers and an old unread record, oldest first.
fn waiting(is_seen: impl Fn(&str) -> bool, seen: &ClusterStats, now_ms: u64) -> Alerts {
    let waits = |oldest_ms: u64| oldest_ms > 0 && waits_long(oldest_ms, now_ms);
    let mut waiting: Vec<_> = seen
        .subscriptions
        .values()
        .filter(|(_, subscription)| is_seen(&subscription.id))
        .map(|(_, subscription)| subscription)
        .filter(|subscription| subscription.consumer_count == 0 && waits(subscription.oldest_ms))
        .collect();
    waiting.sort_unstable_by_key(|subscription| (subscription.oldest_ms, &subscription.id));
    let first = waiting.iter().take(MAX_NAMED_ALERTS).map(|subscription| Alert {
        name: subscription.id.clone(),
        why: "no consumer is attached".to_owned(),
        records: subscription.records_behind,
        is_estimate: seen.estimated.contains(&subscription.id),
        since_ms: Some(subscription.oldest_ms),
    });
    Alerts { total: waiting.len(), first: first.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::NodeId;
    use hstreamdb_proto::internal::SubscriptionFigures;

    #[test]
    fn backlogged_subscriptions_without_consumers_are_listed_oldest_first() {
        let mut seen = ClusterStats::default();
        for (id, oldest_ms, consumer_count) in
            [("new", 950_000, 0), ("old", 10, 0), ("older", 5, 0), ("read", 1, 2), ("done", 0, 0)]
        {
            let statistics = SubscriptionFigures {
                id: id.into(),
                oldest_ms,
                consumer_count,
                records_behind: 3,
                ..Default::default()
            };
            seen.subscriptions.insert(id.into(), (NodeId(1), statistics));
        }
        let found = waiting(|_| true, &seen, 1_000_000);
        let names: Vec<_> = found.first.iter().map(|trouble| trouble.name.as_str()).collect();
        assert_eq!((found.total, names), (2, vec!["older", "old"]));
        assert_eq!((found.first[0].records, found.first[0].since_ms), (3, Some(5)));
    }
}
