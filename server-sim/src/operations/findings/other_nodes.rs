//! Asks the other nodes for the findings that only they know, with the rights of the caller.

use super::finding::{CHECK_TIMEOUT, Subject, incomplete};
use crate::cluster::NodeId;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::routing::call::Call;
use crate::routing::forwarding::{Destination, Role};
use futures::future::join_all;
use hstreamdb_proto::management::{Finding, ListFindingsRequest, ListFindingsResponse, ManagementCall as _};
use tokio::time::timeout;

pub(super) async fn ask_all(node: &Access) -> Vec<Finding> {
    let members = node.members();
    let others =
        Vec::from_iter(members.nodes.keys().copied().filter(|id| *id != node.me() && !members.is_gone(*id)));
    let answers = others.into_iter().map(|id| async move {
        let subject = Subject::new("node", id);
        let topic = format!("node {id} and its subscriptions");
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
    let response: ListFindingsResponse =
        Call::default().forward(node, to, ListFindingsRequest::PATH, ListFindingsRequest {}).await?;
    Ok(response.findings)
}
