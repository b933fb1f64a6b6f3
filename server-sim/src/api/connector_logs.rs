//! `GetConnectorLogs`, whose response counts towards the node's response memory.

use crate::error::Result;
use crate::limits::charge_response;
use crate::node_state::access::Access;
use crate::operations::connector;
use crate::routing::call::Call;
use hstream_streams::status::status;
use hstreamdb_proto::api::{GetConnectorLogsRequest, GetConnectorLogsResponse};
use tonic::{Request, Response, Status};

/// Maximum bytes of log text in one response.
const MAX_LOG_BYTES: usize = 1 << 20;

pub(super) async fn logs(
    node: &Access,
    request: Request<GetConnectorLogsRequest>,
) -> Result<Response<GetConnectorLogsResponse>, Status> {
    charged(node, connector::logs(node, &Call::of(&request), request.into_inner())).await
}

/// Reserves the memory before it reads the lines.
pub(super) async fn charged(
    node: &Access,
    read: impl Future<Output = Result<GetConnectorLogsResponse>>,
) -> Result<Response<GetConnectorLogsResponse>, Status> {
    let mut charge = node.responses.reserve(MAX_LOG_BYTES).await;
    let mut response = Response::new(read.await.map_err(status)?);
    charge.shrink(response.get_ref().logs.len());
    charge_response(&mut response, charge);
    Ok(response)
}
