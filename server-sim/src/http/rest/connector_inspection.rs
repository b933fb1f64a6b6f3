//! REST endpoints that test connector configurations and list the streams of sources.

use super::calls::Calls;
use super::connectors::{Direction, object};
use super::input::{JsonBody, PathParams};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use hstreamdb_proto::extension::{
    self as wire, InspectConnectorRequest, LIST_SOURCE_STREAMS, ListSourceStreamsResponse, TEST_CONNECTOR,
    TestConnectorResponse,
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(test_connector_config))
        .routes(routes!(test_connector))
        .routes(routes!(discover_source_streams))
        .routes(routes!(list_connector_streams))
}

/// A configuration to test.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ConnectorConfig {
    r#type: Direction,
    /// The external system, such as `mysql`.
    target: String,
    /// The configuration, as for a new connector.
    #[schema(value_type = Object)]
    config: Box<RawValue>,
}

/// The configuration of a source.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SourceConfig {
    /// The external system, such as `mysql`.
    target: String,
    /// The configuration, as for a new connector.
    #[schema(value_type = Object)]
    config: Box<RawValue>,
}

/// The outcome of a test that has passed.
#[derive(Debug, Serialize, ToSchema)]
struct ConnectorTest {
    /// Effects of the configuration that may be unexpected.
    warnings: Vec<String>,
}

/// A stream that a source offers.
#[derive(Debug, Serialize, ToSchema)]
struct SourceStream {
    /// The name in the source, with its namespace if it has one.
    name: String,
    columns: Vec<SourceColumn>,
    /// The supported modes: `full_refresh`, `incremental` or both.
    sync_modes: Vec<String>,
    /// The mode in which the connector reads the stream; null if it is not selected.
    sync_mode: Option<String>,
    /// The field that increases with each new or changed record.
    cursor: Option<String>,
    /// The fields that identify a record.
    primary_key: Vec<String>,
    /// The stream that receives the records; null before the first run that selects it.
    target_stream: Option<String>,
    /// Whether the next run continues from a saved position.
    has_position: bool,
}

/// A field that a source declares.
#[derive(Debug, Serialize, ToSchema)]
struct SourceColumn {
    name: String,
    /// Such as `string`, `integer` or `timestamp`; `any` if the source declares no single type.
    r#type: String,
}

impl From<wire::SourceStream> for SourceStream {
    fn from(stream: wire::SourceStream) -> Self {
        let column = |wire::SourceColumn { name, r#type }| SourceColumn { name, r#type };
        SourceStream {
            name: stream.name,
            columns: stream.columns.into_iter().map(column).collect(),
            sync_modes: stream.sync_modes,
            sync_mode: stream.sync_mode,
            cursor: stream.cursor,
            primary_key: stream.primary_key,
            target_stream: stream.target_stream,
            has_position: stream.has_position,
        }
    }
}

fn unnamed(
    direction: Direction,
    target: String,
    config: &RawValue,
) -> Result<InspectConnectorRequest, Problem> {
    Ok(InspectConnectorRequest {
        name: String::new(),
        r#type: direction.name(),
        target,
        config: object("config", config)?,
    })
}

fn named(name: &str) -> InspectConnectorRequest {
    InspectConnectorRequest { name: name.to_owned(), ..Default::default() }
}

async fn test(calls: &Calls, message: InspectConnectorRequest) -> Result<Json<ConnectorTest>, Problem> {
    let TestConnectorResponse { warnings } = calls.connector_extension(TEST_CONNECTOR, message).await?;
    Ok(Json(ConnectorTest { warnings }))
}

async fn list(calls: &Calls, message: InspectConnectorRequest) -> Result<Json<Vec<SourceStream>>, Problem> {
    let ListSourceStreamsResponse { streams } =
        calls.connector_extension(LIST_SOURCE_STREAMS, message).await?;
    Ok(Json(streams.into_iter().map(SourceStream::from).collect()))
}

/// Checks a configuration without creating a connector. A rejection is the same error as for a new connector.
#[utoipa::path(post, path = "/v1/connector-tests", tag = "Connectors", request_body = ConnectorConfig,
    responses((status = OK, body = ConnectorTest)))]
async fn test_connector_config(
    calls: Calls,
    JsonBody(given): JsonBody<ConnectorConfig>,
) -> Result<Json<ConnectorTest>, Problem> {
    test(&calls, unnamed(given.r#type, given.target, &given.config)?).await
}

/// Checks the stored configuration of a connector, without interrupting it.
#[utoipa::path(post, path = "/v1/connectors/{connector}/test", tag = "Connectors", params(("connector" = String, Path)),
    responses((status = OK, body = ConnectorTest)))]
async fn test_connector(
    calls: Calls,
    PathParams(name): PathParams<String>,
) -> Result<Json<ConnectorTest>, Problem> {
    test(&calls, named(&name)).await
}

/// Lists the streams that a source offers with a configuration, without creating a connector.
#[utoipa::path(post, path = "/v1/source-streams", tag = "Connectors", request_body = SourceConfig,
    responses((status = OK, body = [SourceStream])))]
async fn discover_source_streams(
    calls: Calls,
    JsonBody(given): JsonBody<SourceConfig>,
) -> Result<Json<Vec<SourceStream>>, Problem> {
    list(&calls, unnamed(Direction::Source, given.target, &given.config)?).await
}

/// Lists the streams that a source connector can read, and how it reads them.
#[utoipa::path(get, path = "/v1/connectors/{connector}/streams", tag = "Connectors", params(("connector" = String, Path)),
    responses((status = OK, body = [SourceStream])))]
async fn list_connector_streams(
    calls: Calls,
    PathParams(name): PathParams<String>,
) -> Result<Json<Vec<SourceStream>>, Problem> {
    list(&calls, named(&name)).await
}
