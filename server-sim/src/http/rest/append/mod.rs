//! REST endpoints for appending one record, an array or a stream of lines.

mod annotations;
mod batches;
mod lines;
mod misfits;
mod outcome;

use super::calls::Calls;
use super::input::{
    JsonBody, PathParams, QueryParams, bad_request, bytes, check_encoding, content_type, parse, text,
};
use super::record::NewRecord;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::limits::Charge;
use annotations::{AppendHeaders, AppendParams, Defaults};
use axum::Json;
use axum::extract::{FromRequest as _, Request, State};
use batches::Batches;
use hstreamdb_proto::api::RecordId;
use http_body::Body as _;
use outcome::{AppendFailure, AppendProblem, Stored};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// A body is in memory as text, as records and as batches, and its buffer has spare capacity.
const BODY_COPIES: usize = 4;
/// A body up to this size does not queue behind large ones.
const MAX_UNCHARGED_BYTES: usize = 16 << 10;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(append_record)).routes(routes!(append))
}

/// The id of an appended record, in the format of the upstream gateway.
#[derive(Debug, Serialize, ToSchema)]
struct Appended {
    rid: Rid,
    /// The same id as a string, because JavaScript numbers lack the precision.
    id: String,
    /// Present and true if the idempotency key was already stored. The id is then that of the original.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_duplicate: bool,
    /// Present if the stream forgets an idempotency key before its record is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct Rid {
    #[schema(value_type = u64)]
    batch_id: u64,
    batch_index: u32,
    #[schema(value_type = u64)]
    shard_id: u64,
}

/// Appends one record. Compatible with the upstream gateway.
#[utoipa::path(post, path = "/v1/streams/{stream}", tag = "Records", params(("stream" = String, Path), AppendHeaders),
    request_body = NewRecord, responses((status = OK, body = Appended)))]
async fn append_record(
    State(context): State<HttpContext>,
    calls: Calls,
    PathParams(stream): PathParams<String>,
    request: Request,
) -> Result<Json<Appended>, Problem> {
    let defaults = Defaults::of(AppendParams::default(), request.headers())?;
    let _charge = charge_body(&context, request.body().size_hint().upper()).await?;
    let JsonBody(record) = JsonBody::<NewRecord>::from_request(request, &context).await?;
    let mut batches = Batches::open(&calls, &stream, None).await?;
    batches
        .push(1, defaults.prepare(1, record).map_err(|reason| bad_request(&reason))?)
        .await
        .map_err(|refused| refused.problem)?;
    let (stored, ids) = batches.finish().await.map_err(|refused| refused.problem)?;
    let id = ids.first().copied().unwrap_or_default();
    let RecordId { shard_id, batch_id, batch_index } = id;
    Ok(Json(Appended {
        rid: Rid { batch_id, batch_index, shard_id },
        id: id.to_string(),
        is_duplicate: stored.duplicates.is_some(),
        warning: stored.warning,
    }))
}

/// A JSON body: one record or an array of records.
#[derive(Debug, ToSchema)]
#[serde(untagged)]
#[allow(dead_code, reason = "it is there for the document")]
enum OneOrMore {
    One(Box<NewRecord>),
    More(Vec<NewRecord>),
}

/// Appends records: one, an array, one per line (`application/x-ndjson`, any number), or one record of raw
/// bytes (`application/octet-stream`).
///
/// Records with the same key are stored in order. Lines are stored as they arrive, and the response follows
/// the last line.
#[utoipa::path(post, path = "/v1/streams/{stream}/records", tag = "Records", params(("stream" = String, Path), AppendParams, AppendHeaders),
    request_body(content(
        (inline(OneOrMore) = "application/json"),
        (NewRecord = "application/x-ndjson"),
        (Vec<u8> = "application/octet-stream"),
    )),
    responses((status = OK, body = Stored), (status = "default", body = AppendProblem)))]
async fn append(
    State(context): State<HttpContext>,
    calls: Calls,
    PathParams(stream): PathParams<String>,
    QueryParams(params): QueryParams<AppendParams>,
    request: Request,
) -> Result<Json<Stored>, AppendFailure> {
    check_encoding(request.headers())?;
    let defaults = Defaults::of(params, request.headers())?;
    let mut stored =
        append_body(&context, &calls, &stream, &defaults, request).await.map_err(|mut failure| {
            if defaults.counts_positions() && (failure.stored > 0 || failure.line > Some(1)) {
                failure.problem.message +=
                    "; with this Idempotency-Key, repeat the whole body and not only its rest";
            }
            failure
        })?;
    if defaults.counts_positions() {
        stored.warn_of_partial_repeat();
    }
    Ok(Json(stored))
}

async fn append_body(
    context: &HttpContext,
    calls: &Calls,
    stream: &str,
    defaults: &Defaults,
    request: Request,
) -> Result<Stored, AppendFailure> {
    let kind = content_type(request.headers());
    let (_charge, bytes) = match kind.as_str() {
        "application/x-ndjson" | "application/ndjson" | "application/jsonl" | "application/x-jsonlines" => {
            return lines::append(
                Batches::open(calls, stream, defaults.on_misfit).await?,
                request.into_body(),
                defaults,
                context,
            )
            .await;
        }
        _ => {
            (charge_body(context, request.body().size_hint().upper()).await?, bytes(request, context).await?)
        }
    };
    let records = match kind.as_str() {
        "application/octet-stream" => vec![defaults.prepare_raw(bytes.to_vec())],
        _ => {
            let text = text(&bytes)?;
            let records: Vec<NewRecord> = match text.trim_ascii_start().starts_with('[') {
                true => parse(text.as_bytes())?,
                false => vec![parse(text.as_bytes())?],
            };
            let wire = |(line, record): (u64, NewRecord)| {
                let wrong = |reason: String| AppendFailure {
                    problem: bad_request(&reason),
                    stored: 0,
                    line: Some(line),
                };
                defaults.prepare(line, record).map_err(wrong)
            };
            (1..).zip(records).map(wire).collect::<Result<Vec<_>, AppendFailure>>()?
        }
    };
    let mut batches = Batches::open(calls, stream, defaults.on_misfit).await?;
    for (line, record) in (1..).zip(records) {
        batches.push(line, record).await?;
    }
    let (mut stored, ids) = batches.finish().await?;
    stored.ids = ids.iter().map(ToString::to_string).collect();
    Ok(stored)
}

/// Reserves the memory for a body that is read whole. `length` is its size, if the client has stated it.
async fn charge_body(context: &HttpContext, length: Option<u64>) -> Result<Option<Charge>, Problem> {
    let length = length.and_then(|length| usize::try_from(length).ok()).unwrap_or(usize::MAX);
    match length.min(context.max_body) {
        ..=MAX_UNCHARGED_BYTES => Ok(None),
        bytes => context.memory.append(BODY_COPIES * bytes).await.map(Some),
    }
}
