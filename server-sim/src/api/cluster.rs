//! The `Echo` and `DescribeCluster` RPCs.

use super::capabilities::with_capabilities;
use crate::cluster::releases::is_too_old;
use crate::cluster::{Member, MemberState, NodeId, Phase};
use crate::connection::Peer;
use crate::error::{Class, Result, ServerError};
use crate::limits::{MAX_UNCHARGED_RESPONSE_BYTES, charge_response};
use crate::listener::{Address, ListenerKey};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use hstreamdb_proto::api::{self as wire, NodeState};
use hstreamdb_proto::metadata::CLUSTER_ID;
use tonic::{Extensions, Request, Response};

/// The protocol version that `DescribeCluster` reports.
const PROTOCOL_VERSION: &str = "0.1.0";

pub(super) async fn echo(
    node: &Access,
    request: Request<wire::EchoRequest>,
) -> Result<Response<wire::EchoResponse>> {
    node.cluster()?;
    let msg = request.into_inner().msg;
    // Short echoes are liveness probes and must not wait for the memory budget.
    let charge = if msg.len() > MAX_UNCHARGED_RESPONSE_BYTES {
        Some(node.responses.reserve(msg.len()).await)
    } else {
        None
    };
    let mut response = with_capabilities(Response::new(wire::EchoResponse { msg }));
    if let Some(charge) = charge {
        charge_response(&mut response, charge);
    }
    Ok(response)
}

pub(super) async fn describe(
    node: &Access,
    request: Request<()>,
) -> Result<Response<wire::DescribeClusterResponse>> {
    node.cluster()?;
    let through = listener(request.extensions());
    let mut server_nodes = Vec::new();
    let mut server_nodes_status = Vec::new();
    let nodes = nodes(node);
    let served = nodes.iter().any(|(member, _)| member.takes_resources());
    for (member, state) in nodes {
        let usable = member.id == node.me() || usable(member.state, phase_of(&member), served);
        for address in member.advertised.through(through.as_deref()) {
            let server_node = at(&member, address);
            if usable {
                server_nodes.push(server_node.clone());
            }
            server_nodes_status.push(wire::ServerNodeStatus { node: Some(server_node), state: state as i32 });
        }
    }
    let mut response = with_capabilities(Response::new(wire::DescribeClusterResponse {
        protocol_version: PROTOCOL_VERSION.to_owned(),
        server_nodes,
        server_nodes_status,
        cluster_up_time: node.bootstrap.up_time().as_secs(),
    }));
    // Digits are always a valid metadata value.
    if let Ok(identity) = node.identity.to_string().parse() {
        response.metadata_mut().insert(CLUSTER_ID, identity);
    }
    Ok(response)
}

/// Returns the nodes and states reported to clients and operators, this node first.
///
/// Nodes that left gracefully are omitted. Listing them as dead would fail health checks that expect all
/// nodes to be running.
pub(super) fn nodes(node: &NodeContext) -> Vec<(Member, NodeState)> {
    let members = node.members();
    let others = members.nodes.values().filter(|member| member.id != members.me);
    let known = members.get(members.me).into_iter().chain(others);
    known.filter_map(|member| Some((member.clone(), state(member.state, phase_of(member))?))).collect()
}

/// A node that is too old counts as draining, so that clients avoid it.
fn phase_of(member: &Member) -> Phase {
    if is_too_old(&member.version) { Phase::Draining } else { member.phase }
}

fn state(state: MemberState, phase: Phase) -> Option<NodeState> {
    match (state, phase) {
        (MemberState::Left, _) => None,
        (MemberState::Down, _) => Some(NodeState::Dead),
        // None of these should get new work: a suspect may be dead, a draining node accepts none, and a node
        // without a lease usually cannot reach the store.
        (MemberState::Suspect, _) | (MemberState::Alive, Phase::Draining | Phase::NoLease) => {
            Some(NodeState::Unavailable)
        }
        (MemberState::Alive, Phase::Starting) => Some(NodeState::Starting),
        (MemberState::Alive, Phase::Running) => Some(NodeState::Running),
    }
}

/// Returns whether a node is offered to clients that ignore node states. `served` is true if any node is
/// serving.
///
/// Starting nodes are included, because clients that never refresh would otherwise miss the nodes of a
/// cluster that is bootstrapping. Nodes without a lease are included while no node can reach the store.
fn usable(state: MemberState, phase: Phase, served: bool) -> bool {
    let may = match phase {
        Phase::Starting | Phase::Running => true,
        Phase::NoLease => !served,
        Phase::Draining => false,
    };
    state == MemberState::Alive && may
}

/// Returns the key of the listener that received a call, or `None` for the main listener.
pub(super) fn listener(extensions: &Extensions) -> Option<ListenerKey> {
    extensions.get::<Peer>().and_then(|peer| peer.listener.clone())
}

fn at(member: &Member, address: &Address) -> wire::ServerNode {
    wire::ServerNode {
        id: member.id.0,
        host: address.host.clone(),
        port: u32::from(address.port),
        version: Some(wire::HStreamVersion {
            version: member.version.clone(),
            commit: member.commit.clone(),
        }),
    }
}

/// Returns the address of a node for clients of the listener `through`.
///
/// # Errors
/// [`Class::NodesNotFound`] if the node has no address for that listener.
pub(super) fn reached(node: &NodeContext, id: NodeId, through: Option<&str>) -> Result<wire::ServerNode> {
    let members = node.members();
    let found =
        members.get(id).and_then(|member| Some(at(member, member.advertised.through(through).first()?)));
    found.ok_or_else(|| ServerError::new(Class::NodesNotFound, "Got empty nodes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_states_map_to_upstream_node_states_and_omit_departed_nodes() {
        for (member, phase, reported) in [
            (MemberState::Alive, Phase::Starting, Some(NodeState::Starting)),
            (MemberState::Alive, Phase::Running, Some(NodeState::Running)),
            (MemberState::Alive, Phase::Draining, Some(NodeState::Unavailable)),
            (MemberState::Alive, Phase::NoLease, Some(NodeState::Unavailable)),
            (MemberState::Suspect, Phase::Running, Some(NodeState::Unavailable)),
            (MemberState::Down, Phase::Running, Some(NodeState::Dead)),
            (MemberState::Left, Phase::Draining, None),
        ] {
            assert_eq!(state(member, phase), reported, "{member:?} {phase:?}");
            let expected = matches!(reported, Some(NodeState::Starting | NodeState::Running));
            assert_eq!(usable(member, phase, true), expected, "{member:?} {phase:?}");
        }
        assert!(usable(MemberState::Alive, Phase::NoLease, false), "no other node is healthier");
        assert!(!usable(MemberState::Alive, Phase::Draining, false));
    }
}
