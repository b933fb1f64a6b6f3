//! The REST endpoint for reading without a subscription, as JSON pages or as a stream of lines.

mod gap;
mod lines;
mod messages;
mod params;
mod sequence;
mod source;

use super::calls::Calls;
use super::input::{PathParams, QueryParams, bad_request};
use super::record::StoredRecord;
use super::streaming_body;
use super::text::Text;
use crate::http::context::HttpContext;
use crate::http::memory::RESPONSE_BYTES;
use crate::http::problem::Problem;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use gap::Gap;
use lines::Line;
use params::Options;
use sequence::Sequence;
use serde::Serialize;
use source::ReadItem;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) const NDJSON: &str = "application/x-ndjson";

/// Default and maximum number of records in a page.
const DEFAULT_PAGE_RECORDS: u64 = 100;
const MAX_PAGE_RECORDS: u64 = 10_000;
/// A page ends with the record that exceeds this size.
const MAX_PAGE_BYTES: usize = 4 << 20;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(read_records))
}

/// The start of the JSON of a [`Page`].
const PAGE_PREFIX: &str = r#"{"records":["#;

/// One page of records of a stream.
#[derive(Debug, Serialize, ToSchema)]
struct Page {
    records: Vec<StoredRecord>,
    /// Ranges of records that are missing from the page.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    gaps: Vec<Gap>,
    /// The `from` value for the next page.
    next: String,
    /// Whether the page has ended at its limit. The next one can still be empty.
    has_more: bool,
}

/// Reads records, oldest first: as a page, or one per line with `Accept: application/x-ndjson`.
///
/// Records keep their order within a shard. `key`, `shard` or a record id selects one shard; otherwise the
/// records of all shards are interleaved.
#[utoipa::path(get, path = "/v1/streams/{stream}/records", tag = "Records", params(("stream" = String, Path), Options),
    responses((status = OK, content((Page = "application/json"), (Line = "application/x-ndjson")))))]
async fn read_records(
    calls: Calls,
    PathParams(stream): PathParams<String>,
    QueryParams(wanted): QueryParams<Options>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let accept = headers.get(ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    let by_lines = wanted.follow || accept.contains("ndjson") || accept.contains("jsonl");
    let limit = match wanted.limit.map(u64::try_from) {
        Some(Err(_) | Ok(0)) => return Err(bad_request("limit must be 1 or more")),
        Some(Ok(limit)) => Some(limit),
        None => None,
    };
    if by_lines {
        let source = Sequence::open(calls, stream, wanted, limit, true).await?;
        let body = streaming_body::written(|outlet| lines::write(source, limit, outlet));
        return Ok(([(CONTENT_TYPE, NDJSON)], body).into_response());
    }
    let limit = limit.unwrap_or(DEFAULT_PAGE_RECORDS).min(MAX_PAGE_RECORDS);
    // An open read buffers records, so it begins only when the page has its memory.
    let charge = calls.context.memory.answer(RESPONSE_BYTES).await?;
    let mut source = Sequence::open(calls, stream, wanted, Some(limit), false).await?;
    let mut page = Text::default();
    let mut gaps = Vec::new();
    let mut records = 0;
    page.push(PAGE_PREFIX);
    while records < limit && page.len() < MAX_PAGE_BYTES {
        match source.next().await? {
            Some(ReadItem::Record(mut record)) => {
                if records > 0 {
                    page.push(",");
                }
                // Release this batch's memory before the next batch is unpacked.
                if page.len() + record.len() < MAX_PAGE_BYTES {
                    record.detach();
                }
                page.append(record);
                records += 1;
            }
            Some(ReadItem::Gap(gap)) => gaps.push(gap),
            None => break,
        }
    }
    let has_more = records == limit || page.len() >= MAX_PAGE_BYTES;
    let rest = Page { records: Vec::new(), gaps, next: source.into_position(), has_more };
    let rest = serde_json::to_string(&rest)
        .map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()))?;
    page.push(rest.strip_prefix(PAGE_PREFIX).unwrap_or_default());
    Ok(streaming_body::json(page, charge))
}
