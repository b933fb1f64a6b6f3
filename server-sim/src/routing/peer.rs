//! Another node of the cluster, as the receiver of forwarded calls.

use super::forwarded_identity::attach_identity;
use super::origin::Origin;
use crate::cluster::{Member, MemberState, Members, NodeId};
use crate::error::ServerError;
use crate::node_state::access::Access;
use hstream_streams::status::status;
use hstreamdb_proto::api::EchoRequest;
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::internal::node_client::NodeClient;
use std::error::Error as _;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// Maximum wait for the liveness probe that precedes a forwarded call.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum further wait for a node that has left. That news can overtake its last responses.
const LEAVE_GRACE: Duration = Duration::from_secs(1);

/// A node, with the generation and address that it had when the call was forwarded.
#[derive(Clone)]
pub(crate) struct Peer {
    pub(crate) node: Access,
    pub(crate) id: NodeId,
    generation: u64,
    internal: SocketAddr,
    /// The node's role in the call, for error messages, such as "serves the subscription".
    role: &'static str,
}

impl Peer {
    /// Returns the peer with this id, unless it is unknown or gone.
    pub(crate) fn find(node: &Access, id: NodeId, role: &'static str) -> Option<Peer> {
        let members = node.members();
        let member = members.get(id).filter(|member| !members.is_gone(member.id))?;
        Some(Peer::new(node, member, role))
    }

    /// Returns the peer with this id once it has answered a liveness probe. A call that is sent to a dead or frozen
    /// node would end with an unknown outcome, whereas the client can repeat one that was never sent.
    ///
    /// # Errors
    /// The reason why the peer is unreachable, as a sentence.
    pub(super) async fn responding(node: &Access, id: NodeId, role: &'static str) -> Result<Peer, String> {
        let peer = Peer::find(node, id, role).ok_or_else(|| format!("node {id}, which {role}, is down"))?;
        let mut probe = Request::new(EchoRequest::default());
        *probe.metadata_mut() = peer.identity_metadata(&Origin::of(&probe))?;
        match timeout(PROBE_TIMEOUT, api_client(peer.channel()?).echo(probe)).await {
            Err(_) => Err(peer.unreachable_reason(&format!("it has not responded within {PROBE_TIMEOUT:?}"))),
            Ok(Err(status)) if status.code() == Code::Unauthenticated => {
                Err(peer.unreachable_reason("it does not accept the signature of this node"))
            }
            Ok(Err(status)) => peer.transport_failure(&status).map_or(Ok(peer), Err),
            Ok(Ok(_)) => Ok(peer),
        }
    }

    pub(crate) fn new(node: &Access, member: &Member, role: &'static str) -> Peer {
        let Member { id, generation, internal, .. } = *member;
        Peer { node: node.clone(), id, generation, internal, role }
    }

    /// Returns a client for the node service on the peer's internal port.
    ///
    /// # Errors
    /// The reason why the peer is unreachable, as a sentence.
    pub(crate) fn client(&self) -> Result<PeerClient, String> {
        let client = NodeClient::new(self.channel()?);
        Ok(client.max_decoding_message_size(usize::MAX).max_encoding_message_size(usize::MAX))
    }

    fn channel(&self) -> Result<Channel, String> {
        self.node.peers.channel(self.internal).map_err(|error| self.unreachable_reason(&error.to_string()))
    }

    /// Opens a streaming read on behalf of the caller.
    ///
    /// # Errors
    /// The peer's error. UNAVAILABLE without a JSON body if the peer is lost.
    pub(super) async fn open_read<T, R, F: Future<Output = Result<R, Status>>>(
        &self,
        origin: &Origin,
        message: T,
        call: impl FnOnce(PeerCalls, Request<T>) -> F,
    ) -> Result<R, Status> {
        let calls = untyped_client(self.channel().map_err(unavailable)?);
        self.unless_lost(call(calls, self.request(origin, message)?)).await
    }

