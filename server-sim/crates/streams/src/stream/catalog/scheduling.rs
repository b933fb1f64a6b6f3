//! Due times: checks them against the retention, marks the streams that have them, and reads them from batches.

use super::super::{Stream, StreamId};
use super::{Streams, not_found};
use crate::error::{Class, Result, ServerError};
use hstream_store::append_time::is_ahead;
use hstream_store::{Lsn, ReadLimits, ShardId, StoredBatch};
use hstreamdb_proto::annotations::{BatchAnnotations, Digest, MAX_WINDOW_SECS, NO_KEY};
use hstreamdb_proto::management::{BatchDueTimes, GetDueTimesResponse};
use prost::Message as _;

/// The longest delay in any stream: ten years. A later time is probably not in milliseconds.
pub(crate) const MAX_SCHEDULE_MS: u64 = 3653 * 86_400_000;
/// The mark of a stream exceeds its last due time by at least this, so that it is rarely written.
const MARK_MARGIN_MS: u64 = 600_000;
/// The batches that one request for due times examines.
const LOOKUP_LIMITS: ReadLimits = ReadLimits { max_batches: 1024, max_bytes: 512 << 10 };

/// Converts an entry of `BatchAnnotations.due_ms` to Unix milliseconds.
fn due_ms(time: i64, appended_ms: u64) -> u64 {
    u64::try_from(time).unwrap_or_else(|_| appended_ms.saturating_add(time.unsigned_abs()))
}

/// Returns the due time of each record of a batch, with 0 for those that were due when they were appended. The result
/// is empty if all of them were. The batch is not unpacked.
pub(crate) fn due_times(batch: &StoredBatch, now_ms: u64) -> Vec<u64> {
    let times = BatchAnnotations::decode(batch.bytes.clone()).unwrap_or_default().due_ms;
    let appended_ms = if is_ahead(batch.time_ms, now_ms) { now_ms } else { batch.time_ms };
    let due_ms = |time: &i64| Some(due_ms(*time, appended_ms)).filter(|ms| *ms > appended_ms);
    match times.iter().any(|time| due_ms(time).is_some()) {
        true => times.iter().map(|time| due_ms(time).unwrap_or(0)).collect(),
        false => Vec::new(),
    }
}

/// The reason why a batch with due times was not appended.
#[derive(Debug)]
pub struct ScheduleRefusal {
    /// The error for the client.
    pub error: ServerError,
    /// The indexes of the records whose time is too late. Empty after a store error.
    pub records: Vec<u32>,
}

impl From<ScheduleRefusal> for ServerError {
    fn from(refusal: ScheduleRefusal) -> Self {
        refusal.error
    }
}

impl Streams {
    /// Checks the entries of `BatchAnnotations.due_ms`, and returns the longest delay in milliseconds.
    ///
    /// # Errors
    /// [`Class::InvalidRequest`] if a record would expire by the time it is due.
    pub fn check_schedule(&self, stream: &Stream, times: &[i64]) -> Result<u64, ScheduleRefusal> {
        let now_ms = (self.clock)();
        let Stream { name, backlog_secs, .. } = stream;
        let retention_ms =
            Some(u64::from(*backlog_secs) * 1000).filter(|ms| (1..MAX_SCHEDULE_MS).contains(ms));
        let delays = times.iter().map(|time| due_ms(*time, now_ms).saturating_sub(now_ms));
        let longest = delays.clone().max().unwrap_or(0);
        let limit = retention_ms.unwrap_or(MAX_SCHEDULE_MS);
        if longest < limit {
            return Ok(longest);
        }
        let reason = match retention_ms {
            Some(_) => format!(
                "the retention of stream {name} is {backlog_secs} s; choose an earlier time, or raise the retention"
            ),
            None => "the limit is ten years; times and delays are in milliseconds".to_owned(),
        };
        let text = format!("a record is due in {} s, but {reason}", longest / 1000);
        let records =
            (0..).zip(delays).filter(|(_, delay)| *delay >= limit).map(|(index, _)| index).collect();
        Err(ScheduleRefusal { error: ServerError::new(Class::InvalidRequest, text), records })
    }

