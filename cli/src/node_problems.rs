//! Asks the nodes for their problems, such as a full disk.

use hstreamdb::admin::AdminAnswer;
use hstreamdb::{Client, Node, NodeState};
use serde::Serialize;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Timeout for a node's response.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A condition under which a node refuses work.
#[derive(Debug, Serialize)]
pub(crate) struct NodeProblem {
    #[serde(skip)]
    pub(crate) node: u32,
    /// One word for the affected resource, such as `disk`.
    pub(crate) resource: String,
    pub(crate) notice: String,
    pub(crate) advice: String,
}

/// Returns the problems of these nodes. A node that does not respond, or does not know the command, reports none.
pub(crate) async fn of_nodes(client: &Client, nodes: &[Node]) -> Vec<NodeProblem> {
    let live = nodes.iter().filter(|node| node.state != NodeState::Dead);
    let asked: JoinSet<_> = live.map(|node| of_node(client.clone(), node.clone())).collect();
    let mut problems: Vec<NodeProblem> = asked.join_all().await.into_iter().flatten().flatten().collect();
    problems.sort_by_key(|problem| problem.node);
    problems
}

async fn of_node(client: Client, node: Node) -> Option<Vec<NodeProblem>> {
    let answer = timeout(TIMEOUT, client.admin_command_on(&node, "server check")).await.ok()?.ok()?;
    let AdminAnswer::Table { rows, .. } = answer.parse().ok()? else { return None };
    let problem = |row: Vec<String>| {
        let mut cells = row.into_iter();
        Some(NodeProblem {
            node: node.id,
            resource: cells.next()?,
            notice: cells.next()?,
            advice: cells.next()?,
        })
    };
    rows.into_iter().map(problem).collect()
}
