//! The REST endpoint for SQL statements, which returns rows as one array or as a stream of lines.

mod changes;

use super::calls::{CONNECTOR_CALL_TIMEOUT, Calls, Client};
use super::input::{bad_request, bytes, check_encoding, content_type, parse};
use super::read::NDJSON;
use super::row::Object;
use crate::api::VIEW_ROW;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::node::access::Access;
use axum::Json;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use hstream_query::engine::Statement;
use hstreamdb_proto::api::CommandQuery;
use hstreamdb_proto::parse::encoding;
use prost_types::{Struct, value::Kind};
use serde::Deserialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(run_sql))
}

/// A statement.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Sql {
    /// Any SQL statement, ending with a semicolon.
    sql: String,
}

/// Runs a SQL statement and returns its rows. The body is JSON or the plain statement.
///
/// `SELECT … EMIT CHANGES` streams one result per line until the client closes the connection.
#[utoipa::path(post, path = "/v1/sql", tag = "Queries",
    request_body(content((Sql = "application/json"), (String = "text/plain"), (String = "application/sql"))),
    responses((status = OK, content((Vec<serde_json::Value> = "application/json"), (serde_json::Value = "application/x-ndjson")))))]
async fn run_sql(
    State(context): State<HttpContext>,
    calls: Calls,
    request: Request,
) -> Result<Response, Problem> {
    let sql = statement(request, &context).await?;
    let node = calls.access()?;
    if let Some(Statement::Select { emits: true, .. }) = read(&node, &sql) {
        let changes = changes::follow(&node, &sql, context.memory).await?;
        return Ok(([(CONTENT_TYPE, NDJSON)], changes).into_response());
    }
    Ok(Json(execute(&calls, sql).await?).into_response())
}

/// Extracts the statement from a body. Without a known content type the format is guessed, because many tools
/// label any body as a form.
async fn statement(request: Request, context: &HttpContext) -> Result<String, Problem> {
    check_encoding(request.headers())?;
    let kind = content_type(request.headers());
    let body = bytes(request, context).await?;
    let text =
        encoding::decode(&body).map_err(|reason| bad_request(&format!("the body is not text: {reason}")))?;
    let is_json = match kind.as_str() {
        "text/plain" | "application/sql" => false,
        "application/json" => true,
        _ => text.trim_start().starts_with('{'),
    };
    if is_json { parse::<Sql>(text.as_bytes()).map(|Sql { sql }| sql) } else { Ok(text.into_owned()) }
}

/// Parses a statement. Returns `None` if it is invalid or the node has no SQL engine; running it then reports
/// the error.
pub(super) fn read(node: &Access, sql: &str) -> Option<Statement> {
    node.as_server().queries.context().engine().ok()?.read(sql).ok()
}

/// Runs a statement that terminates.
///
/// # Errors
/// The node's error.
pub(super) async fn execute(calls: &Calls, sql: String) -> Result<Vec<Object>, Problem> {
    let message = CommandQuery { stmt_text: sql };
    let me = calls.context.node()?.me();
    let call = |mut client: Client, request| async move { client.execute_query(request).await };
    // The statement may have to wait for a connector program.
    let answer = calls.at(me, CONNECTOR_CALL_TIMEOUT, message, call).await?;
    Ok(answer.result_set.into_iter().map(unwrapped).map(Object).collect())
}

/// Removes the field in which the upstream protocol wraps each row of a view.
fn unwrapped(mut row: Struct) -> Struct {
    match row.fields.get_mut(VIEW_ROW).and_then(|value| value.kind.as_mut()) {
        Some(Kind::StructValue(inner)) => std::mem::take(inner),
        _ => row,
    }
}
