//! The unary RPCs that carry a SQL statement.

use super::response::timeout_of;
use super::whole_result::whole_result;
use crate::error::{Class, Code, ServerError};
use crate::node_state::access::Access;
use crate::operations::query;
use crate::query::{NewQuery, Settings, SqlText};
use crate::routing::call::Call;
use crate::routing::forwarded_identity::{default_dialect, is_forwarded};
use crate::routing::forwarding::charged;
use crate::routing::remote_result::EncodedRows;
use crate::statement::{Options, Outcome, OutcomeKind, Prepared, Reply, Streams};
use bytes::Bytes;
use hstream_streams::status::status;
use hstreamdb_proto::api as wire;
use hstreamdb_proto::edition;
use hstreamdb_proto::extension::{ExecuteRequest, ExecuteResponse, ExecuteWithParametersRequest};
use hstreamdb_proto::metadata::EDITION;
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

/// Name of the single field of each row that a `SELECT` returns from `ExecuteQuery`, as on upstream servers.
const VIEW_ROW: &str = "SELECTVIEW";
/// The share of a call's timeout that a read may wait. The rest is for the response with the reason.
const TIMEOUT_SHARE: f64 = 0.85;

pub(super) fn options<T>(request: &Request<T>) -> Options {
    let timeout = timeout_of(request.metadata()).map(|timeout| timeout.mul_f64(TIMEOUT_SHARE));
    Options {
        read_deadline: timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
        ..Options::default()
    }
}

/// # Errors
/// The header [`EDITION`] has another value than the accepted one.
pub(super) fn settings<T>(node: &Access, request: &Request<T>) -> Result<Settings, ServerError> {
    let keys = request.metadata();
    // The first node has written its defaults into the request.
    if is_forwarded(keys) {
        return Ok(Settings::new(default_dialect(node, keys)));
    }
    check_header(keys.get(EDITION).map(|year| year.as_bytes()))
        .map_err(|why| ServerError::plain(Code::InvalidArgument, why))?;
    Ok(Settings::of_client(default_dialect(node, keys)))
}

/// Checks the value of the header [`EDITION`], which has no effect.
pub(crate) fn check_header(year: Option<&[u8]>) -> Result<(), String> {
    let Some(year) = year else { return Ok(()) };
    edition::check(&String::from_utf8_lossy(year)).map_err(|why| format!("{EDITION}: {why}"))
}

/// Refuses a statement whose outcome the call cannot carry.
pub(super) fn wrong_call(advice: &str) -> Status {
    status(ServerError::new(Class::InvalidSqlStatement, advice))
}

pub(super) async fn execute(
    node: &Access,
    request: Request<wire::CommandQuery>,
) -> Result<Response<wire::CommandQueryResponse>, Status> {
    execute_encoded(node, request).await.and_then(decoded)
}

pub(super) async fn execute_encoded(
    node: &Access,
    request: Request<wire::CommandQuery>,
) -> Result<Response<EncodedRows>, Status> {
    let call = Call::of(&request);
    let options = options(&request);
    // Upstream's clients make this call, and know no warnings.
    let settings = Settings { refuses_differences: true, ..settings(node, &request).map_err(status)? };
    let text = SqlText::new(&request.get_ref().stmt_text, settings);
    let statement = Prepared::new(node, text).await.map_err(status)?;
    if statement.kind() == OutcomeKind::Changes {
        return Err(wrong_call(
            "SELECT … EMIT CHANGES never ends: run it with `hstream sql`, client.query or POST /v1/sql",
        ));
    }
    match statement.run(&call, options).await {
        Ok(Outcome::Rows(rows)) => {
            whole_result(node, options.read_deadline, *rows, in_view_row).await.map_err(status)
        }
        outcome => respond(node, &call, &request, outcome, encoded).await,
    }
}

pub(super) async fn execute_with_parameters(
    node: &Access,
    request: Request<ExecuteWithParametersRequest>,
) -> Result<Response<wire::CommandQueryResponse>, Status> {
    let call = Call::of(&request);
    let options = options(&request);
    let ExecuteWithParametersRequest { sql, parameters } = request.get_ref();
    let text = SqlText { parameters, ..SqlText::new(sql, settings(node, &request).map_err(status)?) };
    let statement = Prepared::new(node, text).await.map_err(status)?;
    if statement.kind() != OutcomeKind::Reply || !statement.takes_parameters() {
        return Err(wrong_call(
            "only INSERT … VALUES, UPDATE, DELETE and EXPLAIN take parameters in this call; run a SELECT with select or query",
        ));
    }
    let outcome = statement.run(&call, options).await;
    respond(node, &call, &request, outcome, encoded).await.and_then(decoded)
}

pub(super) async fn execute_with_defaults(
    node: &Access,
    request: Request<ExecuteRequest>,
) -> Result<Response<ExecuteResponse>, Status> {
    let call = Call::of(&request);
    let options = options(&request);
    let ExecuteRequest { sql, parameters, wait, strict } = request.get_ref();
    let text = SqlText {
        parameters,
        ..SqlText::new(sql, settings(node, &request).map_err(status)?.with_defaults(*strict, *wait))
    };
    let statement = Prepared::of_call(node, &call, text).await.map_err(status)?;
    if statement.kind() != OutcomeKind::Reply {
        return Err(wrong_call("this call runs no SELECT; use Select or PushQuery"));
    }
    let outcome = statement.run(&call, options).await;
    respond(node, &call, &request, outcome, Reply::into_response).await
}

