//! The end of a connector's log. Logs are read from a line on, and their length is told nowhere.

use super::error::problem;
use crate::error::ServerError;
use crate::http::caller::Caller;
use crate::http::context::HttpContext;
use crate::http::loopback::Loopback;
use crate::http::problem::Problem;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use hstreamdb_proto::api::GetConnectorLogsRequest;
use serde::{Deserialize, Serialize};

/// Lines that are shown.
const LINES: i32 = 100;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TailParams {
    /// Number of the last line that the page has.
    last: i32,
}

#[derive(Debug, Serialize)]
struct LogTail {
    last: i32,
    text: String,
}

/// Answers 204 if the page has the last line already.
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

/// Lines of a log, from whichever node has it: this one asks it.
async fn read(
    context: &HttpContext,
    caller: &Caller,
    name: &str,
    begin: i32,
    count: i32,
) -> Result<String, Problem> {
    let request = GetConnectorLogsRequest { name: name.to_owned(), begin, count };
    let read = context.loopback.calls().get_connector_logs(Loopback::request(caller, request)).await;
    let failed = |status: tonic::Status| problem(&ServerError::plain(status.code(), status.message()));
    read.map(|answer| answer.into_inner().logs).map_err(failed)
}

/// Looks for the last line with few questions: ever further until there is nothing, and then in ever smaller steps.
#[derive(Debug)]
struct Search {
    /// There is this line, or it is 0.
    last: i32,
    step: i32,
    is_growing: bool,
}

impl Search {
    /// For the last line of a log that had this one.
    fn behind(known: i32) -> Search {
        Search { last: known.max(0), step: 1, is_growing: true }
    }

    /// The line to ask for; none once the last one is found.
    fn next(&self) -> Option<i32> {
        (self.step > 0 && self.last < i32::MAX).then(|| self.last.saturating_add(self.step))
    }

    /// Takes in whether there is that line.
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
    fn the_last_line_is_found_with_few_questions() {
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
