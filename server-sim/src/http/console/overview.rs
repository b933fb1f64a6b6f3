//! Console endpoint for the overview: the nodes and the totals.

use super::cluster::{NodeReport, NodeSummary};
use super::connectors;
use super::queries::{self, Row};
use super::streams::Traffic;
use super::view::View;
use crate::cluster::{Member, MemberState, Phase};
use crate::http::problem::Problem;
use crate::store::now_ms;
use axum::Json;
use serde::Serialize;
use std::collections::HashSet;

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

pub(super) async fn show(View { node, console, seen }: View) -> Result<Json<Overview>, Problem> {
    let members = node.members();
    let (connectors, queries) = tokio::join!(connectors::all(&node), queries::all(&node));
    let connectors = connectors.ok();
    let queries = queries.ok();
    let rows = queries.iter().flatten().map(|shown| Row::of(shown, &seen)).collect::<Vec<_>>();
    let streams: HashSet<u64> = node.visible_streams("").iter().map(|stream| stream.id.0).collect();
    let describe = |member: &Member| {
        let report = seen.nodes.get(&member.id);
        let mut shown = Node::of(member);
        let id = member.id;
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
        subscriptions: node.visible_subscriptions("").len(),
        connectors: connectors.as_ref().map(Vec::len),
        queries: queries.as_ref().map(Vec::len),
        traffic: Traffic::of(&seen.traffic(|id| streams.contains(&id))),
    }))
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
