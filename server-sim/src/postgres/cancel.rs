//! Passes cancel requests between nodes. A request arrives on a new connection, which a load balancer may give to any
//! node.

use crate::auth::Principal;
use crate::node_state::context::NodeContext;
use crate::routing::call::Call;
use crate::routing::forwarded_identity::verify_identity;
use crate::routing::forwarding::{Destination, Role};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hstream_pgwire::CancelKey;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response};
use tonic_prost::ProstCodec;
use tower::service_fn;
use tower::util::BoxCloneSyncService;

/// The service on the internal port, and its only method. The response is a `BoolValue`: whether the node has the
/// session.
pub(crate) const SERVICE: &str = "hstream.internal.PostgresSessions";
const CANCEL: &str = "/hstream.internal.PostgresSessions/Cancel";
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(prost::Message)]
struct CancelRequest {
    #[prost(sfixed32, tag = "1")]
    process_id: i32,
    #[prost(sfixed32, tag = "2")]
    secret: i32,
}

/// Asks all other nodes, because a key does not name its node. The protocol has no response, so errors are dropped.
pub(super) async fn forward(node: &Arc<NodeContext>, CancelKey { process_id, secret }: CancelKey) {
    // The client has sent no token, so it must not be able to use up the calls between nodes.
    let Ok(_permit) = timeout(TIMEOUT, node.postgres.cancels.acquire()).await else { return };
    let members = node.members();
    let access = node.for_caller(Principal::anonymous());
    let call = Call::default();
    let mut calls = FuturesUnordered::new();
    for &id in members.nodes.keys().filter(|id| **id != members.me) {
        let to = Destination { node: id, role: Role::Named };
        calls.push(call.forward::<_, bool>(&access, to, CANCEL, CancelRequest { process_id, secret }));
    }
    let _ =
        timeout(TIMEOUT, async { while calls.next().await.is_some_and(|found| found != Ok(true)) {} }).await;
}

/// Serves the requests of other nodes.
pub(crate) fn service(
    node: Arc<NodeContext>,
) -> BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible> {
    let cancel = service_fn(move |request: Request<CancelRequest>| {
        let CancelRequest { process_id, secret } = *request.get_ref();
        ready(verify_identity(&node, request.metadata()).map(|_| {
            let sessions = node.postgres.service.as_ref();
            Response::new(sessions.is_some_and(|sessions| sessions.cancel(CancelKey { process_id, secret })))
        }))
    });
    BoxCloneSyncService::new(service_fn(move |request: http::Request<Body>| {
        let cancel = cancel.clone();
        async move { Ok(Grpc::new(ProstCodec::<bool, CancelRequest>::default()).unary(cancel, request).await) }
    }))
}
