//! REST endpoints for connectors.

use super::calls::{Calls, Client};
use super::connector_health::ConnectorHealth;
use super::input::{JsonBody, PathParams, QueryParams, bad_request};
use super::streams::{Done, done, format_time};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::stream::holds::{ReaderKind, RemovedUnread};
use axum::Json;
use hstreamdb_proto::api::{
    AlterConnectorConfigRequest, Connector, CreateConnectorRequest, DeleteConnectorRequest,
    GetConnectorLogsRequest, GetConnectorRequest, GetConnectorSpecRequest, ListConnectorsRequest,
    PauseConnectorRequest, ResumeConnectorRequest,
};
use hstreamdb_proto::extension::{
    RESET_CONNECTOR_STREAM, RUN_CONNECTOR, ResetConnectorStreamRequest, RunConnectorRequest,
    RunConnectorResponse,
};
use hstreamdb_proto::management::{self, CheckConnectorsRequest, GetConnectorHealthRequest};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::HashMap;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(list_connectors, create_connector))
        .routes(routes!(get_connector, delete_connector, alter_connector_config))
        .routes(routes!(pause_connector))
        .routes(routes!(resume_connector))
        .routes(routes!(run_connector))
        .routes(routes!(reset_connector_stream))
        .routes(routes!(connector_logs))
        .routes(routes!(connector_spec))
}

/// The connector type. Case-insensitive in requests, upper case in responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ToSchema)]
#[schema(rename_all = "lowercase")]
pub(super) enum Direction {
    /// Copies from the external system to a stream.
    Source,
    /// Copies from a stream to the external system.
    Sink,
}

impl<'de> Deserialize<'de> for Direction {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let given = String::deserialize(deserializer)?;
        match given.to_ascii_lowercase().as_str() {
            "source" => Ok(Direction::Source),
            "sink" => Ok(Direction::Sink),
            _ => Err(D::Error::unknown_variant(&given, &["source", "sink"])),
        }
    }
}

impl Direction {
    pub(super) fn name(self) -> String {
        match self {
            Direction::Source => "SOURCE",
            Direction::Sink => "SINK",
        }
        .to_owned()
    }
}

/// A connector to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewConnector {
    /// Up to 255 letters, digits, `-` and `_`, starting with a letter.
    #[schema(min_length = 1, max_length = 255)]
    name: String,
    r#type: Direction,
    /// The external system, such as `mysql`.
    target: String,
    /// The configuration of the connector program; see `/v1/connector-specs`.
    #[schema(value_type = Object)]
    config: Box<RawValue>,
}

/// A connector.
#[derive(Debug, Serialize, ToSchema)]
struct ConnectorInfo {
    name: String,
    /// `SOURCE` or `SINK`.
    r#type: String,
    /// The external system.
    target: String,
    #[schema(format = DateTime)]
    creation_time: String,
    /// `RUNNING`, `PAUSED`, `FAILED` and others.
    status: String,
    /// One-line progress summary.
    state: String,
    /// Records that retention or a trim has removed before the sink read them.
    removed_unread_records: u64,
    /// Whether more records than that may have been removed.
    is_removed_unread_lower_bound: bool,
    /// Id of the node that runs the connector; empty if there is none.
    node: String,
    /// The connector program.
    image: String,
    /// The configuration, without secrets.
    config: Value,
    #[serde(flatten)]
    health: ConnectorHealth,
}

/// Returns the records that each sink has lost, which the upstream message has no field for.
fn losses(calls: &Calls) -> Result<HashMap<String, RemovedUnread>, Problem> {
    let node = calls.access()?;
    let streams = &node.as_server().streams;
    let sinks = streams.readers().into_iter().filter(|reader| reader.id.kind == ReaderKind::Connector);
    Ok(sinks.map(|sink| (sink.id.name.clone(), streams.known_removed_unread(&sink.id))).collect())
}

impl ConnectorInfo {
    fn new(
        connector: Connector,
        health: management::ConnectorHealth,
        losses: &HashMap<String, RemovedUnread>,
    ) -> Self {
        let removed = losses.get(&connector.name).copied().unwrap_or_default();
        ConnectorInfo {
            name: connector.name,
            r#type: connector.r#type,
            target: connector.target,
            creation_time: format_time(connector.creation_time),
            status: connector.status,
            state: connector.docker_status,
            removed_unread_records: removed.records,
            is_removed_unread_lower_bound: removed.is_lower_bound,
            node: connector.node,
            image: connector.image,
            config: serde_json::from_str(&connector.config).unwrap_or(Value::String(connector.config)),
            health: health.into(),
        }
    }
}

