//! The values that a scrape collects asynchronously before it writes the metrics.

use super::scrapes::Scrapes;
use super::storage::Sizes;
use crate::http::context::HttpContext;
use crate::http::memory::ResponseMemory;
use crate::io::{ConnectorInfo, SinkLag};
use crate::node_state::call_counts::CallCounts;
use crate::node_state::context::NodeContext;
use crate::query;
use crate::store::now_ms;
use crate::stream::Stream;
use crate::stream::holds::ReaderId;
use crate::subscription::{MeasuredLag, SubscriptionLag};
use crate::tls::InternalTransport;
use futures::future::join_all;
use hstream_task::Health;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for store reads, which include a second for looking up positions.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// The values of one scrape that cannot be read synchronously.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) node: Arc<NodeContext>,
    pub(super) memory: ResponseMemory,
    pub(super) scrapes: Arc<Scrapes>,
    pub(super) calls: Arc<CallCounts>,
    pub(super) node_transport: Arc<InternalTransport>,
    pub(super) lags: Vec<MeasuredLag<SubscriptionLag>>,
    pub(super) sink_lags: Vec<SinkLag>,
    pub(super) connectors: Vec<ConnectorInfo>,
    /// The bytes of log that a database retains, by the name of the source.
    pub(super) retained: ByName<u64>,
    pub(super) health: ByName<Health>,
    pub(super) queries: Vec<query::QueryDetails>,
    pub(super) sizes: Sizes,
    /// The time until the oldest unread record of a reader expires.
    pub(super) expiries: Vec<(ReaderId, Arc<Stream>, Duration)>,
    pub(super) now_ms: u64,
}

impl Snapshot {
    pub(super) async fn take(
        node: Arc<NodeContext>,
        context: HttpContext,
        scrapes: Arc<Scrapes>,
    ) -> Snapshot {
        let HttpContext { memory, call_counts: calls, node_transport, .. } = context;
        let connectors = connectors(&node);
        let queries = timeout(STORE_TIMEOUT, node.as_server().queries.list());
        let lags = node.as_server().subscriptions.measured_lags();
        let expiries = timeout(STORE_TIMEOUT, node.as_server().streams.unread_expiries());
        let (lags, (connectors, sink_lags, retained, health), queries, sizes, expiries, ()) = tokio::join!(
            lags,
            connectors,
            queries,
            Sizes::measure(&node),
            expiries,
            scrapes.findings.refresh(&node)
        );
        let queries = queries.unwrap_or_default();
        Snapshot {
            node,
            memory,
            scrapes,
            calls,
            node_transport,
            lags,
            sink_lags,
            connectors,
            retained,
            health,
            queries,
            sizes,
            expiries: expiries.unwrap_or_default(),
            now_ms: now_ms(),
        }
    }
}

/// Values with the names of their connectors.
type ByName<T> = Vec<(String, T)>;

/// Whether this node reports a connector. Every node reports a connector that no node can run.
pub(super) fn is_reported(node: &NodeContext, connector: &ConnectorInfo) -> bool {
    connector.node.is_none_or(|owner| owner == node.me())
}

/// Returns all connectors, and the lag, the retained bytes and the health of those that this node reports.
async fn connectors(node: &NodeContext) -> (Vec<ConnectorInfo>, Vec<SinkLag>, ByName<u64>, ByName<Health>) {
    let connectors = &node.as_server().connectors;
    let all = timeout(STORE_TIMEOUT, connectors.list()).await.ok().and_then(Result::ok).unwrap_or_default();
    let reported = all.iter().filter(|one| is_reported(node, one));
    let lags = join_all(reported.clone().map(|one| timeout(STORE_TIMEOUT, connectors.lags(&one.definition))));
    let retained = join_all(
        reported.clone().map(|one| timeout(STORE_TIMEOUT, connectors.retained_bytes(&one.definition))),
    );
    let health = join_all(reported.clone().map(|one| timeout(STORE_TIMEOUT, connectors.health(one))));
    let (lags, retained, health) = tokio::join!(lags, retained, health);
    let health = reported.clone().zip(health);
    let health =
        health.filter_map(|(one, health)| Some((one.definition.name.clone(), health.ok()?))).collect();
    let retained =
        reported.zip(retained).filter_map(|(one, bytes)| Some((one.definition.name.clone(), bytes.ok()??)));
    let retained = retained.collect();
    (all, lags.into_iter().flatten().flatten().collect(), retained, health)
}
