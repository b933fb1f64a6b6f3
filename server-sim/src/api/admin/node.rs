//! The `status`, `check`, `forget`, `init` and `ready` admin commands.

use super::output::CommandOutput;
use crate::api::cluster;
use crate::auth::Right;
use crate::cluster::bootstrap::BootstrapError;
use crate::cluster::{MemberState, NodeId};
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::findings::node_problems;
use hstreamdb_proto::api::NodeState;
use tonic::Code;

pub(super) fn status(node: &Access, through: Option<&str>) -> CommandOutput {
    let rows = cluster::nodes(node).into_iter().filter_map(|(member, state)| {
        let address = member.advertised.through(through).into_iter().next()?;
        Some([member.id.to_string(), state_name(state).to_owned(), address.to_string()])
    });
    CommandOutput::table(["Node ID", "State", "Address"], rows)
}

fn state_name(state: NodeState) -> &'static str {
    match state {
        NodeState::Starting => "Starting",
        NodeState::Running => "Running",
        NodeState::Unavailable => "Unavailable",
        NodeState::Dead => "Dead",
    }
}

pub(super) fn check(node: &Access) -> CommandOutput {
    let rows = node_problems(node).into_iter().map(|problem| problem.into_row());
    CommandOutput::table(["Resource", "Notice", "Advice"], rows)
}

/// Removes a dead node from the member list of all nodes.
pub(super) async fn forget(node: &Access, id: NodeId) -> Result<CommandOutput> {
    node.everything(Right::Manage)?;
    let refused = |text: String| Err(ServerError::plain(Code::FailedPrecondition, text));
    let state = node.members().get(id).map(|member| member.state);
    match state {
        Some(MemberState::Down) => node.gossip.write_off(id).await,
        Some(MemberState::Left) => {}
        Some(MemberState::Alive | MemberState::Suspect) => {
            return refused(format!("node {id} is not dead: stop it to remove it from the list"));
        }
        None => return refused(format!("there is no node {id} in this cluster")),
    }
    Ok(CommandOutput::ok())
}

/// Bootstraps the cluster. Also succeeds if it is already bootstrapped.
pub(super) async fn init(node: &Access) -> Result<CommandOutput> {
    node.everything(Right::Manage)?;
    node.bootstrap.init().await.map_err(|error| {
        let text = error.to_string();
        match error {
            BootstrapError::Store(_) => ServerError::new(Class::ServerNotAvailable, text),
            _ => ServerError::plain(Code::FailedPrecondition, text),
        }
    })?;
    Ok(CommandOutput::Plain("Server successfully received init signal".to_owned()))
}

pub(super) fn ready(node: &Access) -> CommandOutput {
    if node.bootstrap.is_ready() {
        CommandOutput::Plain("Cluster is ready".to_owned())
    } else {
        CommandOutput::Error("Cluster is not ready!".to_owned())
    }
}
