//! REST endpoints for continuous queries.

use super::calls::{Calls, Client};
use super::grpc_status::error_to_problem;
use super::input::{JsonBody, PathParams, bad_request};
use super::streams::{Done, done, format_time};
use crate::error::{Class, ServerError};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::node_state::access::Access;
use crate::operations::query_progress::{live_queries, live_query};
use crate::query::{QueryDetails, Settings, SqlText};
use crate::records::decoder::timestamp;
use crate::statement::Prepared;
use crate::stream::check_name;
use axum::Json;
use hstreamdb_proto::api::{
    CreateQueryRequest, DeleteQueryRequest, GetQueryRequest, PauseQueryRequest, ResumeQueryRequest,
    TaskStatusPb, TerminateQueryRequest,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(list_queries, create_query))
        .routes(routes!(get_query, delete_query))
        .routes(routes!(pause_query))
        .routes(routes!(resume_query))
        .routes(routes!(terminate_query))
}

/// A query to create.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewQuery {
    /// Up to 255 letters, digits, `-` and `_`, starting with a letter. Default: the name of the result
    /// stream, with a suffix if a query already has that name.
    #[schema(min_length = 1, max_length = 255)]
    name: Option<String>,
    /// `CREATE STREAM … AS SELECT …;` or `INSERT INTO … SELECT …;`
    sql: String,
}

/// A query. Its statistics may be up to ten seconds old if another node runs it.
#[derive(Debug, Serialize, ToSchema)]
struct QueryInfo {
    name: String,
    /// The statement, as it was written.
    sql: String,
    /// The SQL dialect of the statement: 1 or 2.
    dialect: u32,
    /// The source streams.
    sources: Vec<String>,
    /// The result stream.
    result: String,
    #[schema(format = DateTime)]
    creation_time: String,
    /// `RUNNING`, `RESUMING`, `PAUSED`, `TERMINATED` or `ABORTED`. An aborted query restarts by
    /// itself only if it has `needed_memory_bytes`.
    status: String,
    /// The reason why the query waits, is stalled or has failed.
    trouble: Option<String>,
    /// Warnings about the statement, such as a field that no record has had.
    warnings: Vec<String>,
    rows_read: u64,
    rows_written: u64,
    /// Rows that the query has not read yet.
    rows_behind: u64,
    /// Whether `rows_behind` is an estimate.
    lag_is_estimate: bool,
    /// Rows that the query dropped, or for which it wrote null in place of a failed expression.
    rows_dropped: Vec<Dropped>,
    /// Whether the query has the option `HOLD_RECORDS`. A table holds its own stream without it.
    hold_records: bool,
    /// Records that retention or a trim has removed before the query read them.
    removed_unread_records: u64,
    /// Whether more records than that may have been removed.
    is_removed_unread_lower_bound: bool,
    /// Id of the node that runs the query.
    node: Option<u32>,
    /// Name of the token whose rights the query runs with, unless it depends on no token.
    owner: Option<String>,
    /// Whether the query maintains a table that has no memory to grow.
    is_full: bool,
    /// The free memory with which a query that has stopped for lack of it resumes.
    needed_memory_bytes: Option<u64>,
    /// Size of the query's journal in the store, in one replica.
    journal_bytes: u64,
    /// Size of a table's change log in the store, in one replica.
    change_log_bytes: u64,
}

/// Rows that were dropped for one reason.
#[derive(Debug, Serialize, ToSchema)]
struct Dropped {
    reason: String,
    rows: u64,
    /// Id of the last dropped row, if it was a single record.
    last: Option<String>,
    /// The error of the last dropped row.
    why: String,
}

fn state_name(state: TaskStatusPb) -> String {
    let name = state.as_str_name();
    name.strip_prefix("TASK_").unwrap_or(name).to_owned()
}

impl From<QueryDetails> for QueryInfo {
    fn from(
        QueryDetails { definition, report, node, behind, is_estimate, journal_bytes, change_log_bytes }: QueryDetails,
    ) -> Self {
        let dropped = report.dropped.iter().map(|(reason, dropped)| Dropped {
            reason: reason.clone(),
            rows: dropped.rows,
            last: dropped.last.clone(),
            why: dropped.why.clone(),
        });
        QueryInfo {
            name: definition.id.clone(),
            sql: definition.sql.clone(),
            dialect: definition.dialect_number(),
            sources: definition.sources.iter().map(|source| source.name.clone()).collect(),
            result: definition.result.name.clone(),
            creation_time: format_time(Some(timestamp(definition.created_ms))),
            status: state_name(report.state(definition.intent, definition.terminated)),
            trouble: report.trouble_or_wait(definition.intent),
            warnings: report.warning_messages(),
            rows_read: report.read,
            rows_written: report.written,
            rows_behind: behind.records,
            lag_is_estimate: is_estimate,
            rows_dropped: dropped.collect(),
            hold_records: definition.holds_records,
            removed_unread_records: report.removed_unread.records,
            is_removed_unread_lower_bound: report.removed_unread.is_lower_bound,
            node: node.map(|node| node.0),
            owner: definition.owner().map(str::to_owned),
            is_full: report.full.is_some(),
            needed_memory_bytes: report
                .current_shortage(definition.intent)
                .map(|shortage| shortage.needed_bytes),
            journal_bytes,
            change_log_bytes,
        }
    }
}

