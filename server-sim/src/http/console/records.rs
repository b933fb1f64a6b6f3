//! Console endpoints for records: the newest records of a stream, and records by their id.

use super::error::{problem, with_store_timeout};
use super::state::Console;
use super::view::{Viewer, find_stream};
use crate::auth::Right;
use crate::http::caller::Caller;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::node_state::resources::Resources;
use crate::records::content::Content;
use crate::records::decoder::Unpacked;
use crate::shard_tail::{largest, newest as newest_batches};
use crate::store::{LogStore, ReadLimits, ShardId, StoreError, StoredBatch};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_records::{preview, shorten};
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

/// Maximum records in a list.
pub(super) const MAX_RECORDS: usize = 50;
/// Maximum shards read for a list.
const MAX_SHARDS: usize = 64;
/// Maximum shards read concurrently.
const MAX_CONCURRENT_SHARDS: usize = 8;
/// Maximum bytes read for a list, across all shards. One batch per shard is read regardless of its size.
const MAX_LIST_BYTES: usize = 8 << 20;
/// Maximum payload bytes shown in a list, and for a single record.
pub(super) const MAX_PREVIEW_BYTES: usize = 1024;
const MAX_DETAIL_BYTES: usize = 1 << 20;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RecordParams {
    /// Restricts the list to one shard.
    shard: Option<ShardId>,
    /// The `state` of the list that the page already has.
    state: String,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Newest {
    state: String,
    /// Whether the stream has more shards than were read.
    is_part: bool,
    /// Newest first.
    records: Vec<Record>,
}

/// A record formatted for display.
#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Record {
    id: String,
    time_ms: u64,
    key: String,
    attributes: BTreeMap<String, String>,
    kind: Kind,
    /// Payload size in bytes.
    size: usize,
    text: String,
    /// Whether `text` is truncated.
    is_cut: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "RecordKind"))]
#[serde(rename_all = "snake_case")]
enum Kind {
    Json,
    Text,
    /// Shown as hexadecimal digits.
    Binary,
    /// The record is unreadable, and `text` has the reason.
    Damaged,
}

