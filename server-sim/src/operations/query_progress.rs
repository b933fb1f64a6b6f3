//! Lists queries with the current progress from their owners.
//!
//! An owner stores its report only every few seconds, and not at all while the store is full. An old position would
//! also be compared with a new tail. The stored report is therefore used only if the owner does not answer.

use crate::cluster::NodeId;
use crate::cluster::ownership::Kind;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::query::{QueryDetails, Report};
use crate::routing::call::Call;
use crate::routing::forwarding::{Destination, Role};
use crate::routing::paths;
use crate::store::Lag;
use crate::task::DesiredState;
use futures::future::join_all;
use hstreamdb_proto::internal::{QueryProgress, QueryProgressRequest, QueryProgressResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum wait for the answer of an owner, which may wait a second for its store.
const OWNER_TIMEOUT: Duration = Duration::from_millis(1500);

/// The progress of one query on its owner.
struct Progress {
    report: Report,
    rows_behind: u64,
    oldest_ms: Option<u64>,
    is_estimate: bool,
}

/// Progress by the id of each query's state, which tells a recreated query from its predecessor.
type ProgressByTask = BTreeMap<String, Progress>;

/// Lists the queries that the caller may see, in name order.
pub(crate) async fn live_queries(node: &Access) -> Vec<QueryDetails> {
    let mut queries = node.visible_queries().await;
    update(node, &mut queries, None).await;
    queries
}

/// Returns one query.
///
/// # Errors
/// As [`Access::visible_query`].
pub(crate) async fn live_query(node: &Access, id: &str) -> Result<QueryDetails> {
    let mut query = node.visible_query(id).await?;
    update(node, std::slice::from_mut(&mut query), Some(id)).await;
    Ok(query)
}

/// Answers `GetQueryProgress`.
pub(crate) async fn as_message(node: &Access, id: Option<&str>) -> Result<QueryProgressResponse> {
    let query = |(task, Progress { report, rows_behind, oldest_ms, is_estimate })| QueryProgress {
        task,
        report: serde_json::json!(report).to_string(),
        rows_behind,
        oldest_ms,
        is_estimate,
    };
    Ok(QueryProgressResponse { queries: of_this_node(node, id).await?.into_iter().map(query).collect() })
}

/// Returns the progress of one query, or of all that this node serves.
async fn of_this_node(node: &Access, id: Option<&str>) -> Result<ProgressByTask> {
    let queries = match id {
        Some(id) => vec![node.visible_query(id).await?],
        None => node.visible_queries().await,
    };
    let own = queries.into_iter().filter(|query| query.node == Some(node.me()));
    let progress = own.map(|QueryDetails { definition, report, behind, is_estimate, .. }| {
        (
            definition.task.clone(),
            Progress { report, rows_behind: behind.records, oldest_ms: behind.oldest_ms, is_estimate },
        )
    });
    Ok(progress.collect())
}

async fn update(node: &Access, queries: &mut [QueryDetails], id: Option<&str>) {
    let running = queries.iter().filter(|query| query.definition.intent.wanted == DesiredState::Running);
    let owners: BTreeSet<NodeId> =
        running.filter_map(|query| query.node).filter(|id| *id != node.me()).collect();
    let answers = join_all(owners.iter().map(|owner| timeout(OWNER_TIMEOUT, ask(node, *owner, id)))).await;
    let mut all: ProgressByTask = answers.into_iter().flatten().flatten().flatten().collect();
    for query in queries {
        // The owner may already run a revision that this node's catalog does not have yet.
        let is_same_revision = |one: &Progress| one.report.task.revision <= query.definition.intent.revision;
        if let Some(progress) = all.remove(&query.definition.task).filter(is_same_revision) {
            query.behind = Lag { records: progress.rows_behind, oldest_ms: progress.oldest_ms };
            (query.report, query.is_estimate) = (progress.report, progress.is_estimate);
        } else if query.node.is_some_and(|owner| owners.contains(&owner))
            && query.definition.intent.wanted == DesiredState::Running
        {
            // The query may have read on since its report was stored.
            query.is_estimate |= query.behind.records > 0;
        }
    }
}

/// Returns `None` if the owner fails.
async fn ask(node: &Access, owner: NodeId, id: Option<&str>) -> Option<ProgressByTask> {
    let owner = Destination { node: owner, role: Role::Owner(Kind::Query) };
    let request = QueryProgressRequest { query_id: id.map(str::to_owned) };
    let response: QueryProgressResponse =
        Call::default().forward(node, owner, paths::GET_QUERY_PROGRESS, request).await.ok()?;
    let progress = |QueryProgress { task, report, rows_behind, oldest_ms, is_estimate }| {
        Some((
            task,
            Progress { report: serde_json::from_str(&report).ok()?, rows_behind, oldest_ms, is_estimate },
        ))
    };
    response.queries.into_iter().map(progress).collect()
}
