//! Streams the results of `SELECT … EMIT CHANGES` as newline-delimited JSON.

use crate::auth::Right;
use crate::error::{Class, ServerError};
use crate::http::memory::ResponseMemory;
use crate::http::problem::Problem;
use crate::http::rest::grpc_status::status_to_problem;
use crate::http::rest::row::Row;
use crate::http::rest::streaming_body::{self, BodyWriter, Disconnected};
use crate::http::rest::text::Text;
use crate::node::access::Access;
use axum::body::Body;
use axum::http::{Request, Response, StatusCode, Uri};
use hstream_query::engine::Output;
use hstream_query::{Failure, TransientQuery};
use hstream_streams::status::status;
use hstreamdb_proto::api::HStreamRecord;
use prost::Message as _;
use serde_json::json;
use std::convert::Infallible;
use std::pin::pin;
use tonic::Status;
use tower::{Layer as _, Service as _, service_fn};

/// Results up to this size are not charged to the memory budget.
const MAX_UNCHARGED_BYTES: usize = 64 * 1024;
/// The task yields after encoding this many bytes of lines.
const YIELD_AFTER_BYTES: usize = 64 * 1024;

/// Runs a transient query and streams its results until the client disconnects. The query leaves no state
/// behind.
///
/// # Errors
/// The error for an invalid statement; 429 if the node is at its limit of reads.
pub(super) async fn follow(node: &Access, sql: &str, memory: ResponseMemory) -> Result<Body, Problem> {
    let asked = (node.clone(), sql.to_owned(), memory);
    let lines = service_fn(move |_| {
        let (node, sql, memory) = asked.clone();
        async move { lines(&node, &sql, memory).await.map(Response::new) }
    });
    // The query counts against the limit of gRPC reads for as long as the response lasts.
    let mut read = Request::new(tonic::body::Body::empty());
    *read.uri_mut() = Uri::from_static("/ReadStream");
    let answer = node.calls.layer(lines).call(read).await?;
    match Status::from_header_map(answer.headers()) {
        Some(status) => Err(status_to_problem(status)),
        None => Ok(Body::new(answer.into_body())),
    }
}

async fn lines(node: &Access, sql: &str, memory: ResponseMemory) -> Result<Body, Problem> {
    let watch = node.as_server().queries.watch(node.caller(), sql).await;
    let (watch, sources) = watch.map_err(|error| status_to_problem(status(error)))?;
    let ended = node
        .ends_read(move |node| sources.iter().try_for_each(|name| node.stream(Right::Read, name).map(drop)));
    Ok(streaming_body::written(|mut outlet| async move {
        let Err(End::Error(error)) = write(watch, ended, &memory, &mut outlet).await else {
            return Err(Disconnected);
        };
        let mut line = Text::default();
        line.push(&json!({ "error": error }).to_string());
        line.push("\n");
        outlet.write(line).await?;
        outlet.end().await
    }))
}

/// The reason why the results end.
enum End {
    /// The client disconnected.
    Gone,
    /// An error to send to the client.
    Error(Problem),
}

impl From<Disconnected> for End {
    fn from(Disconnected: Disconnected) -> End {
        End::Gone
    }
}

impl From<Problem> for End {
    fn from(problem: Problem) -> End {
        End::Error(problem)
    }
}

/// Writes results as they come.
async fn write(
    mut watch: TransientQuery,
    ended: impl Future<Output = ServerError>,
    memory: &ResponseMemory,
    outlet: &mut BodyWriter,
) -> Result<Infallible, End> {
    let mut ended = pin!(ended);
    loop {
        let results = tokio::select! {
            biased;
            error = &mut ended => return Err(status_to_problem(status(error)).into()),
            results = watch.next() => results.map_err(|failure| problem(&failure))?,
        };
        let bytes = results.iter().map(|result| result.record.len()).sum();
        let _charge = if bytes > MAX_UNCHARGED_BYTES { Some(memory.answer(bytes).await?) } else { None };
        let mut written = 0;
        for result in results {
            let line = line(&result)?;
            written += line.len();
            outlet.write(line).await?;
            if written > YIELD_AFTER_BYTES {
                written = 0;
                tokio::task::yield_now().await;
            }
        }
        outlet.flush().await?;
    }
}

fn line(result: &Output) -> Result<Text, Problem> {
    let unreadable = |error: &dyn std::fmt::Display| {
        let text = format!("a result cannot be written as JSON: {error}");
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &text)
    };
    let record = HStreamRecord::decode(&*result.record).map_err(|error| unreadable(&error))?;
    let row = Row::decode(record.payload).map_err(|error| unreadable(&error))?;
    let mut line = Text::default();
    line.push(&serde_json::to_string(&row).map_err(|error| unreadable(&error))?);
    line.push("\n");
    Ok(line)
}

fn problem(failure: &Failure) -> Problem {
    match failure {
        Failure::NoSource(_) => Problem::not_found(&failure.to_string()),
        Failure::Engine(error) => status_to_problem(status(crate::query::invalid_sql(error))),
        _ => status_to_problem(status(ServerError::new(Class::ServerNotAvailable, failure.to_string()))),
    }
}
