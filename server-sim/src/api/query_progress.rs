//! Lists queries with the current progress from their owners.
//!
//! An owner stores its report only every few seconds, and not at all while the store is full. An old position would also be
//! compared with a new tail. The stored report is therefore used only if the owner does not answer.

use super::peer::{Peer, forward_as_client};
use crate::cluster::NodeId;
use crate::error::Result;
use crate::node::access::Access;
use crate::query::{QueryDetails, Report};
use crate::store::Lag;
use crate::task::DesiredState;
use futures::future::join_all;
use hstreamdb_proto::api::AdminCommandRequest;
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
    update(node, &mut queries, "server query progress").await;
    queries
}

/// Returns one query.
///
/// # Errors
/// As [`Access::visible_query`].
pub(crate) async fn live_query(node: &Access, id: &str) -> Result<QueryDetails> {
    let mut query = node.visible_query(id).await?;
    let command = format!("server query progress --id={}", shlex::try_quote(id).unwrap_or_default());
    update(node, std::slice::from_mut(&mut query), &command).await;
    Ok(query)
}

/// Answers the admin command `query progress`, for one query or for all that this node serves.
pub(super) async fn of_this_node(node: &Access, id: Option<&str>) -> Result<String> {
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
    Ok(serde_json::json!(progress.collect::<ProgressByTask>()).to_string())
}

async fn update(node: &Access, queries: &mut [QueryDetails], command: &str) {
    let running = queries.iter().filter(|query| query.definition.intent.wanted == DesiredState::Running);
    let owners: BTreeSet<NodeId> =
        running.filter_map(|query| query.node).filter(|id| *id != node.me()).collect();
    let answers = join_all(owners.iter().map(|owner| ask(node, *owner, command))).await;
    let mut all: ProgressByTask = answers.into_iter().flatten().flatten().collect();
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

/// Returns `None` if the owner does not answer, or if its release does not have the command.
async fn ask(node: &Access, owner: NodeId, command: &str) -> Option<ProgressByTask> {
    let peer = Peer::find(node, owner, "serves the query")?;
    let request = Request::new(AdminCommandRequest { command: command.to_owned() });
    let asked = forward_as_client(&peer, request, |mut client, request| async move {
        client.send_admin_command(request).await
    });
    let answer = timeout(OWNER_TIMEOUT, asked).await.ok()?.ok()?.into_inner().result;
    let answer: serde_json::Value = serde_json::from_str(&answer).ok()?;
    serde_json::from_str(answer.get("content")?.as_str()?).ok()
}