/// Returns the newest records, or 204 if the page is up to date.
pub(super) async fn newest(
    State(context): State<HttpContext>,
    Extension(caller): Extension<Caller>,
    Extension(console): Extension<Arc<Console>>,
    Path(name): Path<String>,
    Query(asked): Query<RecordParams>,
) -> Result<Response, Problem> {
    let node = context.node()?.for_caller(caller.principal);
    let unread = |error: StoreError| problem(&error.into());
    let of = find_stream(&node, Right::Read, &name).await?;
    let log = &node.as_server().uncounted_log;
    let wanted = of.shards.iter().map(|shard| shard.id);
    let wanted = wanted.filter(|shard| asked.shard.is_none_or(|only| only == *shard));
    let mut ends = Vec::new();
    for shard in wanted {
        let first = log.trim_point(shard).map_err(unread)?;
        let tail = log.tail(shard).map_err(unread)?;
        if first <= tail {
            ends.push((shard, tail));
        }
    }
    let is_part = ends.len() > MAX_SHARDS;
    ends.truncate(MAX_SHARDS);
    let mut hasher = DefaultHasher::new();
    ends.hash(&mut hasher);
    let state = format!("{:x}", hasher.finish());
    if state == asked.state {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    // The semaphore is never closed.
    let _guard = console.reads.acquire().await.ok();
    let bytes = MAX_LIST_BYTES / ends.len().max(1);
    let read = stream::iter(ends).map(|(shard, _)| async move {
        let batches = newest_batches(&**log, shard, MAX_RECORDS as u64, bytes).await?;
        // Cap each timestamp at that of the next batch, in case the clock was ahead.
        let mut next_ms = u64::MAX;
        Ok::<_, StoreError>(batches.into_iter().rev().map(move |batch| {
            next_ms = next_ms.min(batch.time_ms);
            (next_ms, shard, batch)
        }))
    });
    let read = async { Ok(read.buffer_unordered(MAX_CONCURRENT_SHARDS).try_collect::<Vec<_>>().await?) };
    let read = with_store_timeout(read).await?;
    let mut batches: Vec<(u64, ShardId, StoredBatch)> = read.into_iter().flatten().collect();
    batches.sort_unstable_by_key(|(time_ms, _, batch)| std::cmp::Reverse((*time_ms, batch.lsn)));
    let charge = context.memory.content(largest(batches.iter().map(|(_, _, batch)| batch))).await?;
    let records = open(move || {
        let _charge = charge;
        let mut records = Vec::with_capacity(MAX_RECORDS);
        for (_, shard, batch) in batches {
            take_newest(shard, &batch, MAX_RECORDS - records.len(), &mut records);
            if records.len() >= MAX_RECORDS {
                break;
            }
        }
        records
    });
    Ok(Json(Newest { state, is_part, records: records.await? }).into_response())
}

/// One record with the name of its stream.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "RecordDetail"))]
pub(super) struct Detail {
    #[serde(flatten)]
    record: Record,
    stream: Option<String>,
}

pub(super) async fn show(
    State(context): State<HttpContext>,
    Extension(caller): Extension<Caller>,
    Extension(console): Extension<Arc<Console>>,
    Path(id): Path<String>,
) -> Result<Json<Detail>, Problem> {
    let node = context.node()?.for_caller(caller.principal);
    let id: RecordId = id.parse().map_err(|_| {
        Problem::new(StatusCode::BAD_REQUEST, "the id of a record has the form shard-batch-index")
    })?;
    let resources = node.shard(Right::Read, id.shard_id).map_err(|error| problem(&error))?;
    let Resources { streams, uncounted_log: log, .. } = resources;
    let _guard = console.reads.acquire().await.ok();
    let record = of_batch(&context, &**log, vec![id], MAX_DETAIL_BYTES).await?.pop();
    let gone = || Problem::not_found("this record is gone: trimmed, past its stream's retention, or deleted");
    let stream = streams.by_shard(id.shard_id).filter(|stream| !stream.archived);
    let stream = stream.map(|stream| stream.name.clone());
    Ok(Json(Detail { record: record.ok_or_else(gone)?, stream }))
}

/// Returns the records with these ids, as in a list. Records that are gone are omitted.
pub(super) async fn by_id(
    State(context): State<HttpContext>,
    viewer: Viewer,
    Path(name): Path<String>,
    Json(ids): Json<Vec<String>>,
) -> Result<Json<Vec<Record>>, Problem> {
    let of = viewer.stream(Right::Read, &name).await?;
    // The caller's right covers only the shards of this stream.
    let is_own = |id: &RecordId| of.shards.iter().any(|shard| shard.id == id.shard_id);
    let parsed =
        || ids.iter().map(|text| text.parse().ok().filter(is_own)).collect::<Option<Vec<RecordId>>>();
    let Some(ids) = (ids.len() <= MAX_RECORDS).then(parsed).flatten() else {
        let text = format!("expected at most {MAX_RECORDS} ids of records in this stream");
        return Err(Problem::new(StatusCode::BAD_REQUEST, &text));
    };
    let _guard = viewer.console.reads.acquire().await.ok();
    let context = &context;
    let log = &*viewer.node.as_server().uncounted_log;
    let batches = ids.chunk_by(|one, next| (one.shard_id, one.batch_id) == (next.shard_id, next.batch_id));
    let batches: Vec<Vec<RecordId>> = batches.map(<[RecordId]>::to_vec).collect();
    let reads = stream::iter(batches).map(|ids| of_batch(context, log, ids, MAX_PREVIEW_BYTES));
    Ok(Json(reads.buffered(MAX_CONCURRENT_SHARDS).try_concat().await?))
}

/// Reads records of one batch, with at most `limit` bytes of each payload. Records that are gone are omitted.
async fn of_batch(
    context: &HttpContext,
    log: &dyn LogStore,
    ids: Vec<RecordId>,
    limit: usize,
) -> Result<Vec<Record>, Problem> {
    let Some(&first) = ids.first() else { return Ok(Vec::new()) };
    let limits = ReadLimits { max_batches: 1, max_bytes: 1 };
    let read = async {
        match log.read(first.shard_id, first.batch_id, limits).await {
            Ok(chunk) => Ok(chunk.batches),
            Err(StoreError::ShardNotFound(_)) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    };
    let batches = with_store_timeout(read).await?;
    let Some(batch) = batches.into_iter().find(|batch| batch.lsn == first.batch_id) else {
        return Ok(Vec::new());
    };
    let charge = context.memory.content(largest([&batch])).await?;
    let records = open(move || {
        let _charge = charge;
        let unpacked = match Unpacked::open(&batch) {
            Ok(unpacked) => unpacked,
            Err(why) => return vec![damaged(first, &batch, why)],
        };
        let record = |id: RecordId| {
            Some(describe(id, batch.time_ms, unpacked.records().get(id.batch_index as usize)?, limit))
        };
        ids.into_iter().filter_map(record).collect()
    });
    records.await
}

/// Unpacks batches on the blocking thread pool, because one may have megabytes.
pub(super) async fn open<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()))
}

/// Adds the last `limit` records of a batch, newest first.
fn take_newest(shard: ShardId, batch: &StoredBatch, limit: usize, into: &mut Vec<Record>) {
    let id = |index| RecordId { shard_id: shard, batch_id: batch.lsn, batch_index: index };
    match Unpacked::open(batch) {
        Ok(unpacked) => {
            let numbered: Vec<_> = (0..).zip(unpacked.records()).collect();
            let newest = numbered.into_iter().rev().take(limit);
            into.extend(
                newest.map(|(index, record)| describe(id(index), batch.time_ms, record, MAX_PREVIEW_BYTES)),
            );
        }
        Err(why) => into.push(damaged(id(0), batch, why)),
    }
}

