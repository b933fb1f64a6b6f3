//! `hstream node`: inspects and manages cluster nodes.

use crate::admin::Admin;
use crate::node_problems::{self, NodeProblem};
use crate::show::Show;
use crate::table::table;
use crate::text::plain;
use anyhow::{Result, bail};
use clap::Subcommand;
use hstreamdb::{Client, Node as Member, NodeState, bindings::Value};
use serde_json::{Value as Json, json};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for fetching the replication warnings that accompany the node table.
const NOTICES_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Subcommand)]
pub(crate) enum Node {
    /// List the id and address of every live node
    List,
    /// Show the state, address, version and problems of one node or all nodes, including dead ones
    Status {
        /// Id of the node
        #[arg(conflicts_with = "id")]
        node: Option<u32>,
        /// Id of the node, in the syntax of the upstream tools
        #[arg(long)]
        id: Option<u32>,
    },
    /// Check that all nodes are running; exit code 1 if not
    CheckRunning {
        /// Minimum number of running nodes
        #[arg(long, short = 'n', value_name = "NUMBER", default_value_t = 1)]
        minimum_running: usize,
    },
    /// Remove a permanently dead node from the cluster's list; it is listed again if it restarts
    Forget {
        /// Id of the node
        node: u32,
    },
}

impl Node {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        if let Node::Forget { node } = self {
            return Admin::of(["forget", &node.to_string()]).run(client, show).await;
        }
        let mut nodes = client.describe_cluster().await?.nodes;
        nodes.sort_by_key(|node| node.id);
        match self {
            Node::List => {
                nodes.retain(|node| node.state != NodeState::Dead);
                let rows = nodes.iter().map(|node| [node.id.to_string(), node.address.to_string()]);
                let text = table(["Server Id", "Address"], rows);
                show.either(Value::from(nodes), || text)
            }
            Node::Status { node, id } => {
                let id = node.or(*id);
                let mut text = status(&nodes, id)?;
                nodes.retain(|node| id.is_none_or(|id| node.id == id));
                let (missing, problems) =
                    tokio::join!(missing_replicas(client), node_problems::of_nodes(client, &nodes));
                for NodeProblem { node, notice, advice, .. } in &problems {
                    text = format!("{text}\n\nNode {node}: {}; {}.", plain(notice), plain(advice));
                }
                missing.iter().for_each(|notice| text = format!("{text}\n\n{}", plain(notice)));
                show.either(with_notices(Value::from(nodes).into(), &missing, &problems), || text)
            }
            Node::CheckRunning { minimum_running } => match check_running(&nodes, *minimum_running) {
                Ok(text) => show.either(Value::from(nodes), || plain(&text)),
                Err(text) => bail!(text),
            },
            // Handled above.
            Node::Forget { .. } => Ok(ExitCode::SUCCESS),
        }
    }
}

/// Warnings about under-replicated streams. Empty if the server does not report them.
async fn missing_replicas(client: &Client) -> Vec<String> {
    timeout(NOTICES_TIMEOUT, client.replica_notices()).await.ok().and_then(Result::ok).unwrap_or_default()
}

/// Adds the cluster-wide replication warnings and its own problems to each node.
fn with_notices(mut nodes: Json, under_replicated: &[String], problems: &[NodeProblem]) -> Json {
    let nodes_of = nodes.as_array_mut().into_iter().flatten().filter_map(Json::as_object_mut);
    nodes_of.for_each(|node| {
        node.insert("missing_copies".to_owned(), under_replicated.into());
        let id = node.get("id").and_then(Json::as_u64);
        let own: Vec<&NodeProblem> =
            problems.iter().filter(|problem| Some(problem.node.into()) == id).collect();
        node.insert("problems".to_owned(), json!(own));
    });
    nodes
}

fn status(nodes: &[Member], id: Option<u32>) -> Result<String> {
    let wanted: Vec<_> = nodes.iter().filter(|node| id.is_none_or(|id| node.id == id)).collect();
    if let (Some(id), true) = (id, wanted.is_empty()) {
        let known: Vec<_> = nodes.iter().map(|node| node.id.to_string()).collect();
        bail!("there is no node {id} in this cluster; there are {}", known.join(", "));
    }
    let rows = wanted.into_iter().map(|node| {
        let state = word(node.state).to_owned();
        [node.id.to_string(), state, node.address.to_string(), node.version.clone(), node.commit.clone()]
    });
    Ok(table(["Server Id", "State", "Address", "Version", "Commit"], rows))
}