/// Lists all connectors.
#[utoipa::path(get, path = "/v1/connectors", tag = "Connectors", responses((status = OK, body = [ConnectorInfo])))]
async fn list_connectors(calls: Calls) -> Result<Json<Vec<ConnectorInfo>>, Problem> {
    let message = ListConnectorsRequest {};
    let listed =
        calls.here(message, |mut client, request| async move { client.list_connectors(request).await });
    let listed = listed.await?.connectors;
    let losses = losses(&calls)?;
    let checked = calls.manage(CheckConnectorsRequest {}).await?.connectors;
    let mut checked: HashMap<_, _> =
        checked.into_iter().map(|health| (health.name.clone(), health)).collect();
    let describe = |connector: Connector| {
        let health = checked.remove(&connector.name).unwrap_or_default();
        ConnectorInfo::new(connector, health, &losses)
    };
    Ok(Json(listed.into_iter().map(describe).collect()))
}

pub(super) fn object(field: &str, value: &RawValue) -> Result<String, Problem> {
    match value.get().starts_with('{') {
        true => Ok(value.get().to_owned()),
        false => Err(bad_request(&format!("{field} must be an object"))),
    }
}

/// Creates and starts a connector, once its program has accepted the configuration.
#[utoipa::path(post, path = "/v1/connectors", tag = "Connectors", request_body = NewConnector,
    responses((status = OK, body = ConnectorInfo)))]
async fn create_connector(
    calls: Calls,
    JsonBody(new): JsonBody<NewConnector>,
) -> Result<Json<ConnectorInfo>, Problem> {
    let name = new.name;
    let message = CreateConnectorRequest {
        name: name.clone(),
        r#type: new.r#type.name(),
        target: new.target,
        config: object("config", &new.config)?,
    };
    let call = |mut client: Client, request| async move { client.create_connector(request).await };
    let created = calls.connector(message, call).await?;
    // The connector exists, so a failure of this call must not fail the request.
    let health = calls.manage(GetConnectorHealthRequest { name }).await.unwrap_or_default();
    Ok(Json(ConnectorInfo::new(created, health, &HashMap::new())))
}

/// Describes a connector.
#[utoipa::path(get, path = "/v1/connectors/{connector}", tag = "Connectors", params(("connector" = String, Path)),
    responses((status = OK, body = ConnectorInfo)))]
async fn get_connector(
    calls: Calls,
    PathParams(name): PathParams<String>,
) -> Result<Json<ConnectorInfo>, Problem> {
    let message = GetConnectorRequest { name: name.clone() };
    let found = calls.here(message, |mut client, request| async move { client.get_connector(request).await });
    let found = found.await?;
    let health = calls.manage(GetConnectorHealthRequest { name }).await?;
    Ok(Json(ConnectorInfo::new(found, health, &losses(&calls)?)))
}

/// Stops and deletes a connector. The records that it wrote remain.
#[utoipa::path(delete, path = "/v1/connectors/{connector}", tag = "Connectors", params(("connector" = String, Path)),
    responses((status = OK, body = Done)))]
async fn delete_connector(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<Done>, Problem> {
    let message = DeleteConnectorRequest { name: name.clone() };
    let call = |mut client: Client, request| async move { client.delete_connector(request).await };
    calls.connector(message, call).await?;
    Ok(done())
}

/// Changes the configuration of a connector and restarts it.
///
/// Fields of the body replace the fields of the same name. A change to the program's own configuration must
/// include its secrets.
#[utoipa::path(patch, path = "/v1/connectors/{connector}", tag = "Connectors", params(("connector" = String, Path)),
    request_body = Object, responses((status = OK, body = Done)))]
async fn alter_connector_config(
    calls: Calls,
    PathParams(name): PathParams<String>,
    JsonBody(config): JsonBody<Box<RawValue>>,
) -> Result<Json<Done>, Problem> {
    let message = AlterConnectorConfigRequest { name: name.clone(), config: object("the body", &config)? };
    let call = |mut client: Client, request| async move { client.alter_connector_config(request).await };
    calls.connector(message, call).await?;
    Ok(done())
}

/// Pauses a connector, keeping its position.
#[utoipa::path(post, path = "/v1/connectors/{connector}/pause", tag = "Connectors", params(("connector" = String, Path)),
    responses((status = OK, body = Done)))]
async fn pause_connector(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<Done>, Problem> {
    let message = PauseConnectorRequest { name: name.clone() };
    let call = |mut client: Client, request| async move { client.pause_connector(request).await };
    calls.connector(message, call).await?;
    Ok(done())
}

/// Resumes a connector from its saved position.
#[utoipa::path(post, path = "/v1/connectors/{connector}/resume", tag = "Connectors", params(("connector" = String, Path)),
    responses((status = OK, body = Done)))]