    /// Returns a warning if the stream would forget the idempotency key of one of these records before it is due.
    pub fn key_expiry_warning(&self, stream: &Stream, digests: &[Digest], times: &[i64]) -> Option<String> {
        let now_ms = (self.clock)();
        let keyed = digests.iter().zip(times).filter(|(digest, _)| **digest != NO_KEY);
        let delay_secs =
            keyed.map(|(_, time)| due_ms(*time, now_ms)).max()?.saturating_sub(now_ms).div_ceil(1000);
        let window_secs = self.idempotency_window_secs(stream);
        let remedy = match delay_secs <= MAX_WINDOW_SECS.into() {
            true => "alter the stream to an idempotency window that exceeds the delay",
            false => "the idempotency window is at most 7 days, so let the handler skip repeats",
        };
        (delay_secs > window_secs.into()).then(|| {
            format!(
                "a record is due in {delay_secs} s, but stream {} remembers its idempotency key for only \
                 {window_secs} s, after which a repeated append stores it again; {remedy}",
                stream.name
            )
        })
    }

    /// Prepares a stream for the append of a batch with these entries of `BatchAnnotations.due_ms`.
    ///
    /// # Errors
    /// Those of [`Streams::check_schedule`], or any store error.
    pub async fn accept_schedule(&self, stream: &Stream, times: &[i64]) -> Result<(), ScheduleRefusal> {
        let failed = |error| ScheduleRefusal { error, records: Vec::new() };
        let delay_ms = match self.check_schedule(stream, times) {
            Ok(delay_ms) => delay_ms,
            Err(refusal) => {
                // The mirror may have missed that another node extended the retention.
                let Ok(Some(named)) = self.entry(&stream.name).await else { return Err(refusal) };
                self.check_schedule(&named.stream, times)?
            }
        };
        self.mark_scheduled(stream, delay_ms).await.map_err(failed)
    }

    async fn mark_scheduled(&self, stream: &Stream, delay_ms: u64) -> Result<()> {
        let due_ms = (self.clock)() + delay_ms;
        let is_marked = || self.scheduled_until_ms(stream.id) >= Some(due_ms);
        if delay_ms == 0 || is_marked() {
            return Ok(());
        }
        let _guard = self.marking.lock().await;
        if is_marked() {
            return Ok(());
        }
        let until_ms = Some(due_ms + MARK_MARGIN_MS.max(delay_ms / 4));
        let updated = self.update(&stream.name, |entry| {
            let mark = &mut entry.altered.get_or_insert_default().scheduled_until_ms;
            *mark = until_ms.max(*mark);
            if entry.stream.id == stream.id { Ok(()) } else { Err(not_found(&stream.name)) }
        });
        updated.await.map(drop)
    }

    /// Returns the times of the records that are not due yet, for some batches from `from` on.
    ///
    /// If the stream has no such records, the result covers the whole shard, and nothing is read.
    ///
    /// # Errors
    /// Any store error.
    pub async fn waiting_records(&self, shard: ShardId, from: Lsn) -> Result<GetDueTimesResponse> {
        self.log.catch_up(&[shard]).await?;
        let next_batch_id = self.log.tail(shard)?.saturating_add(1);
        // The mark is written before the batch, so it must be read after the tail.
        self.catch_up().await?;
        let now_ms = (self.clock)();
        // A deleted stream has lost its mark.
        let stream = self.by_shard(shard).filter(|stream| !stream.archived);
        if stream.is_some_and(|stream| self.scheduled_until_ms(stream.id) < Some(now_ms)) {
            return Ok(GetDueTimesResponse { first_batch_id: from, next_batch_id, batches: Vec::new() });
        }
        let chunk = self.log.read(shard, from, LOOKUP_LIMITS).await?;
        let waiting = |batch: &StoredBatch| {
            let future = |ms: u64| if ms >= now_ms { ms.cast_signed() } else { 0 };
            let due_ms: Vec<i64> = due_times(batch, now_ms).into_iter().map(future).collect();
            due_ms.iter().any(|ms| *ms > 0).then_some(BatchDueTimes { batch_id: batch.lsn, due_ms })
        };
        Ok(GetDueTimesResponse {
            first_batch_id: chunk.batches.first().map_or(chunk.next, |batch| batch.lsn),
            next_batch_id: chunk.next,
            batches: chunk.batches.iter().filter_map(waiting).collect(),
        })
    }

    /// Returns a time by which all scheduled records of a stream are due, if it ever had one and is not deleted.
    pub(crate) fn scheduled_until_ms(&self, id: StreamId) -> Option<u64> {
        let stream = self.by_id(id)?;
        self.read().entry(&stream.name).filter(|named| named.stream.id == id)?.altered?.scheduled_until_ms
    }
}
