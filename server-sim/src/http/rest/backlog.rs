//! REST endpoints that measure and change what a subscription has left to deliver: lag, seek and redrive.

use super::calls::{Calls, Client};
use super::grpc_status::status_to_problem;
use super::input::{JsonBody, PathParams};
use super::offset::Position;
use super::table::Rows;
use crate::error::Class;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::stream::check_name;
use axum::Json;
use axum::http::StatusCode;
use chrono::{DateTime, SecondsFormat};
use hstream_streams::status::status;
use hstreamdb_proto::api::{AdminCommandRequest, ResourceType};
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

/// Runs `server sub COMMAND ID FLAGS` on the subscription's owner.
async fn sub_command(calls: &Calls, command: &str, id: &str, flags: &str) -> Result<Rows, Problem> {
    // A valid name needs no quotes, and cannot be taken for a flag.
    check_name(Class::InvalidSubscriptionId, id).map_err(|error| status_to_problem(status(error)))?;
    let message = AdminCommandRequest { command: format!("server sub {command} {id} {flags}") };
    let call = |mut client: Client, request| async move { client.send_admin_command(request).await };
    match calls.at_owner(ResourceType::ResSubscription, id, message, call).await {
        Ok(response) => Rows::read(&response.result),
        // Admin commands report usage errors as INTERNAL.
        Err(problem)
            if problem.status == StatusCode::INTERNAL_SERVER_ERROR
                && problem.message.starts_with("error: ") =>
        {
            let text = format!(
                "the node that serves {id} runs an earlier release, which lacks this form of {command}"
            );
            Err(Problem::new(StatusCode::NOT_IMPLEMENTED, &text))
        }
        Err(problem) => Err(problem),
    }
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
    let table = match sub_command(&calls, "lag", &id, "--oldest").await {
        Err(problem) if problem.status == StatusCode::NOT_IMPLEMENTED => {
            sub_command(&calls, "lag", &id, "").await
        }
        table => table,
    }?;
    let shards = table.iter().map(|row| {
        let oldest = row.get("Oldest Ms").ok().and_then(DateTime::from_timestamp_millis);
        Ok(ShardLag {
            shard_id: row.get("Shard ID")?,
            records: row.get("Records Behind")?,
            unacked_records: row.get("Unacked Records")?,
            oldest_time: oldest.map(|time| time.to_rfc3339_opts(SecondsFormat::Millis, true)),
            // The owner runs an earlier release if the column is missing. Those estimate on a shared store.
            is_estimate: row.get("Estimate").unwrap_or(true),
        })
    });
    let shards = shards.collect::<Result<Vec<_>, Problem>>()?;
    Ok(Json(SubscriptionLag {
        records: shards.iter().map(|shard| shard.records).sum(),
        unacked_records: shards.iter().map(|shard| shard.unacked_records).sum(),
        // Times in this format sort as text.
        oldest_time: shards.iter().filter_map(|shard| shard.oldest_time.clone()).min(),
        is_estimate: shards.iter().any(|shard| shard.is_estimate),
        shards,
    }))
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
        Position::Earliest | Position::Time(..=0) => "earliest".to_owned(),
        Position::Latest => "latest".to_owned(),
        Position::Time(ms) => ms.to_string(),
        Position::Record(record) => record.to_string(),
    };
    let flags = format!("--to {to}{}", if force { " --force" } else { "" });
    let table = sub_command(&calls, "seek", &id, &flags).await?;
    let next = table.iter().map(|row| row.get("First Record")).collect::<Result<_, _>>()?;
    Ok(Json(NextRecords { next }))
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
    let mut records = 0;
    loop {
        let mut is_complete = true;
        for row in sub_command(&calls, "redrive", &id, "").await?.iter() {
            records += row.get::<u64>("Records")?;
            is_complete = row.get("Complete")?;
        }
        if is_complete {
            return Ok(Json(Redriven { records }));
        }
    }
}
