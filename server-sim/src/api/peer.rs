//! Another node of the cluster to which a client's call is passed on.

use super::forwarded_identity::attach_identity;
use super::origin::Origin;
use crate::cluster::{Member, Members, NodeId};
use crate::error::ServerError;
use crate::node::access::Access;
use hstream_streams::status::status;
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::internal::node_client::NodeClient;
use std::error::Error as _;
use std::net::SocketAddr;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// A node as it was when a call was passed on to it.
pub(super) struct Peer {
    pub(super) node: Access,
    id: NodeId,
    generation: u64,
    internal: SocketAddr,
    /// What it does for the call: "serves the subscription".
    does: &'static str,
}

impl Peer {
    /// Another node, if it is known here.
    pub(super) fn find(node: &Access, id: NodeId, does: &'static str) -> Option<Peer> {
        let members = node.members();
        let member = members.get(id).filter(|member| !members.is_gone(member.id))?;
        Some(Peer::new(node, member, does))
    }

    pub(super) fn new(node: &Access, member: &Member, does: &'static str) -> Peer {
        let Member { id, generation, internal, .. } = *member;
        Peer { node: node.clone(), id, generation, internal, does }
    }

    /// Calls to its internal port.
    ///
    /// # Errors
    /// Why there can be none, as a sentence.
    pub(super) fn client(&self) -> Result<PeerClient, String> {
        let channel = self
            .node
            .peers
            .channel(self.internal)
            .map_err(|error| self.unreachable_reason(&error.to_string()))?;
        let client = NodeClient::new(channel);
        Ok(client.max_decoding_message_size(usize::MAX).max_encoding_message_size(usize::MAX))
    }

    /// Calls as clients have them, on its internal port.
    ///
    /// # Errors
    /// Why there can be none, as a sentence.
    fn as_client(&self) -> Result<HStreamApiClient<Channel>, String> {
        let channel = self
            .node
            .peers
            .channel(self.internal)
            .map_err(|error| self.unreachable_reason(&error.to_string()))?;
        let client = HStreamApiClient::new(channel);
        Ok(client.max_decoding_message_size(usize::MAX).max_encoding_message_size(usize::MAX))
    }

    /// Metadata of a call to it on behalf of the caller.
    ///
    /// # Errors
    /// Why there can be none, as a sentence.
    pub(super) fn identity_metadata(&self, origin: &Origin) -> Result<MetadataMap, String> {
        let mut keys = origin.forwarded_metadata();
        attach_identity(&self.node, self.id, self.internal, self.node.caller(), &mut keys)
            .map_err(|why| self.unreachable_reason(&why))?;
        Ok(keys)
    }

    /// Resolves with why once nothing more can be heard from it, or this node stops.
    pub(super) async fn lost(&self) -> String {
        let mut members = self.node.members.clone();
        let another = |members: &Members| {
            members.is_gone(self.id)
                || members.get(self.id).is_none_or(|member| member.generation != self.generation)
        };
        let gone = async { members.wait_for(another).await.is_ok() };
        tokio::select! {
            () = self.node.stop.cancelled() => "the server is stopping".to_owned(),
            told = gone => match told {
                true => self.unreachable_reason("it is down, or has begun anew"),
                // No news comes any more; the stop follows.
                false => std::future::pending().await,
            },
        }
    }

    /// Why a call has failed on the way to it, if it did; otherwise the status is its own answer.
    pub(super) fn transport_failure(&self, status: &Status) -> Option<String> {
        status.source().is_some().then(|| self.unreachable_reason(status.message()))
    }

    pub(super) fn unreachable_reason(&self, why: &str) -> String {
        format!("node {}, which {}, cannot be reached: {why}", self.id, self.does)
    }
}

/// Calls to the internal port of another node.
pub(super) type PeerClient = NodeClient<Channel>;

/// Passes a call on, with what its client sent along, and its answer back.
///
/// # Errors
/// What the other node says. UNAVAILABLE without a body, with which clients do not take it for certain that nothing was done, if the
/// node cannot be reached.
pub(super) async fn forward<T, R, F: Future<Output = Result<Response<R>, Status>>>(
    to: &Peer,
    request: Request<T>,
    call: impl FnOnce(PeerClient, Request<T>) -> F,
) -> Result<Response<R>, Status> {
    pass(to, to.client(), request, call).await
}

/// The same for a call that the other node answers as to a client.
///
/// # Errors
/// As [`forward`].
pub(super) async fn forward_as_client<T, R, F: Future<Output = Result<Response<R>, Status>>>(
    to: &Peer,
    request: Request<T>,
    call: impl FnOnce(HStreamApiClient<Channel>, Request<T>) -> F,
) -> Result<Response<R>, Status> {
    pass(to, to.as_client(), request, call).await
}

async fn pass<C, T, R, F: Future<Output = Result<Response<R>, Status>>>(
    to: &Peer,
    client: Result<C, String>,
    request: Request<T>,
    call: impl FnOnce(C, Request<T>) -> F,
) -> Result<Response<R>, Status> {
    let unavailable = |text: String| status(ServerError::plain(Code::Unavailable, text));
    let client = client.map_err(unavailable)?;
    let keys = to.identity_metadata(&Origin::of(&request)).map_err(unavailable)?;
    let mut passed = Request::new(request.into_inner());
    *passed.metadata_mut() = keys;
    tokio::select! {
        answer = call(client, passed) => answer.map_err(|status| match to.transport_failure(&status) {
            Some(why) => unavailable(why),
            None => status,
        }),
        why = to.lost() => Err(unavailable(why)),
    }
}
