//! The connector RPCs: validates names and converts messages.

use super::detached::run_detached;
use crate::routing::peer::{Peer, forward};
use crate::routing::placement;
use super::structure::structure;
use crate::cluster::NodeId;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result};
use crate::io::{ConnectorInfo, ConnectorStatus as _};
use crate::limits::{Charge, charge_response};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::store::now_ms;
use crate::stream::check_name;
use hstream_streams::status::status;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::extension::{ResetConnectorStreamRequest, RunConnectorRequest, RunConnectorResponse};
use tonic::{Code, Request, Response, Status};

/// Maximum bytes of log text in one response.
const MAX_LOG_BYTES: usize = 1 << 20;

/// Rejects invalid names, and connectors that another node serves.
pub(crate) async fn to_change(node: &Access, name: &str) -> Result<()> {
    check_name(Class::InvalidConnectorName, name)?;
    node.connector(name).await?;
    placement::here(node, Kind::Connector, name).await
}

/// Creates a connector and responds once the program has accepted the configuration. A lookup does not name
/// the program, so a node that lacks it forwards the call to a node that has it.
pub(crate) async fn create(
    node: &Access,
    request: Request<wire::CreateConnectorRequest>,
) -> Result<Response<wire::Connector>, Status> {
    let wire::CreateConnectorRequest { name, r#type, target, .. } = request.get_ref();
    check_name(Class::InvalidConnectorName, name).map_err(status)?;
    let Resources { connectors, .. } = node.programs().map_err(status)?;
    placement::here(node, Kind::Connector, name).await.map_err(status)?;
    match other(node, connectors.elsewhere(name, r#type, target), "has the program") {
        Some(to) => {
            forward(&to, request, |mut client, request| async move { client.create_connector(request).await })
                .await
        }
        None => create_here(node, request.into_inner()).await,
    }
}

/// Creates a connector on this node, without forwarding.
pub(crate) async fn create_here(
    node: &Access,
    request: wire::CreateConnectorRequest,
) -> Result<Response<wire::Connector>, Status> {
    check_name(Class::InvalidConnectorName, &request.name).map_err(status)?;
    let shown = run_detached(node, async move |node| {
        let wire::CreateConnectorRequest { name, r#type, target, config } = request;
        node.programs()?.connectors.create(node.caller(), &name, &r#type, &target, &config).await
    });
    shown.await.map(|shown| Response::new(to_wire(shown))).map_err(status)
}

/// Returns the peer with this id, if this node knows it.
fn other(node: &Access, id: Option<NodeId>, does: &'static str) -> Option<Peer> {
    Peer::find(node, id?, does)
}

/// Lists connectors in name order.
pub(crate) async fn list(
    node: &Access,
    _: wire::ListConnectorsRequest,
) -> Result<wire::ListConnectorsResponse> {
    let connectors = node.visible_connectors().await?.into_iter().map(to_wire).collect();
    Ok(wire::ListConnectorsResponse { connectors })
}

pub(crate) async fn get(node: &Access, request: wire::GetConnectorRequest) -> Result<wire::Connector> {
    Ok(to_wire(node.connector(&request.name).await?.connectors.get(&request.name).await?))
}

pub(crate) async fn spec(
    node: &Access,
    request: Request<wire::GetConnectorSpecRequest>,
) -> Result<Response<wire::GetConnectorSpecResponse>, Status> {
    let wire::GetConnectorSpecRequest { r#type, target } = request.get_ref();
    let Resources { connectors, .. } = node.programs().map_err(status)?;
    match other(node, connectors.elsewhere(target, r#type, target), "has the program") {
        Some(to) => {
            forward(
                &to,
                request,
                |mut client, request| async move { client.get_connector_spec(request).await },
            )
            .await
        }
        None => spec_here(node, request.into_inner()).await,
    }
}

/// Returns the specification of a program installed on this node.
pub(crate) async fn spec_here(
    node: &Access,
    request: wire::GetConnectorSpecRequest,
) -> Result<Response<wire::GetConnectorSpecResponse>, Status> {
    // Detached, because other callers may be waiting for the same result.
    let spec = run_detached(node, async move |node| {
        node.programs()?.connectors.spec(&request.r#type, &request.target).await
    });
    let spec = spec.await.map_err(status)?;
    Ok(Response::new(wire::GetConnectorSpecResponse { spec }))
}

/// Returns log lines of the last run, from the node that ran it.
pub(crate) async fn logs(
    node: &Access,
    request: Request<wire::GetConnectorLogsRequest>,
) -> Result<Response<wire::GetConnectorLogsResponse>, Status> {
    let wire::GetConnectorLogsRequest { name, begin, count } = request.get_ref().clone();
    let Resources { connectors, .. } = node.connector(&name).await.map_err(status)?;
    let at = connectors.logged_at(&name).await.map_err(status)?;
    if at == node.me() {
        return logs_here(node, request.into_inner()).await;
    }
    let left = |why: &str| {
        let logs = match begin {
            1 if count > 0 => format!("[the log of the last run is on node {at}, {why}]\n"),
            _ => String::new(),
        };
        Ok(Response::new(wire::GetConnectorLogsResponse { logs }))
    };
    let Some(to) = other(node, Some(at), "has the log") else { return left("which is gone") };
    let charge = node.responses.reserve(MAX_LOG_BYTES).await;
    let passed =
        forward(&to, request, |mut client, request| async move { client.get_connector_logs(request).await });
    match passed.await {
        Ok(response) => Ok(charged(response.into_inner(), charge)),
        Err(status) if status.code() == Code::Unimplemented => {
            left("which is of a release without connectors now")
        }
        Err(status) => Err(status),
    }
}

/// Returns lines of the log stored on this node.
pub(crate) async fn logs_here(
    node: &Access,
    request: wire::GetConnectorLogsRequest,
) -> Result<Response<wire::GetConnectorLogsResponse>, Status> {
    let line = |number: i32| u64::try_from(number).unwrap_or(0);
    let charge = node.responses.reserve(MAX_LOG_BYTES).await;
    let Resources { connectors, .. } = node.connector(&request.name).await.map_err(status)?;
    let logs = connectors.logs(&request.name, line(request.begin), line(request.count));
    Ok(charged(wire::GetConnectorLogsResponse { logs: logs.await.map_err(status)? }, charge))
}

fn charged(
    answer: wire::GetConnectorLogsResponse,
    mut charge: Charge,
) -> Response<wire::GetConnectorLogsResponse> {
    charge.shrink(answer.logs.len());
    let mut response = Response::new(answer);
    charge_response(&mut response, charge);
    response
}

pub(crate) async fn pause(node: &Access, request: wire::PauseConnectorRequest) -> Result<()> {
    to_change(node, &request.name).await?;
    run_detached(node, async move |node| {
        node.connector(&request.name).await?.connectors.pause(&request.name).await
    })
    .await
}

pub(crate) async fn resume(node: &Access, request: wire::ResumeConnectorRequest) -> Result<()> {
    to_change(node, &request.name).await?;
    run_detached(node, async move |node| {
        node.connector(&request.name).await?.connectors.resume(&request.name).await
    })
    .await
}

pub(crate) async fn run(node: &Access, request: RunConnectorRequest) -> Result<RunConnectorResponse> {
    to_change(node, &request.name).await?;
    let started = run_detached(node, async move |node| {
        node.connector(&request.name).await?.connectors.run_now(&request.name).await
    });
    Ok(RunConnectorResponse { started: started.await? })
}

pub(crate) async fn reset_stream(node: &Access, request: ResetConnectorStreamRequest) -> Result<()> {
    to_change(node, &request.name).await?;
    run_detached(node, async move |node| {
        node.connector(&request.name).await?.connectors.reset_stream(&request.name, &request.stream).await
    })
    .await
}

pub(crate) async fn alter(node: &Access, request: wire::AlterConnectorConfigRequest) -> Result<()> {
    to_change(node, &request.name).await?;
    let alter = async move |node: Access| {
        let Resources { connectors, .. } = node.connector(&request.name).await?;
        connectors.alter(node.caller(), &request.name, &request.config).await
    };
    run_detached(node, alter).await
}

pub(crate) async fn delete(node: &Access, request: wire::DeleteConnectorRequest) -> Result<()> {
    to_change(node, &request.name).await?;
    run_detached(node, async move |node| {
        node.connector(&request.name).await?.connectors.delete(&request.name).await
    })
    .await
}

fn to_wire(shown: ConnectorInfo) -> wire::Connector {
    let ConnectorInfo { definition, status, node, program } = shown;
    let created = i64::try_from(definition.created_ms).unwrap_or(i64::MAX);
    wire::Connector {
        name: definition.name.clone(),
        r#type: definition.kind.name().to_owned(),
        target: definition.type_name().to_owned(),
        creation_time: Some(prost_types::Timestamp {
            seconds: created / 1000,
            nanos: i32::try_from(created % 1000).unwrap_or_default() * 1_000_000,
        }),
        status: status.word().to_owned(),
        config: definition.shown().to_string(),
        offsets: status.offsets().into_iter().filter_map(structure).collect(),
        task_id: definition.task.clone(),
        node: node.map(|node| node.to_string()).unwrap_or_default(),
        // Upstream servers report the container status in this field.
        docker_status: status.line(now_ms()),
        image: program,
    }
}
