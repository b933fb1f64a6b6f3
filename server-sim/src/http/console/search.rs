//! Console endpoint that finds records by time and key, oldest first.
//!
//! Each request reads a bounded amount and returns the positions at which the next request continues. SQL cannot do
//! this search, because it skips records that are not JSON objects.

use super::error::with_store_timeout;
use super::records::{MAX_PREVIEW_BYTES, MAX_RECORDS, Record, damaged, describe, open};
use super::view::Viewer;
use crate::auth::Right;
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use crate::records::decoder::Unpacked;
use crate::shard_tail::largest;
use crate::store::{GapKind, LogStore, ReadLimits, StoreError, StoredBatch};
use crate::stream::Stream;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use hstreamdb_proto::partition::key_hash;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::collections::{HashSet, VecDeque};

/// Maximum shards that are merged by time. Further shards follow when these have ended.
const MAX_SHARDS: usize = 64;
/// Maximum shards read concurrently.
const MAX_CONCURRENT_SHARDS: usize = 8;
/// Maximum bytes read per request. One batch per shard is read regardless of its size.
const MAX_READ_BYTES: usize = 4 << 20;
/// Maximum batches read per request when searching for a key.
const MAX_SCANNED_BATCHES: usize = 4096;
/// A request ends after unpacking this many bytes.
const MAX_UNPACKED_BYTES: usize = 32 << 20;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Search {
    /// The inclusive range of append times.
    from_ms: Option<u64>,
    until_ms: Option<u64>,
    key: Option<String>,
    /// The `next` of the previous response.
    next: Option<Vec<String>>,
}

#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Found {
    records: Vec<Record>,
    /// Number of records that this request examined.
    scanned: u64,
    /// Whether the search passed records that the store has lost.
    has_loss: bool,
    /// The position in each shard that has not ended. Empty at the end of the search.
    next: Vec<String>,
}

/// The batches that were read from one shard.
struct ShardRun {
    /// The next record to examine.
    at: RecordId,
    batches: VecDeque<StoredBatch>,
    /// Whether the search of this shard ends with `batches`.
    is_last: bool,
    has_loss: bool,
}

pub(super) async fn find(
    State(context): State<HttpContext>,
    viewer: Viewer,
    Path(name): Path<String>,
    Json(search): Json<Search>,
) -> Result<Json<Found>, Problem> {
    let of = viewer.stream(Right::Read, &name).await?;
    let mut positions = positions(&of, &search)?;
    let later = positions.split_off(positions.len().min(MAX_SHARDS));
    // The semaphore is never closed.
    let _guard = viewer.console.reads.acquire().await.ok();
    let log = &*viewer.node.as_server().uncounted_log;
    let max_batches = if search.key.is_some() { MAX_SCANNED_BATCHES } else { MAX_RECORDS };
    let limits = ReadLimits { max_batches, max_bytes: MAX_READ_BYTES / positions.len().max(1) };
    let times = (search.from_ms, search.until_ms);
    let runs = async {
        log.catch_up(&positions.iter().map(|at| at.shard_id).collect::<Vec<_>>()).await?;
        let each = stream::iter(positions).map(|at| read(log, at, times, limits));
        Ok(each.buffered(MAX_CONCURRENT_SHARDS).try_collect::<Vec<_>>().await?)
    };
    let runs = with_store_timeout(runs).await?;
    let charge = context.memory.content(largest(runs.iter().flat_map(|run| &run.batches))).await?;
    let found = open(move || {
        let _charge = charge;
        merge(runs, search.key.as_deref())
    });
    let mut found = found.await?;
    found.next.extend(later.iter().map(RecordId::to_string));
    Ok(Json(found))
}