/// Returns access to the node, if the caller has any rights.
fn node(calls: &Calls) -> Result<Access, Problem> {
    let node = calls.access()?;
    node.cluster().map_err(error_to_problem)?;
    Ok(node)
}

async fn show(node: &Access, name: &str) -> Result<QueryInfo, ServerError> {
    check_name(Class::InvalidQueryId, name)?;
    Ok(live_query(node, name).await?.into())
}

/// Lists all queries.
#[utoipa::path(get, path = "/v1/queries", tag = "Queries", responses((status = OK, body = [QueryInfo])))]
async fn list_queries(calls: Calls) -> Result<Json<Vec<QueryInfo>>, Problem> {
    Ok(Json(live_queries(&node(&calls)?).await.into_iter().map(QueryInfo::from).collect()))
}

/// Creates a query. It includes the stored records, unless it has `START = LATEST`.
#[utoipa::path(post, path = "/v1/queries", tag = "Queries", request_body = NewQuery,
    responses((status = OK, body = QueryInfo)))]
async fn create_query(
    calls: Calls,
    JsonBody(NewQuery { name, sql }): JsonBody<NewQuery>,
) -> Result<Json<QueryInfo>, Problem> {
    let node = node(&calls)?;
    let dialect = node.as_server().queries.default_dialect();
    let settings = Settings { creates_query: true, ..Settings::of_client(dialect) };
    let mut statement = Prepared::new(&node, SqlText::new(&sql, settings)).await;
    // The response has no room for a warning, so a query that differs remains an error.
    if statement.as_ref().is_ok_and(|statement| statement.repeated_query().is_none()) {
        let settings = Settings { if_not_exists: false, ..settings };
        statement = Prepared::new(&node, SqlText::new(&sql, settings)).await;
    }
    if statement.as_ref().is_ok_and(|statement| !statement.creates_stream_query()) {
        let text = "sql: a query is made by CREATE STREAM … AS SELECT … or INSERT INTO … SELECT …; /v1/sql takes all statements";
        return Err(bad_request(text));
    }
    let created = match name {
        Some(name) => {
            let message = CreateQueryRequest { sql, query_name: name.clone() };
            let call = |mut client: Client, request| async move { client.create_query(request).await };
            calls.here(message, call).await?
        }
        None => {
            let reply = calls.statement("ExecuteQuery", statement.map_err(error_to_problem)?, None).await?;
            let id = reply.values.first().and_then(|id| id.as_str());
            let message = GetQueryRequest { id: id.unwrap_or_default().to_owned() };
            let call = |mut client: Client, request| async move { client.get_query(request).await };
            calls.here(message, call).await?
        }
    };
    let status = state_name(created.status());
    // If another node runs the query, it has not reported a status yet.
    Ok(Json(QueryInfo { status, ..show(&node, &created.id).await.map_err(error_to_problem)? }))
}

/// Describes a query.
#[utoipa::path(get, path = "/v1/queries/{query}", tag = "Queries", params(("query" = String, Path)),
    responses((status = OK, body = QueryInfo)))]
async fn get_query(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<QueryInfo>, Problem> {
    show(&node(&calls)?, &name).await.map(Json).map_err(error_to_problem)
}

/// Deletes a query that is not running. The records that it wrote remain.
#[utoipa::path(delete, path = "/v1/queries/{query}", tag = "Queries", params(("query" = String, Path)),
    responses((status = OK, body = Done)))]
async fn delete_query(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<Done>, Problem> {
    let message = DeleteQueryRequest { id: name.clone() };
    let call = |mut client: Client, request| async move { client.delete_query(request).await };
    calls.here(message, call).await?;
    Ok(done())
}

/// Pauses a query, keeping its position.
#[utoipa::path(post, path = "/v1/queries/{query}/pause", tag = "Queries", params(("query" = String, Path)),
    responses((status = OK, body = Done)))]
async fn pause_query(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<Done>, Problem> {
    let message = PauseQueryRequest { id: name.clone() };
    let call = |mut client: Client, request| async move { client.pause_query(request).await };
    calls.here(message, call).await?;
    Ok(done())
}

/// Resumes a paused, terminated or failed query from its saved position.
#[utoipa::path(post, path = "/v1/queries/{query}/resume", tag = "Queries", params(("query" = String, Path)),
    responses((status = OK, body = Done)))]
async fn resume_query(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<Done>, Problem> {
    let message = ResumeQueryRequest { id: name.clone() };
    let call = |mut client: Client, request| async move { client.resume_query(request).await };
    calls.here(message, call).await?;
    Ok(done())
}

/// Terminates a query, after which it can be deleted.
#[utoipa::path(post, path = "/v1/queries/{query}/terminate", tag = "Queries", params(("query" = String, Path)),
    responses((status = OK, body = Done)))]
async fn terminate_query(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<Done>, Problem> {
    let message = TerminateQueryRequest { query_id: name.clone() };
    let call = |mut client: Client, request| async move { client.terminate_query(request).await };
    calls.here(message, call).await?;
    Ok(done())
}