    /// Makes a unary call on behalf of the caller. Only the forwarder uses this.
    ///
    /// # Errors
    /// The peer's error. UNAVAILABLE without a JSON body if the peer is lost.
    pub(super) async fn on_channel<T, R, F: Future<Output = Result<R, Status>>>(
        &self,
        origin: &Origin,
        message: T,
        call: impl FnOnce(Channel, Request<T>) -> F,
    ) -> Result<R, Status> {
        let channel = self.channel().map_err(unavailable)?;
        let unknown =
            |why| unavailable(format!("{why}; the call was sent to that node and may have been applied"));
        let lost = async {
            let why = self.lost().await;
            if self.has_left() {
                sleep(LEAVE_GRACE).await;
            }
            why
        };
        self.response_or_loss(call(channel, self.request(origin, message)?), lost).await.map_err(unknown)?
    }

    fn has_left(&self) -> bool {
        self.node.members().get(self.id).is_some_and(|member| member.state == MemberState::Left)
    }

    fn request<T>(&self, origin: &Origin, message: T) -> Result<Request<T>, Status> {
        let mut request = Request::new(message);
        *request.metadata_mut() = self.identity_metadata(origin).map_err(unavailable)?;
        Ok(request)
    }

    /// Awaits a response from the peer.
    ///
    /// # Errors
    /// The peer's error. UNAVAILABLE without a JSON body if the peer is lost.
    pub(super) async fn unless_lost<R>(
        &self,
        response: impl Future<Output = Result<R, Status>>,
    ) -> Result<R, Status> {
        self.response_or_loss(response, self.lost()).await.map_err(unavailable)?
    }

    /// Returns the peer's own response, or the reason why none will come.
    async fn response_or_loss<R>(
        &self,
        response: impl Future<Output = Result<R, Status>>,
        lost: impl Future<Output = String>,
    ) -> Result<Result<R, Status>, String> {
        tokio::select! {
            response = response => {
                response.as_ref().err().and_then(|status| self.transport_failure(status)).map_or(Ok(response), Err)
            }
            why = lost => Err(why),
        }
    }

    /// Builds the metadata for a call to the peer on behalf of the caller.
    ///
    /// # Errors
    /// The reason why the peer is unreachable, as a sentence.
    pub(crate) fn identity_metadata(&self, origin: &Origin) -> Result<MetadataMap, String> {
        let mut keys = origin.forwarded_metadata();
        attach_identity(&self.node, self.id, self.node.caller(), &mut keys)
            .map_err(|why| self.unreachable_reason(&why))?;
        Ok(keys)
    }

    /// Resolves with a reason when the peer goes down or restarts, or this node stops.
    pub(crate) async fn lost(&self) -> String {
        let mut members = self.node.members.clone();
        let another = |members: &Members| {
            members.is_gone(self.id)
                || members.get(self.id).is_none_or(|member| member.generation != self.generation)
        };
        let gone = async { members.wait_for(another).await.is_ok() };
        tokio::select! {
            () = self.node.stop.cancelled() => "the server is stopping".to_owned(),
            outcome = gone => match outcome {
                true => self.unreachable_reason("it is down or has restarted"),
                // Membership updates have ended, so this node is about to stop.
                false => std::future::pending().await,
            },
        }
    }

    /// Describes a transport failure. Returns `None` if the status is the peer's own response.
    pub(crate) fn transport_failure(&self, status: &Status) -> Option<String> {
        status.source().is_some().then(|| self.unreachable_reason(status.message()))
    }

    pub(crate) fn unreachable_reason(&self, why: &str) -> String {
        format!("node {}, which {}, cannot be reached: {why}", self.id, self.role)
    }
}

/// A client for the internal port of another node.
pub(crate) type PeerClient = NodeClient<Channel>;
/// An untyped client for the same port.
pub(crate) type PeerCalls = Grpc<Channel>;

/// Returns a client for the public API of another node.
pub(crate) fn api_client(channel: Channel) -> HStreamApiClient<Channel> {
    HStreamApiClient::new(channel).max_decoding_message_size(usize::MAX).max_encoding_message_size(usize::MAX)
}

/// Returns an untyped client for another node.
pub(crate) fn untyped_client(channel: Channel) -> PeerCalls {
    Grpc::new(channel).max_decoding_message_size(usize::MAX)
}

fn unavailable(text: String) -> Status {
    status(ServerError::plain(Code::Unavailable, text))
}
