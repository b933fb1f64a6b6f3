//! Forwards unary calls. All of them pass [`forward`], which probes the other node first.
//!
//! With an [`OwnedCall`], the called node runs the handler first, so it reports missing rights and missing resources
//! itself. Only a call that the handler refuses with `WrongServer` is forwarded, and at most once: two nodes can
//! disagree about the owner.

use super::forwarded_identity::is_forwarded;
use super::origin::Origin;
use super::peer::Peer;
use super::placement;
use crate::cluster::NodeId;
use crate::cluster::ownership::Kind;
use crate::error::{Class, ServerError};
use crate::limits::charge_response;
use crate::node_state::access::Access;
use futures::TryFutureExt as _;
use hstream_streams::status::status;
use hstreamdb_proto::api::ErrorCode;
use hstreamdb_proto::error_body::ErrorBody;
use hstreamdb_proto::metadata::{NODE_ID, OWNER_UNREACHABLE};
use prost::Message;
use std::error::Error as _;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Response, Status};

/// A forwarded response above this size counts towards the node's response memory.
const MAX_UNCHARGED_BYTES: usize = 16 * 1024;

type Outcome<R> = Result<Response<R>, Status>;

/// The node that must serve a call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Destination {
    pub node: NodeId,
    pub role: Role,
}

/// The reason why a node must serve a call.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Role {
    /// It owns the resource.
    Owner(Kind),
    /// It has a connector program that this node lacks.
    Program,
    /// It has the log of a connector's last run.
    Log,
    /// The metadata of the call names it.
    Named,
}

impl Role {
    fn clause(self) -> &'static str {
        match self {
            Role::Owner(_) => "serves it",
            Role::Program => "has the program",
            Role::Log => "has the log",
            Role::Named => "the call names",
        }
    }

    /// Returns the error of a call that was not sent. Its JSON body tells clients that nothing was applied.
    fn unsent(self, why: &str) -> Status {
        let Role::Owner(kind) = self else { return status(ServerError::new(Class::ServerNotAvailable, why)) };
        let mut refusal = status(placement::unreachable_owner(kind, why));
        refusal.metadata_mut().insert(OWNER_UNREACHABLE, 1.into());
        refusal
    }
}

/// Makes a call on another node, once that node has answered a liveness probe.
///
/// # Errors
/// That node's error. If it is silent, `WrongServer` for an owner and otherwise `ServerNotAvailable`: the call was not
/// sent. UNAVAILABLE without a JSON body if it was lost later: the call may have been applied.
pub(super) async fn forward<Q, R, F: Future<Output = Outcome<R>>>(
    node: &Access,
    to: Destination,
    origin: &Origin,
    message: Q,
    send: impl FnOnce(Channel, Request<Q>) -> F,
) -> Outcome<R> {
    let peer = Peer::responding(node, to.node, to.role.clause()).await.map_err(|why| to.role.unsent(&why))?;
    if node.stop.is_cancelled() {
        let text = "the server is stopping; nothing was changed, retry on another node or later";
        return Err(status(ServerError::new(Class::ServerNotAvailable, text)));
    }
    // The other node can shut down between the probe and the call.
    let unless_unsent = |failure: Status| match is_connect_failure(&failure) {
        true => to.role.unsent(&peer.unreachable_reason(failure.message())),
        false => failure,
    };
    peer.on_channel(origin, message, |channel, request| send(channel, request).map_err(unless_unsent)).await
}

fn is_connect_failure(failure: &Status) -> bool {
    std::iter::successors(failure.source(), |&cause| cause.source()).any(|cause| cause.is::<ConnectError>())
}

/// A copy of a call that only the owner of a resource can serve.
pub(crate) struct OwnedCall<Q> {
    kind: Kind,
    id: String,
    /// `None` if another node has forwarded the call.
    request: Option<(Origin, Q)>,
}

impl<Q: Clone> OwnedCall<Q> {
    pub(crate) fn new(kind: Kind, id: &str, request: &Request<Q>) -> Self {
        let copy = || (Origin::of(request), request.get_ref().clone());
        OwnedCall { kind, id: id.to_owned(), request: (!is_forwarded(request.metadata())).then(copy) }
    }

    /// Returns this node's outcome, unless it is `WrongServer`. Then `send` makes the call on the owner.
    ///
    /// # Errors
    /// The error of either node. `WrongServer` if the call was not sent, and UNAVAILABLE if the owner was lost later.
    pub(crate) async fn forward_if_refused<R: Message, F: Future<Output = Outcome<R>>>(
        self,
        node: &Access,
        outcome: Outcome<R>,
        send: impl FnOnce(Channel, Request<Q>) -> F,
    ) -> Outcome<R> {
        // An isolated node cannot know the current owner.
        let is_refused = outcome.as_ref().is_err_and(is_wrong_server) && !node.is_isolated();
        let Some((origin, message)) = self.request.filter(|_| is_refused) else { return outcome };
        let owner = placement::owner(node, self.kind, &self.id).await.map_err(status)?;
        if owner == node.me() {
            return outcome;
        }
        let to = Destination { node: owner, role: Role::Owner(self.kind) };
        charged(node, forward(node, to, &origin, message, send).await).await
    }
}

/// Forwards a call whose metadata names another node. Returns `None` if this node serves it.
pub(crate) async fn to_named_node<Q: Clone, R: Message, F: Future<Output = Outcome<R>>>(
    node: &Access,
    request: &Request<Q>,
    send: impl FnOnce(Channel, Request<Q>) -> F,
) -> Option<Outcome<R>> {
    let named = request.metadata().get(NODE_ID).filter(|_| !is_forwarded(request.metadata()))?;
    let refused = |class, text: String| Some(Err(status(ServerError::new(class, text))));
    let Some(id) = named.to_str().ok().and_then(|id| id.parse().ok()).map(NodeId) else {
        return refused(
            Class::InvalidRequest,
            format!("metadata {NODE_ID} must be the decimal id of a node"),
        );
    };
    if id == node.me() {
        return None;
    }
    if let Err(error) = node.cluster() {
        return Some(Err(status(error)));
    }
    if node.members().get(id).is_none() {
        return refused(Class::ServerNotAvailable, format!("node {} knows no node {id}", node.me()));
    }
    let to = Destination { node: id, role: Role::Named };
    Some(charged(node, forward(node, to, &Origin::of(request), request.get_ref().clone(), send).await).await)
}

/// Counts a large response towards the node's response memory.
pub(crate) async fn charged<R: Message>(node: &Access, outcome: Outcome<R>) -> Outcome<R> {
    let mut response = outcome?;
    let bytes = response.get_ref().encoded_len();
    if bytes > MAX_UNCHARGED_BYTES {
        charge_response(&mut response, node.responses.reserve(bytes).await);
    }
    Ok(response)
}

fn is_wrong_server(status: &Status) -> bool {
    status.code() == Code::FailedPrecondition
        && ErrorBody::parse(status.message()).is_some_and(|body| body.code() == Some(ErrorCode::WrongServer))
}