pub(super) fn damaged(id: RecordId, batch: &StoredBatch, why: String) -> Record {
    Record {
        id: id.to_string(),
        time_ms: batch.time_ms,
        key: String::new(),
        attributes: BTreeMap::new(),
        kind: Kind::Damaged,
        size: batch.bytes.len(),
        text: format!("the batch cannot be read: {why}"),
        is_cut: false,
    }
}

/// Formats an encoded record, with at most `limit` bytes of its payload.
pub(super) fn describe(id: RecordId, time_ms: u64, encoded: &[u8], limit: usize) -> Record {
    let HStreamRecord { header, payload } = HStreamRecord::decode(encoded).unwrap_or_default();
    let header = header.unwrap_or_default();
    let mut scratch = Vec::new();
    let content = Content::read(encoded, &mut scratch);
    let kind = match content {
        Content::Object(_) => Kind::Json,
        Content::Text(_) => Kind::Text,
        Content::Binary(_) => Kind::Binary,
    };
    let (text, is_cut) = preview(content, limit);
    let attributes = header.attributes.into_iter().map(|(name, value)| (name, shorten(&value, limit).0));
    Record {
        id: id.to_string(),
        time_ms,
        key: shorten(&header.key, MAX_PREVIEW_BYTES).0,
        attributes: attributes.collect(),
        kind,
        size: payload.len(),
        text,
        is_cut,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use hstreamdb_proto::api::BatchedRecord;
    use hstreamdb_proto::api::{BatchHStreamRecords, HStreamRecordHeader};

    #[test]
    fn sql_values_are_shown_without_their_labels() {
        let json = r#"{"n":{"$numberLong":"7"},"day":{"$date":"2026-01-05"},"x":1.50}"#;
        assert_eq!(
            preview(Content::Object(json), 40),
            (r#"{"n":7,"day":"2026-01-05","x":1.50}"#.to_owned(), false)
        );
        assert_eq!(preview(Content::Object(json), 6), (r#"{"n":7"#.to_owned(), true));
    }

    fn stored(payloads: &[&[u8]], declared_count: u32) -> StoredBatch {
        let record = |payload: &&[u8]| HStreamRecord {
            header: Some(HStreamRecordHeader { flag: 1, key: "k".into(), ..Default::default() }),
            payload: Bytes::copy_from_slice(payload),
        };
        let records = BatchHStreamRecords { records: payloads.iter().map(record).collect() };
        let batch = BatchedRecord {
            batch_size: declared_count,
            payload: records.encode_to_vec().into(),
            ..Default::default()
        };
        StoredBatch { lsn: 5, time_ms: 9, records: declared_count, bytes: batch.encode_to_vec().into() }
    }

    fn texts(batch: &StoredBatch, limit: usize) -> Vec<(String, Kind, String)> {
        let mut records = Vec::new();
        take_newest(7, batch, limit, &mut records);
        records.into_iter().map(|record| (record.id, record.kind, record.text)).collect()
    }

    #[test]
    fn newest_records_of_a_batch_come_first_with_their_payload_kind() {
        let batch = stored(&[b"a", b"{\"b\": 12345678901234567890}", b"<b>", &[0xff, 0]], 4);
        let expected = [
            ("7-5-3", Kind::Binary, "ff 00"),
            ("7-5-2", Kind::Text, "<b>"),
            ("7-5-1", Kind::Json, "{\"b\": 12345678901234567890}"),
        ];
        assert_eq!(texts(&batch, 3), expected.map(|(id, kind, text)| (id.into(), kind, text.into())));
    }

    #[test]
    fn long_payloads_are_truncated_at_character_boundaries() {
        let payload = "é".repeat(MAX_PREVIEW_BYTES);
        let mut records = Vec::new();
        take_newest(7, &stored(&[payload.as_bytes()], 1), 1, &mut records);
        let Record { size, text, is_cut, key, .. } = &records[0];
        assert_eq!(
            (*size, text.len(), *is_cut, key.as_str()),
            (2 * MAX_PREVIEW_BYTES, MAX_PREVIEW_BYTES, true, "k")
        );
        assert_eq!(shorten("é", 1), (String::new(), true));
        assert_eq!(preview(Content::Binary(&[1, 2, 3]), 2), ("01 02".to_owned(), true));
    }

    #[test]
    fn damaged_batch_is_shown_as_one_damaged_entry() {
        let found = texts(&stored(&[b"a"], 2), 9);
        assert_eq!((found.len(), found[0].1), (1, Kind::Damaged));
        assert!(found[0].2.contains("cannot be read"), "{}", found[0].2);
    }
}
