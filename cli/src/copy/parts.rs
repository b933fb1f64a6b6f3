//! Rebuilds the records of a copy for appending. The destination assigns new ids and append times.

use anyhow::Result;
use chrono::Utc;
use hstreamdb::bindings::DueTimes;
use hstreamdb::{Client, Reader, Record, RecordBatch, RecordId};

/// Allows for a destination whose clock is behind.
const CLOCK_MARGIN_MS: i64 = 5000;

/// The records of one append.
pub(super) struct Part {
    pub records: RecordBatch,
    pub last: RecordId,
    /// Whether it is one record whose due time the destination may refuse. Later records must wait for its outcome, or
    /// they would overtake it.
    pub may_be_refused: bool,
}

/// The due times of the source, and what is known about the destination.
pub(super) struct Schedule {
    times: DueTimes,
    safe_delay_ms: i64,
    /// The first due time shows whether the destination has scheduled delivery.
    is_first: bool,
}

impl Schedule {
    pub async fn new(times: DueTimes, target: &Client, stream: &str) -> Schedule {
        let retention_secs = target.get_stream(stream).await.map_or(0, |stream| stream.backlog_duration_secs);
        let safe_delay_ms = match retention_secs {
            0 => i64::MAX,
            seconds => i64::from(seconds) * 1000 - CLOCK_MARGIN_MS,
        };
        Schedule { times, safe_delay_ms, is_first: true }
    }

    /// Returns the due time of a waiting record, and whether the destination may refuse it.
    async fn of(&mut self, id: RecordId) -> Result<Option<(i64, bool)>> {
        let Some(due_ms) = self.times.of(id).await? else { return Ok(None) };
        let is_late = due_ms - Utc::now().timestamp_millis() >= self.safe_delay_ms;
        Ok(Some((due_ms, std::mem::take(&mut self.is_first) || is_late)))
    }
}

/// Reads a batch. Returns its parts and its size in bytes.
pub(super) async fn next_parts(
    reader: &Reader,
    mut schedule: Option<&mut Schedule>,
) -> Result<Option<(Vec<Part>, u64)>> {
    let Some(batch) = reader.next_batch().await? else { return Ok(None) };
    let mut parts = Vec::<Part>::new();
    let mut capacity = (batch.len(), batch.encoded_bytes());
    for record in batch.records()? {
        let due = match &mut schedule {
            Some(schedule) => schedule.of(record.id).await?,
            None => None,
        };
        let may_be_refused = matches!(due, Some((_, true)));
        if may_be_refused || parts.last().is_none_or(|part| part.may_be_refused) {
            let (records, bytes) = std::mem::take(&mut capacity);
            parts.push(Part {
                records: RecordBatch::with_capacity(records, bytes),
                last: record.id,
                may_be_refused,
            });
        }
        if let Some(Part { records, last, .. }) = parts.last_mut() {
            *last = record.id;
            records.push_record(&Record::from(record));
            if let Some((ms, _)) = due {
                records.set_deliver_at_ms(records.len() - 1, ms);
            }
        }
    }
    Ok(Some((parts, batch.encoded_bytes() as u64)))
}
