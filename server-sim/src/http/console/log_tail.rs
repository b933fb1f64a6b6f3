//! Console endpoint for the tail of a connector's log.
//!
//! The API reads from a line number and does not report the log's length, so this module searches for the
//! last line.

use crate::http::caller::Caller;
use crate::http::context::HttpContext;
use crate::http::loopback::Loopback;
use crate::http::problem::Problem;
use crate::http::rest::status_to_problem;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use hstreamdb_proto::api::GetConnectorLogsRequest;
use serde::{Deserialize, Serialize};

/// Number of lines shown.
const LINES: i32 = 100;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TailParams {
    /// Number of the last line that the page already has.
    last: i32,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct LogTail {
    last: i32,
    text: String,
}

/// Returns the last lines, or 204 if the page is up to date.
pub(super) async fn show(
    State(context): State<HttpContext>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    Query(known): Query<TailParams>,
) -> Result<Response, Problem> {
    context.node()?;
    // A connector that has moved to another node has a new log there.
    let is_same = known.last > 0 && !read(&context, &caller, &name, known.last, 1).await?.is_empty();
    let mut search = Search::behind(if is_same { known.last } else { 0 });
    while let Some(line) = search.next() {
        let text = read(&context, &caller, &name, line, 1).await?;
        search.record_probe(!text.is_empty());
    }
    let last = search.last;
    if last == known.last && last > 0 {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let first = last.saturating_sub(LINES - 1).max(1);
    let text = read(&context, &caller, &name, first, LINES).await?;
    Ok(Json(LogTail { last, text }).into_response())
}

/// Reads log lines through this node's gRPC API, which forwards to the node that has the log.
async fn read(
    context: &HttpContext,
    caller: &Caller,
    name: &str,
    begin: i32,
    count: i32,
) -> Result<String, Problem> {
    let request = GetConnectorLogsRequest { name: name.to_owned(), begin, count };
    let read = context.loopback.calls().get_connector_logs(Loopback::request(caller, request)).await;
    read.map(|answer| answer.into_inner().logs).map_err(status_to_problem)
}

/// Exponential search for the last line: doubles the step until a line is missing, then halves it.
#[derive(Debug)]
struct Search {
    /// The highest line known to exist, or 0.
    last: i32,
    step: i32,
    is_growing: bool,
}

impl Search {
    /// Starts a search after the line `known`.
    fn behind(known: i32) -> Search {
        Search { last: known.max(0), step: 1, is_growing: true }
    }

    /// Returns the next line to probe, or `None` once the last line is found.
    fn next(&self) -> Option<i32> {
        (self.step > 0 && self.last < i32::MAX).then(|| self.last.saturating_add(self.step))
    }

    /// Records whether the probed line exists.
    fn record_probe(&mut self, there_is: bool) {
        if there_is {
            self.last = self.last.saturating_add(self.step);
        }
        self.is_growing &= there_is;
        self.step = if self.is_growing { self.step.saturating_mul(2) } else { self.step / 2 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_line_is_found_with_few_probes() {
        for lines in [0, 1, 2, 3, 4, 7, 8, 1000, 123_456, i32::MAX - 1, i32::MAX] {
            for known in [0, 1.min(lines), lines / 2, lines] {
                let (mut search, mut asked) = (Search::behind(known), 0);
                while let Some(line) = search.next() {
                    search.record_probe(line <= lines);
                    asked += 1;
                }
                assert_eq!(search.last, lines, "from {known}");
                assert!(asked <= 64 && (known < lines || asked <= 1), "{lines} from {known}: {asked}");
            }
        }
    }
}
