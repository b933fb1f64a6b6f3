//! REST endpoints for consuming: a fetch returns records and a token that acknowledges them.
//!
//! The HTTP layer keeps no state between requests. Each fetch attaches a short-lived consumer with a record
//! limit. As with any consumer, unacknowledged records are redelivered after the ack timeout.

mod consumer;
mod lease;

use super::calls::Calls;
use super::grpc_status::status_to_problem;
use super::input::{JsonBody, PathParams, bad_request, whole};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use axum::response::Response;
use consumer::{Fetched, new_consumer_name};
use hstreamdb_proto::api::{RecordId, StreamingFetchRequest};
use hstreamdb_proto::metadata;
use lease::Lease;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::time::Duration;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// Maximum records per fetch.
const MAX_FETCH_RECORDS: u32 = 10_000;
/// Maximum wait of a fetch.
const MAX_WAIT_MS: u64 = 60_000;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(fetch)).routes(routes!(ack))
}

/// The options of a fetch.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Wanted {
    /// Maximum number of records. Only records that are redelivered together may exceed it.
    #[serde(default = "default_limit", deserialize_with = "whole")]
    #[schema(minimum = 1, maximum = 10000, default = 100)]
    limit: u32,
    /// How long to wait for the first record, in milliseconds.
    #[serde(default = "default_wait_ms", deserialize_with = "whole")]
    #[schema(maximum = 60000, default = 1000)]
    wait_ms: u64,
}

fn default_limit() -> u32 {
    100
}

fn default_wait_ms() -> u64 {
    1000
}

/// Fetches the next records of a subscription.
///
/// Concurrent requests get different records. Records that are not acknowledged within the subscription's ack
/// timeout are redelivered.
#[utoipa::path(post, path = "/v1/subscriptions/{subscription}/fetch", tag = "Consuming",
    params(("subscription" = String, Path)), request_body = Option<Wanted>, responses((status = OK, body = Fetched)))]
async fn fetch(
    calls: Calls,
    PathParams(subscription): PathParams<String>,
    JsonBody(wanted): JsonBody<Option<Wanted>>,
) -> Result<Response, Problem> {
    let Wanted { limit, wait_ms } =
        wanted.unwrap_or(Wanted { limit: default_limit(), wait_ms: default_wait_ms() });
    if !(1..=MAX_FETCH_RECORDS).contains(&limit) || wait_ms > MAX_WAIT_MS {
        return Err(bad_request(&format!(
            "limit is 1 to {MAX_FETCH_RECORDS}, and wait_ms up to {MAX_WAIT_MS}"
        )));
    }
    consumer::fetch(calls, subscription, limit, Duration::from_millis(wait_ms)).await
}

/// The records to acknowledge.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Handled {
    /// The lease returned by the fetch.
    lease: String,
    /// Ids of records of that fetch. If omitted, all its records are acknowledged.
    records: Option<Vec<String>>,
}

/// The result of an acknowledgement.
#[derive(Debug, Serialize, ToSchema)]
struct Acknowledged {
    /// Number of records.
    acknowledged: usize,
}

/// Acknowledges records, so that they are not redelivered. Responds once the acknowledgement is durable.
#[utoipa::path(post, path = "/v1/subscriptions/{subscription}/ack", tag = "Consuming",
    params(("subscription" = String, Path)), request_body = Handled, responses((status = OK, body = Acknowledged)))]
async fn ack(
    calls: Calls,
    PathParams(subscription_id): PathParams<String>,
    JsonBody(Handled { lease, records }): JsonBody<Handled>,
) -> Result<Json<Acknowledged>, Problem> {
    let lease = Lease::parse(&lease)
        .ok_or_else(|| Problem::not_found("lease: unknown lease; use the one that the fetch returned"))?;
    let ack_ids = match records {
        None => lease.ids(),
        Some(records) => leased_ids(&lease, &records)?,
    };
    let acknowledged = ack_ids.len();
    let name = new_consumer_name();
    let message = StreamingFetchRequest { subscription_id, consumer_name: name.clone(), ack_ids };
    let mut request = calls.request(futures::stream::iter([message]));
    let keys = request.metadata_mut();
    keys.insert(metadata::RECORD_LIMIT, 0.into());
    if let Ok(name) = name.parse() {
        keys.insert(metadata::CONSUMER_INSTANCE, name);
    }
    if let Some(incarnation) = lease.incarnation {
        keys.insert(metadata::SUBSCRIPTION_INCARNATION, incarnation.into());
    }
    let answer = calls.context.loopback.calls().streaming_fetch(request).await.map_err(status_to_problem)?;
    let mut messages = answer.into_inner();
    while messages.message().await.map_err(status_to_problem)?.is_some() {}
    Ok(Json(Acknowledged { acknowledged }))
}

/// Parses record ids and checks that they belong to the lease.
fn leased_ids(lease: &Lease, records: &[String]) -> Result<Vec<RecordId>, Problem> {
    let given: HashSet<RecordId> = lease.ids().into_iter().collect();
    let find = |(at, text): (usize, &String)| {
        let id: Option<RecordId> = text.parse().ok();
        let text = || text.chars().take(80).collect::<String>();
        id.filter(|id| given.contains(id)).ok_or_else(|| {
            Problem::not_found(&format!("records[{at}]: {:?} is not a record of this lease", text()))
        })
    };
    records.iter().enumerate().map(find).collect()
}