async fn resume_connector(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<Done>, Problem> {
    let message = ResumeConnectorRequest { name: name.clone() };
    let call = |mut client: Client, request| async move { client.resume_connector(request).await };
    calls.connector(message, call).await?;
    Ok(done())
}

/// The outcome of a request to run a connector.
#[derive(Debug, Serialize, ToSchema)]
struct ConnectorRun {
    /// False if a run was already in progress.
    started: bool,
}

/// Starts the next run of a connector now. A paused connector is refused.
#[utoipa::path(post, path = "/v1/connectors/{connector}/run", tag = "Connectors", params(("connector" = String, Path)),
    responses((status = OK, body = ConnectorRun)))]
async fn run_connector(
    calls: Calls,
    PathParams(name): PathParams<String>,
) -> Result<Json<ConnectorRun>, Problem> {
    let message = RunConnectorRequest { name: name.clone() };
    let RunConnectorResponse { started } = calls.connector_extension(RUN_CONNECTOR, message).await?;
    Ok(Json(ConnectorRun { started }))
}

/// The stream to reset.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct StreamReset {
    /// For a source, its name in the source, such as `users` or `public.users`. For a sink, one of its streams, or
    /// empty for all.
    stream: String,
}

/// Makes a source read one of its streams from the beginning, or a sink export its streams or its view again.
///
/// Stored records remain.
#[utoipa::path(post, path = "/v1/connectors/{connector}/reset", tag = "Connectors", params(("connector" = String, Path)),
    request_body = StreamReset, responses((status = OK, body = Done)))]
async fn reset_connector_stream(
    calls: Calls,
    PathParams(name): PathParams<String>,
    JsonBody(StreamReset { stream }): JsonBody<StreamReset>,
) -> Result<Json<Done>, Problem> {
    let message = ResetConnectorStreamRequest { name: name.clone(), stream };
    let () = calls.connector_extension(RESET_CONNECTOR_STREAM, message).await?;
    Ok(done())
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Lines {
    /// First line to return; the oldest line is 1.
    #[serde(default = "first")]
    #[param(minimum = 1, maximum = 2147483647, default = 1)]
    begin: i32,
    /// Maximum number of lines.
    #[serde(default = "most")]
    #[param(minimum = 1, maximum = 2147483647, default = 1000)]
    count: i32,
}

fn first() -> i32 {
    1
}

fn most() -> i32 {
    1000
}

/// Returns lines of a connector's log.
#[utoipa::path(get, path = "/v1/connectors/{connector}/logs", tag = "Connectors", params(("connector" = String, Path), Lines),
    responses((status = OK, body = String, content_type = "text/plain")))]
async fn connector_logs(
    calls: Calls,
    PathParams(name): PathParams<String>,
    QueryParams(Lines { begin, count }): QueryParams<Lines>,
) -> Result<String, Problem> {
    if begin < 1 || count < 1 {
        return Err(bad_request("begin and count must be 1 or more"));
    }
    let message = GetConnectorLogsRequest { name, begin, count };
    let logs =
        calls.here(message, |mut client, request| async move { client.get_connector_logs(request).await });
    Ok(logs.await?.logs)
}

/// Returns the JSON schema of a connector program's configuration.
#[utoipa::path(get, path = "/v1/connector-specs/{type}/{target}", tag = "Connectors",
    params(("type" = Direction, Path), ("target" = String, Path, description = "The external system, such as `mysql`")),
    responses((status = OK, body = Value)))]
async fn connector_spec(
    calls: Calls,
    PathParams((direction, target)): PathParams<(Direction, String)>,
) -> Result<Json<Value>, Problem> {
    let message = GetConnectorSpecRequest { r#type: direction.name(), target };
    let spec =
        calls.here(message, |mut client, request| async move { client.get_connector_spec(request).await });
    let spec = spec.await?.spec;
    Ok(Json(serde_json::from_str(&spec).unwrap_or(Value::String(spec))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connector_type_is_accepted_in_any_letter_case() {
        for (given, name) in [("SOURCE", "SOURCE"), ("source", "SOURCE"), ("Sink", "SINK")] {
            let body = format!(r#"{{"name":"c","type":"{given}","target":"t","config":{{}}}}"#);
            assert_eq!(serde_json::from_str::<NewConnector>(&body).unwrap().r#type.name(), name);
        }
        let refusal = serde_json::from_str::<NewConnector>(r#"{"type":"table"}"#).unwrap_err().to_string();
        assert!(refusal.contains("unknown variant `table`, expected `source` or `sink`"), "{refusal}");
    }
}
