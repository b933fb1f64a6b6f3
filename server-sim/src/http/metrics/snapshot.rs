//! The values that a scrape collects asynchronously before it writes the metrics.

use super::scrapes::Scrapes;
use crate::http::memory::ResponseMemory;
use crate::io::ConnectorInfo;
use crate::node::context::NodeContext;
use crate::query;
use crate::store::now_ms;
use crate::subscription::SubscriptionLag;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for store reads.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);

/// The values of one scrape that cannot be read synchronously.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) node: Arc<NodeContext>,
    pub(super) memory: ResponseMemory,
    pub(super) scrapes: Arc<Scrapes>,
    pub(super) lags: Vec<SubscriptionLag>,
    pub(super) connectors: Vec<ConnectorInfo>,
    pub(super) queries: Vec<query::QueryDetails>,
    pub(super) now_ms: u64,
}

impl Snapshot {
    pub(super) async fn take(
        node: Arc<NodeContext>,
        memory: ResponseMemory,
        scrapes: Arc<Scrapes>,
    ) -> Snapshot {
        let connectors = timeout(STORE_TIMEOUT, node.as_server().connectors.list());
        let queries = timeout(STORE_TIMEOUT, node.as_server().queries.list());
        let lags = node.as_server().subscriptions.lags();
        let (lags, connectors, queries) = tokio::join!(lags, connectors, queries);
        let connectors = connectors.ok().and_then(Result::ok).unwrap_or_default();
        let queries = queries.unwrap_or_default();
        Snapshot { node, memory, scrapes, lags, connectors, queries, now_ms: now_ms() }
    }
}
