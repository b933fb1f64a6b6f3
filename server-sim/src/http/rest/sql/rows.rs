//! Sends the finite result of a statement as one JSON array, page by page.

use crate::http::memory::ResponseMemory;
use crate::http::problem::Problem;
use crate::http::rest::grpc_status::sql_problem;
use crate::http::rest::streaming_body::{self, BodyWriter, Disconnected};
use crate::http::rest::text::Text;
use crate::query::ResultPage;
use crate::statement::{Opened, Pages, Reply};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use hstream_query::engine::Warning;
use hstreamdb_proto::label::PlainRow;
use serde_json::{Value, json};

/// The response header with the warnings of a result.
const WARNINGS: &str = "hstream-warnings";
/// Maximum size of that header. Proxies commonly accept 4 KiB for all headers.
const MAX_WARNINGS_BYTES: usize = 3072;
/// The response begins when the rows have this size, or have ended.
const MAX_BUFFERED_BYTES: usize = 128 * 1024;

const IGNORED_KEY: &str = "POST /v1/sql ignores Idempotency-Key, so a repeated request runs the statement again; make \
                           the statement safe to repeat, or append with POST /v1/streams/NAME/records";

/// Sends the rows. A failure after the first [`MAX_BUFFERED_BYTES`] aborts the response, so the array stays unclosed.
///
/// With `with_warnings`, a result that has warnings ends with an element that lists them.
///
/// # Errors
/// The statement's error.
pub(super) async fn respond((mut first, mut rest): Opened, with_warnings: bool) -> Result<Response, Problem> {
    // A small result gets its status and its warnings right, however long its scan takes.
    let size = |page: &ResultPage| page.rows.iter().map(|row| row.len() + 2).sum::<usize>();
    let mut bytes = size(&first);
    while let Some(pages) = rest.as_mut().filter(|_| !first.end && bytes < MAX_BUFFERED_BYTES) {
        let page = pages.next().await.map_err(sql_problem)?;
        bytes += size(&page);
        first.rows.extend(page.rows);
        first = ResultPage { rows: first.rows, ..page };
    }
    let mut array = Array { is_empty: true, with_warnings };
    let text = array.elements(&first, "[")?;
    let body = match rest.filter(|_| !first.end) {
        None => Body::from(text.whole()),
        Some(pages) => streaming_body::written(|writer| write(text, array, pages, writer)),
    };
    let mut response = ([(CONTENT_TYPE, "application/json")], body).into_response();
    if let Some(warnings) = header(&first.warnings) {
        response.headers_mut().insert(WARNINGS, warnings);
    }
    Ok(response)
}

/// Sends the result of another statement. The rows of `RETURNING` have their warnings like those of a `SELECT`.
/// `has_key` says that the request has an `Idempotency-Key`.
///
/// # Errors
/// A row cannot be written as JSON.
pub(super) async fn reply(
    mut reply: Reply,
    has_key: bool,
    with_warnings: bool,
    memory: &ResponseMemory,
) -> Result<Response, Problem> {
    let mut page = ResultPage { end: true, ..ResultPage::default() };
    page.warnings.extend(has_key.then(|| Warning::new("idempotency key", IGNORED_KEY.to_owned())));
    let warning = |message| Warning::new("statement", message);
    let Some(returned) = reply.returned.take() else {
        // Only the header has these warnings, because programs count the rows.
        page.warnings.extend(reply.side_warnings.drain(..).map(warning));
        page.rows = reply.into_rows();
        return respond((page, None), false).await;
    };
    page.rows = returned.rows;
    page.warnings.extend(reply.warnings.into_iter().map(warning));
    let bytes: usize = page.rows.iter().map(|row| row.len()).sum();
    // The change is applied, so a lack of memory can delay its response but must not refuse it.
    let _charge = if bytes > MAX_BUFFERED_BYTES { memory.answer(bytes).await.ok() } else { None };
    respond((page, None), with_warnings).await
}

async fn write(
    first: Text,
    mut array: Array,
    mut pages: Pages,
    mut writer: BodyWriter,
) -> Result<(), Disconnected> {
    writer.write(first).await?;
    loop {
        writer.flush().await?;
        let page = pages.next().await.map_err(sql_problem);
        let (text, is_last) =
            page.and_then(|page| Ok((array.elements(&page, "")?, page.end))).map_err(|problem| {
                tracing::warn!(
                    error = problem.message,
                    "a REST response with the rows of a SELECT was aborted"
                );
                Disconnected
            })?;
        writer.write(text).await?;
        if is_last {
            return writer.end().await;
        }
    }
}

/// The state of the JSON array.
struct Array {
    is_empty: bool,
    with_warnings: bool,
}

impl Array {
    /// Writes a page as its part of the array, after `prefix`.
    fn elements(&mut self, page: &ResultPage, prefix: &str) -> Result<Text, Problem> {
        let mut text = Text::default();
        text.push(prefix);
        for row in &page.rows {
            self.push(&mut text, &plain(row)?);
        }
        if page.end {
            if self.with_warnings && !page.warnings.is_empty() {
                let warnings: Vec<Value> = page.warnings.iter().map(warning_json).collect();
                self.push(&mut text, &json!({ "warnings": warnings }).to_string());
            }
            text.push("]");
        }
        Ok(text)
    }

    fn push(&mut self, text: &mut Text, element: &str) {
        if !std::mem::take(&mut self.is_empty) {
            text.push(",");
        }
        text.push(element);
    }
}

/// Converts an encoded row to plain JSON.
pub(super) fn plain(row: &[u8]) -> Result<String, Problem> {
    serde_json::to_string(&PlainRow(row)).map_err(|error| unwritable(&error))
}

pub(super) fn unwritable(error: &dyn std::fmt::Display) -> Problem {
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &format!("a result cannot be written as JSON: {error}"))
}

pub(super) fn warning_json(warning: &Warning) -> Value {
    json!({"reason": warning.reason, "rows": warning.rows, "message": warning.message})
}

/// Writes warnings as a JSON array in ASCII. Those beyond the size limit have their reason as their message.
fn header(warnings: &[Warning]) -> Option<HeaderValue> {
    let ascii = |warning: &Warning| {
        let escape = |unit: u16| match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
            _ => format!("\\u{unit:04x}"),
        };
        warning_json(warning).to_string().encode_utf16().map(escape).collect::<String>()
    };
    let mut bytes = 0;
    let elements = warnings.iter().map(|warning| {
        let whole = ascii(warning);
        bytes += whole.len();
        match bytes <= MAX_WARNINGS_BYTES {
            true => whole,
            false => ascii(&Warning { message: warning.reason.clone(), ..warning.clone() }),
        }
    });
    let elements: Vec<String> = elements.collect();
    HeaderValue::try_from(format!("[{}]", elements.join(","))).ok().filter(|_| !elements.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_ascii_json_of_bounded_size() {
        let warning = |message: &str| Warning { rows: 2, ..Warning::new("late", message.into()) };
        let written = header(&[warning("ü\n\u{7f}🙂"), warning(&"ü".repeat(1000))]).unwrap();
        let expected = [warning("ü\n\u{7f}🙂"), warning("late")].each_ref().map(warning_json);
        assert_eq!(serde_json::from_str::<Value>(written.to_str().unwrap()).unwrap(), json!(expected));
        assert_eq!(header(&[]), None);
    }
}