fn word(state: NodeState) -> &'static str {
    match state {
        NodeState::Starting => "Starting",
        NodeState::Running => "Running",
        NodeState::Unavailable => "Unavailable",
        NodeState::Dead => "Dead",
        _ => "Unknown",
    }
}

fn check_running(nodes: &[Member], minimum: usize) -> Result<String, String> {
    let (running, others): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| node.state == NodeState::Running);
    if !others.is_empty() {
        let others: Vec<_> = others
            .iter()
            .map(|node| format!("node {} at {} is {}", node.id, node.address, word(node.state)))
            .collect();
        let dead = nodes.iter().find(|node| node.state == NodeState::Dead);
        let hint = if let Some(dead) = dead {
            format!("; if it does not come back, `hstream node forget {}` takes it out of the list", dead.id)
        } else if nodes.iter().all(|node| node.state == NodeState::Starting) {
            "; a new cluster of several seeds waits for `hstream init`".to_owned()
        } else {
            String::new()
        };
        let others = others.join(", ");
        return Err(format!("{} of {} nodes are running: {others}{hint}", running.len(), nodes.len()));
    }
    if running.len() < minimum {
        return Err(format!("{} nodes are running, but at least {minimum} are required", running.len()));
    }
    Ok(format!("All {} nodes in the cluster are running.", running.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb::NodeAddress;

    fn node(id: u32, state: NodeState) -> Member {
        let address = NodeAddress::new("10.0.0.1", 6570);
        Member { id, address, state, version: "0.1.0".into(), commit: String::new() }
    }

    #[test]
    fn check_running_requires_all_nodes_and_the_minimum_count() {
        let running = [node(1, NodeState::Running), node(2, NodeState::Running)];
        assert_eq!(check_running(&running, 2).unwrap(), "All 2 nodes in the cluster are running.");
        assert_eq!(
            check_running(&running, 3).unwrap_err(),
            "2 nodes are running, but at least 3 are required"
        );
        let [one, two] = running;
        let forget = "; if it does not come back, `hstream node forget 3` takes it out of the list";
        for (state, word, hint) in [
            (NodeState::Starting, "Starting", ""),
            (NodeState::Unavailable, "Unavailable", ""),
            (NodeState::Dead, "Dead", forget),
        ] {
            let nodes = [one.clone(), two.clone(), node(3, state)];
            let text = check_running(&nodes, 1).unwrap_err();
            assert_eq!(text, format!("2 of 3 nodes are running: node 3 at 10.0.0.1:6570 is {word}{hint}"));
        }
        let text =
            check_running(&[node(1, NodeState::Starting), node(2, NodeState::Starting)], 1).unwrap_err();
        assert!(text.starts_with("0 of 2 nodes are running: ") && text.ends_with("`hstream init`"), "{text}");
    }

    #[test]
    fn each_node_has_its_own_problems_in_json() {
        let nodes = Value::from(vec![node(1, NodeState::Running), node(2, NodeState::Running)]);
        let full =
            NodeProblem { node: 2, resource: "disk".into(), notice: "full".into(), advice: "trim".into() };
        let shown = with_notices(nodes.into(), &[], &[full]);
        assert_eq!(shown[0]["problems"], json!([]));
        assert_eq!(shown[1]["problems"], json!([{"resource": "disk", "notice": "full", "advice": "trim"}]));
    }

    #[test]
    fn status_filters_by_node_and_refuses_unknown_ids() {
        let nodes = [node(1, NodeState::Running), node(2, NodeState::Dead)];
        let both = status(&nodes, None).unwrap();
        assert!(both.contains("Running") && both.contains("Dead"), "{both}");
        let two = status(&nodes, Some(2)).unwrap();
        assert!(!two.contains("Running") && two.contains("Dead"), "{two}");
        let error = status(&nodes, Some(7)).unwrap_err().to_string();
        assert_eq!(error, "there is no node 7 in this cluster; there are 1, 2");
    }
}
