//! Tests a connector and lists a source's streams, on the connector's owner or on a node that has the program.

use super::connector::{node_with_program, to_change};
use super::detached::run_detached;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::routing::call::Call;
use crate::routing::forwarding::Destination;
use hstream_connectors::Subject;
use hstreamdb_proto::extension::{
    InspectConnectorRequest, LIST_SOURCE_STREAMS, ListSourceStreamsResponse, TEST_CONNECTOR,
    TestConnectorResponse,
};

pub(crate) async fn test(
    node: &Access,
    call: &Call,
    request: InspectConnectorRequest,
) -> Result<TestConnectorResponse> {
    if let Some(to) = elsewhere(node, call, &request).await? {
        return call.forward(node, to, TEST_CONNECTOR, request).await;
    }
    let warnings = run_detached(node, async move |node| {
        node.programs()?.connectors.test(node.caller(), subject(&request)).await
    });
    Ok(TestConnectorResponse { warnings: warnings.await? })
}

pub(crate) async fn source_streams(
    node: &Access,
    call: &Call,
    request: InspectConnectorRequest,
) -> Result<ListSourceStreamsResponse> {
    if let Some(to) = elsewhere(node, call, &request).await? {
        return call.forward(node, to, LIST_SOURCE_STREAMS, request).await;
    }
    let streams = run_detached(node, async move |node| {
        node.programs()?.connectors.source_streams(node.caller(), subject(&request)).await
    });
    Ok(ListSourceStreamsResponse { streams: streams.await? })
}

fn subject(request: &InspectConnectorRequest) -> Subject<'_> {
    let InspectConnectorRequest { name, r#type, target, config } = request;
    if name.is_empty() { Subject::Config { kind: r#type, target, config } } else { Subject::Connector(name) }
}

/// Returns the node that has the program, or `None` if this node serves the call.
async fn elsewhere(
    node: &Access,
    call: &Call,
    request: &InspectConnectorRequest,
) -> Result<Option<Destination>> {
    let InspectConnectorRequest { name, r#type, target, .. } = request;
    if !name.is_empty() {
        return to_change(node, name).await.map(|()| None);
    }
    Ok(node_with_program(node, target, r#type, target)?.filter(|_| !call.is_forwarded))
}
