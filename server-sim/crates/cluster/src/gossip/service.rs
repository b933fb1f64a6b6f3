//! The gRPC service on a node's internal port.

use super::handshake::LocalIdentity;
use super::inbox::{Inbox, Message, RejectReason};
use super::push_pull::MAX_PUSH_PULL_BYTES;
use super::refusal::{Refusal, Refusals};
use crate::net::Peer;
use crate::{MemberState, Members, NodeId};
use hstreamdb_proto::api::{
    Connector, CreateConnectorRequest, GetConnectorLogsRequest, GetConnectorLogsResponse,
    GetConnectorSpecRequest, GetConnectorSpecResponse, StreamingFetchRequest, StreamingFetchResponse,
};
use hstreamdb_proto::internal::node_server::{Node, NodeServer};
use hstreamdb_proto::internal::{Figures, FiguresRequest, HelloRequest, HelloResponse, Sealed};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

/// Maximum request size. Any request that a consumer may send directly must also fit when forwarded.
const MAX_REQUEST: usize = 4 * 1024 * 1024;

/// A stream of record batches for a consumer.
pub type FetchStream = Pin<Box<dyn Stream<Item = Result<StreamingFetchResponse, Status>> + Send>>;

/// Handles client calls that another node has forwarded.
///
/// The server implements this trait. The gossip key does not authenticate clients, so each call must carry the client's
/// token, as on any other listener.
#[tonic::async_trait]
pub trait ForwardedCalls: Send + Sync + fmt::Debug + 'static {
    /// Serves a forwarded consumer stream.
    ///
    /// # Errors
    /// The status to return to the consumer.
    async fn streaming_fetch(
        &self,
        request: Request<Streaming<StreamingFetchRequest>>,
    ) -> Result<Response<FetchStream>, Status>;

    /// Creates a connector whose program is installed on this node.
    ///
    /// # Errors
    /// The status to return to the client.
    async fn create_connector(
        &self,
        request: Request<CreateConnectorRequest>,
    ) -> Result<Response<Connector>, Status>;

    /// Returns the configuration specification of a connector program on this node.
    ///
    /// # Errors
    /// The status to return to the client.
    async fn get_connector_spec(
        &self,
        request: Request<GetConnectorSpecRequest>,
    ) -> Result<Response<GetConnectorSpecResponse>, Status>;

    /// Returns lines of a connector log that is stored on this node.
    ///
    /// # Errors
    /// The status to return to the client.
    async fn get_connector_logs(
        &self,
        request: Request<GetConnectorLogsRequest>,
    ) -> Result<Response<GetConnectorLogsResponse>, Status>;

    /// Returns statistics about the resources that this node serves.
    ///
    /// # Errors
    /// The status to return to the client.
    async fn get_figures(&self, request: Request<FiguresRequest>) -> Result<Response<Figures>, Status>;
}

/// The service `hstream.internal.Node` of one node.
#[derive(Debug, Clone)]
pub struct InternalService {
    pub(super) me: Arc<LocalIdentity>,
    pub(super) inbox: Inbox,
    pub(super) members: watch::Receiver<Members>,
    pub(super) refusals: Arc<Refusals>,
    pub(super) calls: Option<Arc<dyn ForwardedCalls>>,
}

impl InternalService {
    /// Adds the handler for forwarded client calls.
    #[must_use]
    pub fn with_calls(self, calls: Arc<dyn ForwardedCalls>) -> Self {
        InternalService { calls: Some(calls), ..self }
    }

    fn calls(&self) -> Result<&Arc<dyn ForwardedCalls>, Status> {
        self.calls.as_ref().ok_or_else(|| Status::unimplemented("this node serves no clients"))
    }

    /// Wraps the service in a tonic server and sets its message size limits.
    pub fn into_server(self) -> NodeServer<InternalService> {
        NodeServer::new(self).max_decoding_message_size(MAX_REQUEST).max_encoding_message_size(usize::MAX)
    }

    /// Returns the address of a live node that has this id and is not at `address`.
    fn taken_by(&self, id: NodeId, address: SocketAddr) -> Option<SocketAddr> {
        let members = self.members.borrow();
        let member = members.get(id)?;
        let lives = matches!(member.state, MemberState::Alive | MemberState::Suspect);
        (lives && member.internal != address).then_some(member.internal)
    }
}

#[tonic::async_trait]
impl Node for InternalService {
    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloResponse>, Status> {
        let from = origin(&request);
        let question = request.into_inner();
        let taken_by = match self.me.hear(&question) {
            Ok(peer) if peer.run.id == self.me.run().id && !self.me.is_me(peer.run) => {
                self.refusals.note(Refusal::SameId, Some(peer.run.id), peer.internal);
                None
            }
            Ok(peer) => {
                let taken_by = self.taken_by(peer.run.id, peer.internal);
                if taken_by.is_some() {
                    self.refusals.note(Refusal::TakenId, Some(peer.run.id), peer.internal);
                }
                taken_by
            }
            Err(stranger) => {
                self.refusals.note(stranger.why, Some(stranger.id), from);
                None
            }
        };
        // Respond to a rejected peer too, so that it can report the mismatch to its operator.
        Ok(Response::new(self.me.answer(&question, taken_by)))
    }

    async fn push_pull(&self, request: Request<Sealed>) -> Result<Response<Sealed>, Status> {
        let from = origin(&request);
        let packet = request.into_inner().packet;
        if packet.len() > MAX_PUSH_PULL_BYTES {
            self.refusals.note(Refusal::TooLarge, None, from);
            return Err(Status::resource_exhausted(format!(
                "a push has at most {MAX_PUSH_PULL_BYTES} bytes"
            )));
        }
        match self.inbox.ask_now(|reply| Message::Exchange { packet, from, reply }).await {
            Ok(Ok(packet)) => Ok(Response::new(Sealed { packet })),
            Ok(Err(refusal)) => Err(Status::failed_precondition(format!("the push was rejected: {refusal}"))),
            Err(RejectReason::Full) => {
                Err(Status::resource_exhausted("too many nodes push at once; try again"))
            }
            Err(RejectReason::Closed) => Err(Status::unavailable("this node is leaving")),
        }
    }

    type StreamingFetchStream = FetchStream;

    async fn streaming_fetch(
        &self,
        request: Request<Streaming<StreamingFetchRequest>>,
    ) -> Result<Response<FetchStream>, Status> {
        self.calls()?.streaming_fetch(request).await
    }

    async fn create_connector(
        &self,
        request: Request<CreateConnectorRequest>,
    ) -> Result<Response<Connector>, Status> {
        self.calls()?.create_connector(request).await
    }

    async fn get_connector_spec(
        &self,
        request: Request<GetConnectorSpecRequest>,
    ) -> Result<Response<GetConnectorSpecResponse>, Status> {
        self.calls()?.get_connector_spec(request).await
    }

    async fn get_connector_logs(
        &self,
        request: Request<GetConnectorLogsRequest>,
    ) -> Result<Response<GetConnectorLogsResponse>, Status> {
        self.calls()?.get_connector_logs(request).await
    }

    async fn get_figures(&self, request: Request<FiguresRequest>) -> Result<Response<Figures>, Status> {
        self.calls()?.get_figures(request).await
    }
}

fn origin<T>(request: &Request<T>) -> SocketAddr {
    let peer = request.extensions().get::<Peer>().map(|peer| peer.address);
    peer.or_else(|| request.remote_addr()).unwrap_or_else(|| SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)))
}