/// Returns where the search continues. Batch 0 stands for the start of the time range.
fn positions(stream: &Stream, search: &Search) -> Result<Vec<RecordId>, Problem> {
    let Some(next) = &search.next else {
        let hash = search.key.as_deref().map(key_hash);
        let shards = stream.shards.iter();
        let shards = shards.filter(|shard| hash.is_none_or(|hash| (shard.start..=shard.end).contains(&hash)));
        return Ok(shards
            .map(|shard| RecordId { shard_id: shard.id, batch_id: 0, batch_index: 0 })
            .collect());
    };
    // The caller's right covers only the shards of this stream.
    let mut shards: HashSet<_> = stream.shards.iter().map(|shard| shard.id).collect();
    let parsed =
        next.iter().map(|text| text.parse().ok().filter(|at: &RecordId| shards.remove(&at.shard_id)));
    parsed.collect::<Option<_>>().ok_or_else(|| {
        let text = "this search belongs to another stream, or its stream was recreated; search again";
        Problem::new(StatusCode::BAD_REQUEST, text)
    })
}

async fn read(
    log: &dyn LogStore,
    mut at: RecordId,
    (from_ms, until_ms): (Option<u64>, Option<u64>),
    limits: ReadLimits,
) -> Result<ShardRun, StoreError> {
    let shard = at.shard_id;
    if at.batch_id == 0 {
        at.batch_id = match from_ms {
            Some(ms) => log.find_time(shard, ms).await?,
            None => log.trim_point(shard)?,
        };
    }
    let tail = log.tail(shard)?;
    let chunk = log.read(shard, at.batch_id, limits).await?;
    let has_loss = chunk.gap.is_some_and(|gap| gap.kind == GapKind::DataLoss);
    let mut batches = chunk.batches;
    let mut is_last = chunk.next > tail || chunk.next <= at.batch_id;
    if let Some(end) = batches.iter().position(|batch| until_ms.is_some_and(|until| batch.time_ms > until)) {
        batches.truncate(end);
        is_last = true;
    }
    let first = batches.first().map_or(chunk.next, |batch| batch.lsn);
    if first != at.batch_id {
        (at.batch_id, at.batch_index) = (first, 0);
    }
    Ok(ShardRun { at, batches: batches.into(), is_last, has_loss })
}

/// Examines batches in order of time, until the page is full or a shard has to be read further.
fn merge(mut runs: Vec<ShardRun>, key: Option<&str>) -> Found {
    let mut found = Found { has_loss: runs.iter().any(|run| run.has_loss), ..Found::default() };
    let mut unpacked_bytes = 0;
    while found.records.len() < MAX_RECORDS && unpacked_bytes < MAX_UNPACKED_BYTES {
        let open = runs.iter_mut().filter(|run| !run.is_over());
        // A shard without batches sorts first, because its next batch may be the oldest.
        let Some(run) = open.min_by_key(|run| run.batches.front().map(|batch| batch.time_ms)) else { break };
        let Some(bytes) = run.examine(key, &mut found) else { break };
        unpacked_bytes += bytes;
    }
    found.next = runs.iter().filter(|run| !run.is_over()).map(|run| run.at.to_string()).collect();
    found
}

impl ShardRun {
    fn is_over(&self) -> bool {
        self.is_last && self.batches.is_empty()
    }

    /// Examines the first batch until the page is full. Returns its unpacked size, or `None` if there is no batch.
    fn examine(&mut self, key: Option<&str>, found: &mut Found) -> Option<usize> {
        let batch = self.batches.front()?;
        let unpacked = Unpacked::open(batch);
        if let Err(why) = &unpacked {
            found.records.push(damaged(self.at, batch, why.clone()));
        }
        let (records, bytes) = unpacked.as_ref().map_or((&[][..], 0), |all| (all.records(), all.bytes()));
        for record in records.iter().skip(self.at.batch_index as usize) {
            if found.records.len() >= MAX_RECORDS {
                return Some(bytes);
            }
            let header =
                || HStreamRecord::decode(record.clone()).unwrap_or_default().header.unwrap_or_default();
            if key.is_none_or(|key| header().key == key) {
                found.records.push(describe(self.at, batch.time_ms, record, MAX_PREVIEW_BYTES));
            }
            found.scanned += 1;
            self.at.batch_index += 1;
        }
        let after = batch.lsn.saturating_add(1);
        self.batches.pop_front();
        (self.at.batch_id, self.at.batch_index) = (self.batches.front().map_or(after, |next| next.lsn), 0);
        Some(bytes)
    }
}
