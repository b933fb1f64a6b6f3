//! Consuming: a fetch gives records and a token, which acknowledges them.
//!
//! No node keeps anything between two requests. Each fetch is a consumer that comes for a moment and takes so many records; what
//! it took waits for its acknowledgement as with every consumer, and comes again when the ack timeout is over.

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

/// Most records of a fetch.
const MAX_FETCH_RECORDS: u32 = 10_000;
/// Longest wait of a fetch.
const MAX_WAIT_MS: u64 = 60_000;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(fetch)).routes(routes!(ack))
}

/// What a consumer wants.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Wanted {
    /// Most records. Only what comes again together may be more.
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

/// Gives the next records of a subscription.
///
/// Requests at the same time get different records. What is not acknowledged within the ack timeout of the subscription comes again.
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

/// What was handled.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Handled {
    /// From the fetch that gave the records.
    lease: String,
    /// Ids of records of that fetch. Without them all are acknowledged.
    records: Option<Vec<String>>,
}

/// What is acknowledged.
#[derive(Debug, Serialize, ToSchema)]
struct Acknowledged {
    /// Number of records.
    acknowledged: usize,
}

/// Acknowledges records, which then do not come again. The answer comes once that is stored.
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
    let (acknowledged, name) = (ack_ids.len(), new_consumer_name());
    let message = StreamingFetchRequest { subscription_id, consumer_name: name.clone(), ack_ids };
    // A node of an earlier release would take this for a consumer. The second message says that it wants nothing.
    let farewell = StreamingFetchRequest::default();
    let mut request = calls.request(futures::stream::iter([message, farewell]));
    let keys = request.metadata_mut();
    keys.insert(metadata::RECORD_LIMIT, 0.into());
    keys.insert(metadata::BATCH_CREDIT, 1.into());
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

/// Records of a lease by their ids.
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
