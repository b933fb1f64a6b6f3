//! Asks the other nodes for the findings that only they know, with the rights of the caller.

use super::finding::{CHECK_TIMEOUT, Subject, incomplete};
use super::nodes::NodeProblem;
use crate::cluster::NodeId;
use crate::error::{Code, Result};
use crate::node_state::access::Access;
use crate::routing::call::Call;
use crate::routing::forwarding::{Destination, Role};
use futures::future::join_all;
use hstreamdb_proto::api::{AdminCommandRequest, AdminCommandResponse};
use hstreamdb_proto::management::{Finding, ListFindingsRequest, ListFindingsResponse, ManagementCall as _};
use serde::Deserialize as _;
use serde_json::Value as Json;
use tokio::time::timeout;

const SEND_ADMIN_COMMAND: &str = "/hstream.server.HStreamApi/SendAdminCommand";

pub(super) async fn ask_all(node: &Access) -> Vec<Finding> {
    let members = node.members();
    let others =
        Vec::from_iter(members.nodes.keys().copied().filter(|id| *id != node.me() && !members.is_gone(*id)));
    let answers = others.into_iter().map(|id| async move {
        let (subject, topic) = (Subject::new("node", id), format!("node {id} and its subscriptions"));
        match timeout(CHECK_TIMEOUT, ask(node, id)).await {
            Ok(Ok(found)) => found,
            Ok(Err(error)) => vec![incomplete(&subject, &topic, error)],
            Err(_) => vec![incomplete(&subject, &topic, "it does not respond")],
        }
    });
    join_all(answers).await.into_iter().flatten().collect()
}

async fn ask(node: &Access, id: NodeId) -> Result<Vec<Finding>> {
    let to = Destination { node: id, role: Role::Named };
    match Call::default().forward(node, to, ListFindingsRequest::PATH, ListFindingsRequest {}).await {
        Ok(ListFindingsResponse { findings }) => Ok(findings),
        Err(error) if error.to_wire().0 == Code::Unimplemented => ask_older(node, to).await,
        Err(error) => Err(error),
    }
}

/// A node of 0.8 reports only its own problems.
async fn ask_older(node: &Access, to: Destination) -> Result<Vec<Finding>> {
    let request = AdminCommandRequest { command: "server check".to_owned() };
    let AdminCommandResponse { result } =
        Call::default().forward(node, to, SEND_ADMIN_COMMAND, request).await?;
    let table: Json = serde_json::from_str(&result).unwrap_or_default();
    let rows = table.pointer("/content/rows").and_then(|rows| Vec::<[String; 3]>::deserialize(rows).ok());
    let problems = rows.into_iter().flatten().filter_map(NodeProblem::from_row);
    let subject = Subject::new("node", to.node);
    let unchecked = Finding {
        remedy: "upgrade the node; until then, use `hstream subscription status`".to_owned(),
        ..incomplete(&subject, &format!("the subscriptions of {subject}"), "it runs a release before 0.9")
    };
    Ok(problems.map(|problem| problem.on(to.node)).chain([unchecked]).collect())
}
