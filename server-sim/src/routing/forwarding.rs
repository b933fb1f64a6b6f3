//! Forwards a unary call to the owner of its resource, or to the node that its metadata names.
//!
//! The called node runs the handler first, so it reports missing rights and missing resources itself. Only a call that
//! the handler refuses with `WrongServer` is forwarded, and at most once: two nodes can disagree about the owner.

use super::forwarded_identity::is_forwarded;
use super::origin::Origin;
use super::peer::Peer;
use super::placement;
use crate::cluster::NodeId;
use crate::cluster::ownership::Kind;
use crate::error::{Class, ServerError};
use crate::limits::charge_response;
use crate::node_state::access::Access;
use hstream_streams::status::status;
use hstreamdb_proto::api::ErrorCode;
use hstreamdb_proto::error_body::ErrorBody;
use hstreamdb_proto::metadata::{NODE_ID, OWNER_UNREACHABLE};
use prost::Message;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// A forwarded response above this size counts towards the node's response memory.
const MAX_UNCHARGED_BYTES: usize = 16 * 1024;

type Outcome<R> = Result<Response<R>, Status>;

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
        match outcome {
            Err(refusal) if is_wrong_server(&refusal) => {
                self.forward(node, send).await.unwrap_or(Err(refusal))
            }
            outcome => outcome,
        }
    }

    /// Makes the call on the owner. Returns `None` if that is this node, or if the call must not be forwarded.
    pub(crate) async fn forward<R: Message, F: Future<Output = Outcome<R>>>(
        self,
        node: &Access,
        send: impl FnOnce(Channel, Request<Q>) -> F,
    ) -> Option<Outcome<R>> {
        // An isolated node cannot know the current owner.
        let (origin, message) = self.request.filter(|_| !node.is_isolated())?;
        let owner = match placement::owner(node, self.kind, &self.id).await {
            Ok(owner) if owner == node.me() => return None,
            Ok(owner) => owner,
            Err(error) => return Some(Err(status(error))),
        };
        Some(match Peer::responding(node, owner, "serves it").await {
            Ok(peer) => send_to(&peer, &origin, message, send).await,
            Err(why) => {
                let mut refusal = status(placement::unreachable_owner(self.kind, &why));
                refusal.metadata_mut().insert(OWNER_UNREACHABLE, 1.into());
                Err(refusal)
            }
        })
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
    match Peer::responding(node, id, "the call names").await {
        Ok(peer) => Some(send_to(&peer, &Origin::of(request), request.get_ref().clone(), send).await),
        Err(why) => refused(Class::ServerNotAvailable, why),
    }
}

async fn send_to<Q, R: Message, F: Future<Output = Outcome<R>>>(
    peer: &Peer,
    origin: &Origin,
    message: Q,
    send: impl FnOnce(Channel, Request<Q>) -> F,
) -> Outcome<R> {
    let mut response = peer.on_channel(origin, message, send).await?;
    let bytes = response.get_ref().encoded_len();
    if bytes > MAX_UNCHARGED_BYTES {
        charge_response(&mut response, peer.node.responses.reserve(bytes).await);
    }
    Ok(response)
}

pub(crate) fn is_wrong_server(status: &Status) -> bool {
    status.code() == Code::FailedPrecondition
        && ErrorBody::parse(status.message()).is_some_and(|body| body.code() == Some(ErrorCode::WrongServer))
}