fn encoded(reply: Reply) -> EncodedRows {
    EncodedRows { rows: reply.into_rows() }
}

/// Converts the outcome of a statement other than `SELECT`. If it was forwarded, the response names the owner.
async fn respond<Q, R: prost::Message>(
    node: &Access,
    call: &Call,
    request: &Request<Q>,
    outcome: Result<Outcome, ServerError>,
    convert: fn(Reply) -> R,
) -> Result<Response<R>, Status> {
    let reply = outcome.and_then(Outcome::into_reply);
    let has_rows = reply.as_ref().is_ok_and(|reply| reply.returned.is_some());
    let mut response = call.respond(reply.map(convert))?;
    call.name_owner(node, request, response.metadata_mut());
    if has_rows { charged(node, Ok(response)).await } else { Ok(response) }
}

pub(super) async fn read_view(
    node: &Access,
    request: Request<wire::ExecuteViewQueryRequest>,
) -> Result<Response<wire::ExecuteViewQueryResponse>, Status> {
    let with_namespace = |wire::ExecuteViewQueryRequest { sql }| wire::ExecuteViewQueryWithNamespaceRequest {
        sql,
        namespace: String::new(),
    };
    read_view_in_namespace(node, request.map(with_namespace)).await
}

pub(super) async fn read_view_in_namespace(
    node: &Access,
    request: Request<wire::ExecuteViewQueryWithNamespaceRequest>,
) -> Result<Response<wire::ExecuteViewQueryResponse>, Status> {
    read_view_encoded(node, request).await.and_then(decoded)
}

/// Serves both RPCs. On the wire, a request of `ExecuteViewQuery` is one with an empty namespace.
pub(super) async fn read_view_encoded(
    node: &Access,
    request: Request<wire::ExecuteViewQueryWithNamespaceRequest>,
) -> Result<Response<EncodedRows>, Status> {
    let call = Call::of(&request);
    let options = Options { streams: Streams::Ignore, ..options(&request) };
    let wire::ExecuteViewQueryWithNamespaceRequest { sql, namespace } = request.get_ref();
    let text = SqlText { namespace, ..SqlText::new(sql, settings(node, &request).map_err(status)?) };
    let statement = Prepared::new(node, text).await.map_err(status)?;
    if statement.kind() != OutcomeKind::Rows {
        return Err(wrong_call("a view is read by SELECT … FROM view, without EMIT CHANGES"));
    }
    let rows = statement.run(&call, options).await.and_then(Outcome::into_rows).map_err(status)?;
    whole_result(node, options.read_deadline, rows, |row| row).await.map_err(status)
}

pub(super) async fn create_query(
    node: &Access,
    request: Request<wire::CreateQueryRequest>,
) -> Result<Response<wire::Query>, Status> {
    let with_namespace = |wire::CreateQueryRequest { sql, query_name }| {
        wire::CreateQueryWithNamespaceRequest { sql, query_name, namespace: String::new() }
    };
    create_query_in_namespace(node, request.map(with_namespace)).await
}

pub(super) async fn create_query_in_namespace(
    node: &Access,
    request: Request<wire::CreateQueryWithNamespaceRequest>,
) -> Result<Response<wire::Query>, Status> {
    let call = Call::of(&request);
    let settings = settings(node, &request).map_err(status)?;
    let wire::CreateQueryWithNamespaceRequest { sql, query_name: id, namespace } = request.into_inner();
    let text =
        SqlText { namespace: &namespace, ..SqlText::new(&sql, Settings { creates_query: true, ..settings }) };
    let mut statement = Prepared::new(node, text).await;
    // The response has no room for a warning, so a query that differs remains an error.
    if statement.as_ref().ok().and_then(Prepared::repeated_query).is_some_and(|existing| existing == id) {
        return call.respond(query::get(node, wire::GetQueryRequest { id }).await);
    }
    // The owner applies no defaults, so it would not repeat this refusal.
    if let Ok(statement) = &mut statement {
        statement.protect_totals().map_err(status)?;
    }
    let rendered = statement.as_ref().map_or_else(|_| sql.clone(), Prepared::rendered);
    let new = NewQuery { id, statement: statement.and_then(Prepared::into_new_query) };
    call.respond(query::create(node, &call, new, SqlText { text: &rendered, ..text }).await)
}

/// Converts a response to its generated message, for callers of the service trait.
fn decoded<T: prost::Message + Default>(response: Response<EncodedRows>) -> Result<Response<T>, Status> {
    let (keys, rows, extensions) = response.into_parts();
    let message = T::decode(&*rows.encode_to_vec()).map_err(|error| Status::internal(error.to_string()))?;
    Ok(Response::from_parts(keys, message, extensions))
}

/// Wraps an encoded row in the field [`VIEW_ROW`] of another `Struct`.
fn in_view_row(row: Bytes) -> Bytes {
    #[derive(prost::Message)]
    struct Wrapper {
        #[prost(message, required, tag = "1")]
        field: Field,
    }
    #[derive(prost::Message)]
    struct Field {
        #[prost(bytes = "bytes", tag = "1")]
        name: Bytes,
        #[prost(message, required, tag = "2")]
        value: StructValue,
    }
    #[derive(prost::Message)]
    struct StructValue {
        #[prost(bytes = "bytes", required, tag = "5")]
        row: Bytes,
    }
    Wrapper { field: Field { name: VIEW_ROW.into(), value: StructValue { row } } }.encode_to_vec().into()
}
