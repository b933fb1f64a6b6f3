//! The RPCs `TestConnector` and `ListSourceStreams`, which run on a connector's owner or on a node that has the program.

use super::connector::to_change;
use super::detached::run_detached;
use crate::routing::forwarded_identity::is_forwarded;
use crate::routing::origin::Origin;
use crate::routing::peer::{Peer, PeerCalls};
use crate::error::{Class, ServerError};
use crate::node_state::access::Access;
use hstream_connectors::Subject;
use hstream_streams::status::status;
use hstreamdb_proto::extension::{
    InspectConnectorRequest, LIST_SOURCE_STREAMS, ListSourceStreamsResponse, TEST_CONNECTOR,
    TestConnectorResponse,
};
use hstreamdb_proto::internal::{call_unary, is_missing_call};
use prost::Message;
use tonic::{Request, Response, Status};

pub(crate) async fn test(
    node: &Access,
    request: Request<InspectConnectorRequest>,
) -> Result<Response<TestConnectorResponse>, Status> {
    if let Some(response) = forwarded(node, &request, TEST_CONNECTOR).await? {
        return Ok(response);
    }
    let request = request.into_inner();
    let warnings = run_detached(node, async move |node| {
        node.programs()?.connectors.test(node.caller(), subject(&request)).await
    });
    Ok(Response::new(TestConnectorResponse { warnings: warnings.await.map_err(status)? }))
}

pub(crate) async fn source_streams(
    node: &Access,
    request: Request<InspectConnectorRequest>,
) -> Result<Response<ListSourceStreamsResponse>, Status> {
    if let Some(response) = forwarded(node, &request, LIST_SOURCE_STREAMS).await? {
        return Ok(response);
    }
    let request = request.into_inner();
    let streams = run_detached(node, async move |node| {
        node.programs()?.connectors.source_streams(node.caller(), subject(&request)).await
    });
    Ok(Response::new(ListSourceStreamsResponse { streams: streams.await.map_err(status)? }))
}

fn subject(request: &InspectConnectorRequest) -> Subject<'_> {
    let InspectConnectorRequest { name, r#type, target, config } = request;
    if name.is_empty() { Subject::Config { kind: r#type, target, config } } else { Subject::Connector(name) }
}

/// Returns the response of a node that has the program, or `None` if this node serves the call.
async fn forwarded<R: Message + Default + 'static>(
    node: &Access,
    request: &Request<InspectConnectorRequest>,
    path: &'static str,
) -> Result<Option<Response<R>>, Status> {
    let InspectConnectorRequest { name, r#type, target, .. } = request.get_ref();
    if !name.is_empty() {
        return to_change(node, name).await.map(|()| None).map_err(status);
    }
    let id = node.programs().map_err(status)?.connectors.elsewhere(target, r#type, target);
    let Some(id) = id.filter(|_| !is_forwarded(request.metadata())) else { return Ok(None) };
    let Some(peer) = Peer::find(node, id, "has the program") else { return Ok(None) };
    let call = |mut calls: PeerCalls, request| async move { call_unary(&mut calls, path, request).await };
    match peer.call(&Origin::of(request), request.get_ref().clone(), call).await {
        Err(error) if is_missing_call(&error) => {
            let text = format!(
                "node {id}, which has the program, runs an earlier release without this call; upgrade it"
            );
            Err(status(ServerError::new(Class::Unimplemented, text)))
        }
        response => response.map(Some),
    }
}
