//! REST endpoints for the names of named producers.

use super::calls::Calls;
use super::input::PathParams;
use super::streams::{Done, done, format_time};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::records::decoder::timestamp;
use axum::Json;
use hstreamdb_proto::management as wire;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(list_producer_names)).routes(routes!(delete_producer_name))
}

/// The name of a named producer in one stream.
#[derive(Debug, Serialize, ToSchema)]
struct ProducerName {
    name: String,
    /// The highest sequence number that any shard has stored. It is a string, because JavaScript numbers lack the
    /// precision.
    last_sequence: Option<String>,
    /// The time of the last open or append.
    #[schema(format = DateTime)]
    last_used: String,
    /// Whether the store has lost the sequence numbers. The name cannot be opened until it is deleted.
    is_expired: bool,
}

/// Lists the producer names of a stream.
#[utoipa::path(get, path = "/v1/streams/{stream}/producer-names", tag = "Streams", params(("stream" = String, Path)),
    responses((status = OK, body = [ProducerName])))]
async fn list_producer_names(
    calls: Calls,
    PathParams(stream_name): PathParams<String>,
) -> Result<Json<Vec<ProducerName>>, Problem> {
    let listed = calls.manage(wire::ListProducerNamesRequest { stream_name }).await?;
    let names = listed.names.into_iter().map(|listed| ProducerName {
        name: listed.name,
        last_sequence: listed.last_sequence.map(|sequence| sequence.to_string()),
        last_used: format_time(Some(timestamp(listed.last_used_ms.unsigned_abs()))),
        is_expired: listed.is_expired,
    });
    Ok(Json(names.collect()))
}

/// Deletes a producer name with its sequence numbers.
///
/// A running instance is fenced, and the next producer with the name skips no record.
#[utoipa::path(delete, path = "/v1/streams/{stream}/producer-names/{producer}", tag = "Streams",
    params(("stream" = String, Path), ("producer" = String, Path)), responses((status = OK, body = Done)))]
async fn delete_producer_name(
    calls: Calls,
    PathParams((stream_name, producer_name)): PathParams<(String, String)>,
) -> Result<Json<Done>, Problem> {
    calls.manage(wire::DeleteProducerNameRequest { stream_name, producer_name }).await?;
    Ok(done())
}
