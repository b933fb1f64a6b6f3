//! REST endpoints that measure and change what a subscription has left to deliver: lag, seek and redrive.

use super::calls::Calls;
use super::input::{JsonBody, PathParams};
use super::offset::Position;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use chrono::{DateTime, SecondsFormat};
use hstreamdb_proto::api::SpecialOffset;
use hstreamdb_proto::management::{self as wire, seek_subscription_request::To};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(subscription_lag))
        .routes(routes!(seek_subscription))
        .routes(routes!(redrive_subscription))
}

/// The records of a subscription that are not acknowledged yet.
#[derive(Debug, Serialize, ToSchema)]
struct SubscriptionLag {
    /// Number of records that are not acknowledged, delivered or not.
    records: u64,
    /// Number of those records that have been delivered.
    unacked_records: u64,
    /// Append time of the oldest of them.
    #[schema(format = DateTime)]
    oldest_time: Option<String>,
    /// Whether `records` and `oldest_time` are estimates.
    is_estimate: bool,
    shards: Vec<ShardLag>,
}

/// The lag of a subscription in one shard.
#[derive(Debug, Serialize, ToSchema)]
struct ShardLag {
    shard_id: String,
    records: u64,
    unacked_records: u64,
    #[schema(format = DateTime)]
    oldest_time: Option<String>,
    is_estimate: bool,
}

/// Returns the number and the age of the records that a subscription has not acknowledged yet.
#[utoipa::path(get, path = "/v1/subscriptions/{subscription}/lag", tag = "Subscriptions",
    params(("subscription" = String, Path)), responses((status = OK, body = SubscriptionLag)))]
async fn subscription_lag(
    calls: Calls,
    PathParams(id): PathParams<String>,
) -> Result<Json<SubscriptionLag>, Problem> {
    let lag = calls.manage(wire::GetSubscriptionLagRequest { subscription_id: id }).await?;
    let shards = lag.shards.into_iter().map(|shard| ShardLag {
        shard_id: shard.shard_id.to_string(),
        records: shard.records,
        unacked_records: shard.unacked_records,
        oldest_time: shard.oldest_ms.and_then(time),
        is_estimate: shard.is_estimate,
    });
    Ok(Json(SubscriptionLag {
        records: lag.records,
        unacked_records: lag.unacked_records,
        oldest_time: lag.oldest_ms.and_then(time),
        is_estimate: lag.is_estimate,
        shards: shards.collect(),
    }))
}

pub(super) fn time(ms: i64) -> Option<String> {
    Some(DateTime::from_timestamp_millis(ms)?.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// The new position of a subscription.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Seek {
    /// `earliest`, `latest`, a time written as in reads, or a record id, which moves only its own shard.
    to: String,
    /// Seek even if consumers are attached. They reconnect at the new position.
    #[serde(default)]
    force: bool,
}

/// The position of a subscription after a seek.
#[derive(Debug, Serialize, ToSchema)]
struct NextRecords {
    /// The new position of each shard. Delivery continues with the first record at or after this id.
    next: Vec<String>,
}

/// Moves a subscription to another position and discards its acknowledgements.
#[utoipa::path(post, path = "/v1/subscriptions/{subscription}/seek", tag = "Subscriptions",
    params(("subscription" = String, Path)), request_body = Seek, responses((status = OK, body = NextRecords)))]
async fn seek_subscription(
    calls: Calls,
    PathParams(id): PathParams<String>,
    JsonBody(Seek { to, force }): JsonBody<Seek>,
) -> Result<Json<NextRecords>, Problem> {
    let to = match Position::parse("to", &to)? {
        Position::Earliest => To::SpecialOffset(SpecialOffset::Earliest.into()),
        Position::Latest => To::SpecialOffset(SpecialOffset::Latest.into()),
        Position::Time(ms) => To::TimeMs(ms),
        Position::Record(record) => To::RecordId(record),
    };
    let sought =
        calls.manage(wire::SeekSubscriptionRequest { subscription_id: id, to: Some(to), force }).await?;
    Ok(Json(NextRecords { next: sought.next.iter().map(ToString::to_string).collect() }))
}

/// The result of a redrive.
#[derive(Debug, Serialize, ToSchema)]
struct Redriven {
    /// Number of records that returned to the subscription.
    records: u64,
}

/// Returns the dead letters of a subscription to it.
///
/// No other subscription receives them again. They remain in the dead-letter stream, and later requests skip them.
#[utoipa::path(post, path = "/v1/subscriptions/{subscription}/redrive", tag = "Subscriptions",
    params(("subscription" = String, Path)), responses((status = OK, body = Redriven)))]
async fn redrive_subscription(
    calls: Calls,
    PathParams(id): PathParams<String>,
) -> Result<Json<Redriven>, Problem> {
    let request = wire::RedriveSubscriptionRequest { subscription_id: id };
    Ok(Json(Redriven { records: wire::redrive_all(|| calls.manage(request.clone())).await? }))
}
