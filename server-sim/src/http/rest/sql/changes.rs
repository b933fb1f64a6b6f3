//! Streams the results of `SELECT … EMIT CHANGES` as newline-delimited JSON.

use super::rows::{plain, unwritable, warning_json};
use crate::error::ServerError;
use crate::http::memory::ResponseMemory;
use crate::http::problem::Problem;
use crate::http::rest::grpc_status::sql_problem;
use crate::http::rest::streaming_body::{self, BodyWriter, Disconnected};
use crate::http::rest::text::Text;
use crate::query::warnings::LiveWarnings;
use crate::statement::{Changes, failure_to_error};
use axum::body::Body;
use hstream_query::engine::Output;
use hstream_query::{Failure, TransientQuery};
use hstreamdb_proto::api::HStreamRecord;
use prost::Message as _;
use serde_json::{Value, json};
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Results up to this size are not charged to the memory budget.
const MAX_UNCHARGED_BYTES: usize = 64 * 1024;
/// The task yields after encoding this many bytes of lines.
const YIELD_AFTER_BYTES: usize = 64 * 1024;
/// Minimum interval between lines with warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Streams the results until the query reaches its `LIMIT` or the client disconnects. With `with_warnings`, there are
/// lines with warnings between the rows.
pub(super) fn follow(changes: Changes, with_warnings: bool, memory: ResponseMemory) -> Body {
    let Changes { query: watch, warnings: current, ended } = changes;
    let warnings = with_warnings.then(|| Warnings { current, written: Vec::new() });
    streaming_body::written(|mut writer| async move {
        match write(watch, warnings, ended, &memory, &mut writer).await {
            Ok(()) => {}
            Err(End::Gone) => return Err(Disconnected),
            Err(End::Error(error)) => writer.write(line(&json!({ "error": error }).to_string())).await?,
        }
        writer.end().await
    })
}

/// The warnings of a query, and those that the client already has.
struct Warnings {
    current: LiveWarnings,
    written: Vec<Value>,
}

impl Warnings {
    /// Writes a line with all warnings, if they have changed.
    async fn write(&mut self, writer: &mut BodyWriter) -> Result<(), Disconnected> {
        let warnings: Vec<Value> = (self.current)().iter().map(warning_json).collect();
        if warnings != self.written {
            writer.write(line(&json!({ "warnings": warnings }).to_string())).await?;
            self.written = warnings;
        }
        writer.flush().await
    }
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
    mut warnings: Option<Warnings>,
    ended: impl Future<Output = ServerError>,
    memory: &ResponseMemory,
    writer: &mut BodyWriter,
) -> Result<(), End> {
    let mut ended = pin!(ended);
    let mut warnings_due = Instant::now() + WARNING_INTERVAL;
    loop {
        // A step must not be cancelled.
        let mut next = pin!(watch.next());
        let results = loop {
            tokio::select! {
                biased;
                error = &mut ended => return Err(sql_problem(error).into()),
                () = sleep_until(warnings_due), if warnings.is_some() => warnings_due = Instant::now() + WARNING_INTERVAL,
                results = &mut next => break results.map_err(|failure| problem(&failure))?,
            }
            if let Some(warnings) = &mut warnings {
                warnings.write(writer).await?;
            }
        };
        if results.is_empty() {
            if let Some(warnings) = &mut warnings {
                warnings.write(writer).await?;
            }
            return Ok(());
        }
        write_results(results, memory, writer).await?;
    }
}

async fn write_results(
    results: Vec<Output>,
    memory: &ResponseMemory,
    writer: &mut BodyWriter,
) -> Result<(), End> {
    let bytes = results.iter().map(|result| result.record.len()).sum();
    let _charge = if bytes > MAX_UNCHARGED_BYTES { Some(memory.answer(bytes).await?) } else { None };
    let mut written = 0;
    for result in results {
        let record = HStreamRecord::decode(result.record).map_err(|error| unwritable(&error))?;
        let line = line(&plain(&record.payload)?);
        written += line.len();
        writer.write(line).await?;
        if written > YIELD_AFTER_BYTES {
            written = 0;
            tokio::task::yield_now().await;
        }
    }
    Ok(writer.flush().await?)
}

fn line(json: &str) -> Text {
    let mut line = Text::default();
    line.push(json);
    line.push("\n");
    line
}

fn problem(failure: &Failure) -> Problem {
    match failure {
        Failure::NoSource(_) => Problem::not_found(&failure.to_string()),
        _ => sql_problem(failure_to_error(failure)),
    }
}
