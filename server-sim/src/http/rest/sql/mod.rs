//! The REST endpoint for SQL statements, which returns rows as one array or as a stream of lines.

mod changes;
mod rows;

use super::calls::{Calls, Client};
use super::grpc_status::status_to_problem;
use super::input::{bad_request, bytes, check_encoding, content_type, parse};
use super::read::NDJSON;
use super::row::Object;
use crate::api::{ReadOrigin, Selection, run_statement, runs_with_parameters};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::node_state::access::Access;
use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Uri;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use changes::Changes;
use futures::FutureExt as _;
use hstream_query::engine::{Command, Statement};
use hstream_streams::status::status;
use hstreamdb_proto::api::CommandQuery;
use hstreamdb_proto::parse::encoding;
use serde::Deserialize;
use serde_json::value::RawValue;
use tonic::Status;
use tower::{Layer as _, Service as _, service_fn};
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
    /// Any SQL statement.
    sql: String,
    /// Values for the placeholders of a `SELECT`, `INSERT … VALUES`, `UPDATE` or `DELETE`: an array for `$1` and `?`, or an object for
    /// `$name` and `:name`.
    #[schema(value_type = Option<serde_json::Value>)]
    params: Option<Box<RawValue>>,
    /// For `SELECT … EMIT CHANGES`: add a line `{"warnings": […]}` when its warnings change. For other
    /// `SELECT` statements: if the result has warnings, end the array with such an element.
    #[serde(default)]
    warnings: bool,
}

/// Runs a SQL statement and returns its rows. The body is JSON or the plain statement.
///
/// A `SELECT` without `EMIT` reads the records that its streams hold when it starts, or the rows of its views, and returns an
/// array. Closing the connection cancels it.
///
/// `SELECT … EMIT CHANGES` streams one result per line until it reaches its `LIMIT` or the client closes the connection.
#[utoipa::path(post, path = "/v1/sql", tag = "Queries",
    request_body(content((Sql = "application/json"), (String = "text/plain"), (String = "application/sql"))),
    responses((status = OK, content((Vec<serde_json::Value> = "application/json"), (serde_json::Value = "application/x-ndjson")))))]
async fn run_sql(
    State(context): State<HttpContext>,
    calls: Calls,
    request: Request,
) -> Result<Response, Problem> {
    let Sql { sql, params, warnings } = statement(request, &context).await?;
    let (node, memory) = (calls.access()?, context.memory);
    let parameters = parameters(params.as_deref())?;
    let parsed =
        async { node.cluster()?.as_server().queries.parse(node.caller(), &sql, parameters).await }.await;
    let (command, context) = parsed.map_err(|error| status_to_problem(status(error)))?;
    match command {
        Command::Statement(Statement::Select { query, emits: true, options }) => {
            let changes = Changes { query, context, options, with_warnings: warnings };
            let lines = as_read(node, async move |node| {
                Ok(([(CONTENT_TYPE, NDJSON)], changes::follow(&node, changes, memory).await?).into_response())
            });
            lines.await
        }
        Command::Statement(Statement::Select { query, .. }) => {
            let selection = Selection { sql, query, context, namespace: String::new() };
            let call = ReadOrigin::of(&calls.request(()));
            as_read(node, async move |node| rows::respond(&node, &selection, &call, warnings).await).await
        }
        _ if parameters.is_empty() => Ok(Json(execute(&calls, sql).await?).into_response()),
        _ if runs_with_parameters(&command) => {
            let rows = run_statement(&node, command, sql, &context).await.map_err(status_to_problem)?;
            Ok(Json(rows).into_response())
        }
        _ => Err(bad_request(
            "params: only SELECT, INSERT … VALUES, UPDATE, DELETE, DESCRIBE SELECT and EXPLAIN take parameters",
        )),
    }
}

/// Returns the parameters as text, so that long numbers keep their digits. The text is empty if there are none.
fn parameters(params: Option<&RawValue>) -> Result<&str, Problem> {
    let Some(text) = params.map(RawValue::get) else { return Ok("") };
    match text.strip_prefix(['[', '{']).map(str::trim_start) {
        Some("]" | "}") => Ok(""),
        Some(_) => Ok(text),
        None => Err(bad_request("params: expected an array or an object")),
    }
}

/// Builds a response that counts against the limit of gRPC reads for as long as it lasts.
///
/// # Errors
/// Those of `respond`; 429 if the node is at that limit.
async fn as_read<F>(node: Access, respond: impl FnOnce(Access) -> F) -> Result<Response, Problem>
where
    F: Future<Output = Result<Response, Problem>> + Send + 'static,
{
    // The layer needs a service that can be cloned, and calls it at most once.
    let limits = node.calls.clone();
    let response = std::sync::Arc::new(parking_lot::Mutex::new(Some(respond(node).boxed())));
    let service = service_fn(move |_| {
        let response = response.lock().take();
        async move { response.ok_or_else(|| rows::unwritable(&"the response was requested twice"))?.await }
    });
    let mut read = axum::http::Request::new(tonic::body::Body::empty());
    *read.uri_mut() = Uri::from_static("/ReadStream");
    let response = limits.layer(service).call(read).await?;
    match Status::from_header_map(response.headers()) {
        Some(status) => Err(status_to_problem(status)),
        None => Ok(response.map(Body::new)),
    }
}

/// Extracts the statement from a body. Without a known content type the format is guessed, because many tools
/// label any body as a form.
async fn statement(request: Request, context: &HttpContext) -> Result<Sql, Problem> {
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
    if is_json {
        parse(text.as_bytes())
    } else {
        Ok(Sql { sql: text.into_owned(), params: None, warnings: false })
    }
}

/// Parses a statement. Returns `None` if it is invalid or the node has no SQL engine; running it then reports
/// the error.
pub(super) async fn read(node: &Access, sql: &str) -> Option<Command> {
    Some(node.as_server().queries.parse(node.caller(), sql, "").await.ok()?.0)
}

/// Runs a statement other than a `SELECT`.
///
/// # Errors
/// The node's error.
pub(super) async fn execute(calls: &Calls, sql: String) -> Result<Vec<Object>, Problem> {
    let message = CommandQuery { stmt_text: sql };
    let call = |mut client: Client, request| async move { client.execute_query(request).await };
    // The statement may have to wait for a connector program.
    let answer = calls.connector(message, call).await?;
    Ok(answer.result_set.into_iter().map(Object).collect())
}
