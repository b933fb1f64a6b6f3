//! Creates, describes, changes and deletes connectors.

use super::detached::run_detached;
use super::structure::structure;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result};
use crate::io::{ConnectorInfo, ConnectorStatus as _};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::query::Settings;
use crate::routing::call::Call;
use crate::routing::forwarding::{Destination, Role};
use crate::routing::peer::Peer;
use crate::routing::{paths, placement};
use crate::store::now_ms;
use crate::stream::check_name;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::extension::{ResetConnectorStreamRequest, RunConnectorRequest, RunConnectorResponse};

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
    call: &Call,
    request: wire::CreateConnectorRequest,
) -> Result<wire::Connector> {
    let wire::CreateConnectorRequest { name, r#type, target, .. } = &request;
    check_name(Class::InvalidConnectorName, name)?;
    node.programs()?;
    placement::here(node, Kind::Connector, name).await?;
    match node_with_program(node, name, r#type, target)? {
        Some(to) => call.forward(node, to, paths::CREATE_CONNECTOR, request).await,
        None => create_here(node, request).await,
    }
}

/// Returns the configuration of a new connector, if the settings add to it.
pub(crate) fn config_with_defaults(
    node: &Access,
    new: &wire::CreateConnectorRequest,
    settings: Settings,
) -> Option<String> {
    let connectors = &node.as_server().connectors;
    settings.keeps_position.then(|| connectors.with_kept_position(&new.r#type, &new.target, &new.config))?
}

/// Returns the connector with the name of a new one, if the caller may see it, and a warning if the two differ.
pub(crate) async fn existing(
    node: &Access,
    wire::CreateConnectorRequest { name, r#type, target, config }: &wire::CreateConnectorRequest,
) -> Option<(wire::Connector, Option<String>)> {
    let found = node.connector(name).await.ok()?.connectors.get(name).await.ok()?;
    let names = Vec::from_iter(found.definition.differences(r#type, target, config)).join(", ");
    let warning = (!names.is_empty()).then(|| {
        format!("connector {name} already exists with another {names}, and is unchanged; alter its configuration, or drop it first")
    });
    Some((to_wire(found), warning))
}

/// Creates a connector on this node, without forwarding.
pub(crate) async fn create_here(
    node: &Access,
    request: wire::CreateConnectorRequest,
) -> Result<wire::Connector> {
    check_name(Class::InvalidConnectorName, &request.name)?;
    let shown = run_detached(node, async move |node| {
        let wire::CreateConnectorRequest { name, r#type, target, config } = request;
        node.programs()?.connectors.create(node.caller(), &name, &r#type, &target, &config).await
    });
    shown.await.map(to_wire)
}

/// Returns a node that has a program, if this node lacks it. `key` chooses among several.
pub(super) fn node_with_program(
    node: &Access,
    key: &str,
    kind: &str,
    target: &str,
) -> Result<Option<Destination>> {
    let found = node.programs()?.connectors.elsewhere(key, kind, target);
    Ok(found.map(|node| Destination { node, role: Role::Program }))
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
    call: &Call,
    request: wire::GetConnectorSpecRequest,
) -> Result<wire::GetConnectorSpecResponse> {
    let wire::GetConnectorSpecRequest { r#type, target } = &request;
    match node_with_program(node, target, r#type, target)? {
        Some(to) => call.forward(node, to, paths::GET_CONNECTOR_SPEC, request).await,
        None => spec_here(node, request).await,
    }
}

/// Returns the specification of a program installed on this node.
pub(crate) async fn spec_here(
    node: &Access,
    request: wire::GetConnectorSpecRequest,
) -> Result<wire::GetConnectorSpecResponse> {
    // Detached, because other callers may be waiting for the same result.
    let spec = run_detached(node, async move |node| {
        node.programs()?.connectors.spec(&request.r#type, &request.target).await
    });
    let spec = spec.await?;
    Ok(wire::GetConnectorSpecResponse { spec })
}

/// Returns log lines of the last run, from the node that ran it.
pub(crate) async fn logs(
    node: &Access,
    call: &Call,
    request: wire::GetConnectorLogsRequest,
) -> Result<wire::GetConnectorLogsResponse> {
    let wire::GetConnectorLogsRequest { name, begin, count } = request.clone();
    let Resources { connectors, .. } = node.connector(&name).await?;
    let at = connectors.logged_at(&name).await?;
    if at == node.me() {
        return logs_here(node, request).await;
    }
    if Peer::find(node, at, "has the log").is_some() {
        return call
            .forward(node, Destination { node: at, role: Role::Log }, paths::GET_CONNECTOR_LOGS, request)
            .await;
    }
    let logs = match begin {
        1 if count > 0 => format!("[the log of the last run is on node {at}, which is gone]\n"),
        _ => String::new(),
    };
    Ok(wire::GetConnectorLogsResponse { logs })
}

/// Returns lines of the log stored on this node.
pub(crate) async fn logs_here(
    node: &Access,
    request: wire::GetConnectorLogsRequest,
) -> Result<wire::GetConnectorLogsResponse> {
    let line = |number: i32| u64::try_from(number).unwrap_or(0);
    let Resources { connectors, .. } = node.connector(&request.name).await?;
    let logs = connectors.logs(&request.name, line(request.begin), line(request.count));
    Ok(wire::GetConnectorLogsResponse { logs: logs.await? })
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

pub(crate) fn to_wire(shown: ConnectorInfo) -> wire::Connector {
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
