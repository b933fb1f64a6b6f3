//! The REST endpoint for SQL statements, which returns rows as one array or as a stream of lines.

mod changes;
mod rows;

use super::calls::Calls;
use super::grpc_status::{sql_problem, status_to_problem};
use super::input::{bad_request, bytes, check_encoding, content_type, parse};
use super::read::NDJSON;
use super::stream_changes::given_flag;
use crate::api::response;
use crate::http::context::HttpContext;
use crate::http::memory::ResponseMemory;
use crate::http::problem::Problem;
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Settings, SqlText};
use crate::routing::call::Call;
use crate::statement::{Options, Outcome, OutcomeKind, Prepared};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Uri;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use futures::FutureExt as _;
use hstreamdb_proto::parse::encoding;
use hstreamdb_proto::parse::sql::RowChange;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::num::NonZeroU32;
use std::time::Duration;
use tonic::Status;
use tower::{Layer as _, Service as _, service_fn};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(run_sql))
}

/// A statement.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Sql {
    /// Any SQL statement.
    sql: String,
    /// Values for the placeholders of a `SELECT`, `INSERT … VALUES`, `UPDATE` or `DELETE`: an array for `$1` and `?`,
    /// or an object for `$name` and `:name`.
    #[schema(value_type = Option<serde_json::Value>)]
    params: Option<Box<RawValue>>,
    /// For `SELECT … EMIT CHANGES`: add a line `{"warnings": […]}` when its warnings change. For other
    /// `SELECT` statements and for `RETURNING`: if the result has warnings, end the array with such an element.
    #[serde(default)]
    warnings: bool,
    /// A change of a table waits for its outcome, and returns `[{"row_count": n}]` or its error. With `false`, a change
    /// by key returns its record ids. `WITH (WAIT = …)` in the statement takes precedence.
    #[serde(default, deserialize_with = "given_flag")]
    #[schema(value_type = bool, required = false, default = true)]
    wait: Option<bool>,
    /// Run the statement in strict mode, unless it has `WITH (STRICT = …)`. Default: if it names only tables.
    #[serde(default, deserialize_with = "given_flag")]
    #[schema(value_type = bool, required = false)]
    strict: Option<bool>,
    /// Fail with 504 if the response has not begun after this many milliseconds. A change may still be applied.
    /// Default: 150,000, and no limit for a `SELECT` or with `params`.
    #[schema(value_type = Option<u32>, minimum = 1)]
    timeout_ms: Option<NonZeroU32>,
}

/// Runs a SQL statement and returns its rows. The body is JSON or the plain statement.
///
/// A `SELECT` without `EMIT` reads the records that its streams hold when it starts, or the rows of its views, and
/// returns an array. Closing the connection cancels it.
///
/// `SELECT … EMIT CHANGES` streams one result per line until it reaches its `LIMIT` or the client closes the
/// connection.
#[utoipa::path(post, path = "/v1/sql", tag = "Queries",
    request_body(content((Sql = "application/json"), (String = "text/plain"), (String = "application/sql"))),
    responses((status = OK, content((Vec<serde_json::Value> = "application/json"), (serde_json::Value = "application/x-ndjson")))))]
async fn run_sql(
    State(context): State<HttpContext>,
    calls: Calls,
    request: Request,
) -> Result<Response, Problem> {
    let has_key = request.headers().contains_key("idempotency-key");
    let sql = statement(request, &context).await?;
    let timeout = sql.timeout_ms.map(|ms| Duration::from_millis(ms.get().into()));
    let response = run(&calls, sql, has_key, timeout, context.memory);
    match timeout {
        Some(limit) => response::within(limit, false, response).await.map_err(status_to_problem)?,
        None => response.await,
    }
}

async fn run(
    calls: &Calls,
    Sql { sql, params, warnings, wait, strict, .. }: Sql,
    has_key: bool,
    timeout: Option<Duration>,
    memory: ResponseMemory,
) -> Result<Response, Problem> {
    let node = calls.access()?;
    let parameters = parameters(params.as_deref())?;
    let mut settings = Settings::of_client(queries(&node).map_err(sql_problem)?.default_dialect());
    // A strict change would wait.
    settings.strict_over_tables &=
        strict != Some(false) && (wait != Some(false) || RowChange::of(&sql).is_none());
    settings.strict = strict.filter(|is_strict| *is_strict);
    settings.wait = wait.unwrap_or(true);
    let statement = Prepared::new(&node, SqlText { parameters, ..SqlText::new(&sql, settings) })
        .await
        .map_err(sql_problem)?;
    if !parameters.is_empty() && !statement.takes_parameters() {
        return Err(bad_request(
            "params: only SELECT, INSERT … VALUES, UPDATE, DELETE, DESCRIBE SELECT and EXPLAIN take parameters",
        ));
    }
    let is_read = statement.kind() != OutcomeKind::Reply;
    if !is_read && parameters.is_empty() {
        // `ExecuteQuery` reserves memory for a listing, which a change must not hold while it waits.
        let method = if statement.waits_for_outcome() { "Execute" } else { "ExecuteQuery" };
        return rows::reply(calls.statement(method, statement, timeout).await?, has_key, warnings, &memory)
            .await;
    }
    let respond = async move {
        match statement.run(&Call::default(), Options::default()).await.map_err(sql_problem)? {
            Outcome::Changes(changes) => {
                Ok(([(CONTENT_TYPE, NDJSON)], changes::follow(*changes, warnings, memory)).into_response())
            }
            Outcome::Rows(rows) => rows::respond(*rows, warnings).await,
            Outcome::Reply(reply) => rows::reply(reply, has_key, warnings, &memory).await,
        }
    };
    if is_read { as_read(&node, respond).await } else { respond.await }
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
async fn as_read<F>(node: &Access, respond: F) -> Result<Response, Problem>
where
    F: Future<Output = Result<Response, Problem>> + Send + 'static,
{
    // The layer needs a service that can be cloned, and calls it at most once.
    let limits = node.calls.clone();
    let response = std::sync::Arc::new(parking_lot::Mutex::new(Some(respond.boxed())));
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
    if is_json { parse(text.as_bytes()) } else { Ok(Sql { sql: text.into_owned(), ..Sql::default() }) }
}
