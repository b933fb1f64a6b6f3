//! Lists queries with the current progress from their owners.
//!
//! An owner stores its report only every few seconds, and not at all while the store is full. An old position would also be
//! compared with a new tail. The stored report is therefore used only if the owner does not answer.

use crate::routing::origin::Origin;
use crate::routing::peer::{Peer, api_client};
use crate::cluster::NodeId;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::query::{QueryDetails, Report};
use crate::store::Lag;
use crate::task::DesiredState;
use futures::future::join_all;
use hstreamdb_proto::api::AdminCommandRequest;
use hstreamdb_proto::internal::statistics_client::StatisticsClient;
use hstreamdb_proto::internal::{
    QueryProgress, QueryProgressRequest, QueryProgressResponse, is_missing_call,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;
use tonic::Request;

/// Maximum wait for the answer of an owner, which may wait a second for its store.
const OWNER_TIMEOUT: Duration = Duration::from_millis(1500);

/// The progress of one query on its owner.
#[derive(Serialize, Deserialize)]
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

/// Answers the admin command `query progress`, which nodes of `ecff041c` send instead.
pub(crate) async fn as_text(node: &Access, id: Option<&str>) -> Result<String> {
    Ok(serde_json::json!(of_this_node(node, id).await?).to_string())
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

/// Returns `None` if the owner fails, or if its release does not report progress.
async fn ask(node: &Access, owner: NodeId, id: Option<&str>) -> Option<ProgressByTask> {
    let peer = Peer::find(node, owner, "serves the query")?;
    let origin = Origin::of(&Request::new(()));
    let request = QueryProgressRequest { query_id: id.map(str::to_owned) };
    let asked = peer.on_channel(&origin, request, |channel, request| async move {
        StatisticsClient::new(channel).max_decoding_message_size(usize::MAX).get_query_progress(request).await
    });
    let progress = |QueryProgress { task, report, rows_behind, oldest_ms, is_estimate }| {
        Some((
            task,
            Progress { report: serde_json::from_str(&report).ok()?, rows_behind, oldest_ms, is_estimate },
        ))
    };
    match asked.await {
        Ok(response) => response.into_inner().queries.into_iter().map(progress).collect(),
        Err(status) if is_missing_call(&status) => ask_by_command(&peer, &origin, id).await,
        Err(_) => None,
    }
}

/// Asks a node of `ecff041c`.
async fn ask_by_command(peer: &Peer, origin: &Origin, id: Option<&str>) -> Option<ProgressByTask> {
    let mut command = "server query progress".to_owned();
    if let Some(id) = id {
        command.extend([" --id=", &shlex::try_quote(id).ok()?]);
    }
    let asked = peer.on_channel(origin, AdminCommandRequest { command }, |channel, request| async move {
        api_client(channel).send_admin_command(request).await
    });
    let answer: serde_json::Value = serde_json::from_str(&asked.await.ok()?.into_inner().result).ok()?;
    serde_json::from_str(answer.get("content")?.as_str()?).ok()
}
