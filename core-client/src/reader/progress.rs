//! Tracks the read progress of a shard, filters duplicates and detects gaps.

use super::GapKind;
use super::gap::{Gaps, ReadGap, between};
use super::position::Start;
use crate::error::{Error, ErrorKind, Result};
use crate::record::RecordId;
use hstreamdb_proto::api;

/// The read progress of one shard. A resumed call starts at the last batch read, so its first records may be
/// duplicates.
#[derive(Debug)]
pub(super) struct Progress {
    shard: u64,
    start: Start,
    /// The last record to read, if the application specified one.
    until: Option<RecordId>,
    /// Highest batch id of a reported gap. A resumed call encounters that gap again.
    last_reported_gap: u64,
    /// Whether the current call has not received a batch yet.
    at_head: bool,
    /// The id of the newest batch received, and its append time as seconds and nanoseconds.
    newest: Option<(u64, (i64, i32))>,
}

impl Progress {
    pub fn new(shard: u64, start: Start) -> Self {
        Progress { shard, start, until: None, last_reported_gap: 0, at_head: true, newest: None }
    }

    /// Sets the last record to read. Servers send its whole batch.
    pub fn until(self, last: Option<RecordId>) -> Self {
        Progress { until: last, ..self }
    }

    /// Where the next call begins.
    pub fn start(&self) -> Start {
        self.start
    }

    /// Whether the next call starts inside a batch, so that its first batch may contain no new record.
    pub fn begins_inside(&self) -> bool {
        match self.start {
            Start::After(_) => true,
            Start::At(first) => first.batch_index > 0,
            Start::Earliest | Start::Time(_) | Start::Next(_) => false,
        }
    }

    /// Records the start of a call.
    pub fn begin_call(&mut self) {
        self.at_head = true;
    }

    /// Whether a record is new and within the bounds.
    pub fn is_wanted(&self, id: &api::RecordId) -> bool {
        let sort_key = |id: RecordId| (id.batch_id, id.batch_index);
        let id = sort_key((*id).into());
        let is_new = match self.start {
            Start::After(last) => id > sort_key(last),
            Start::At(first) => id >= sort_key(first),
            Start::Earliest | Start::Time(_) | Start::Next(_) => true,
        };
        is_new && self.until.is_none_or(|last| id <= sort_key(last))
    }

    /// Whether a record after `id` has been read.
    pub fn is_behind(&self, id: &api::RecordId) -> bool {
        matches!(self.start, Start::After(last) if (id.batch_id, id.batch_index) < (last.batch_id, last.batch_index))
    }

    /// Checks that a batch that arrives again is the same one.
    ///
    /// # Errors
    /// `FailedPrecondition` if the store has assigned its id again. Records with lower ids would be skipped.
    pub fn check_repeat(&mut self, batch: &api::ReceivedRecord) -> Result<()> {
        let time = batch.record.as_ref().and_then(|record| record.publish_time);
        let (Some(id), Some(time)) = (batch.record_ids.first(), time) else { return Ok(()) };
        let batch_id = id.batch_id;
        let time = (time.seconds, time.nanos);
        match self.newest {
            Some((newest, known)) if newest == batch_id && known != time => {
                Err(Error::new(ErrorKind::FailedPrecondition, "read").with_message(format!(
                    "the store was restored or replaced: batch {batch_id} of shard {} is not the one that the reader \
                     has read; open a new reader from a time or from the earliest record",
                    self.shard
                )))
            }
            Some((newest, _)) if newest >= batch_id => Ok(()),
            _ => {
                self.newest = Some((batch_id, time));
                Ok(())
            }
        }
    }

    /// Removes unwanted records from a batch, and returns false if none remains. Unless the server reports
    /// gaps, also checks the first batch of a call for a gap.
    pub fn take(&mut self, batch: &mut api::ReceivedRecord, reports_gaps: bool, gaps: &Gaps) -> bool {
        let Some(first) = batch.record_ids.first().map(|id| id.batch_id) else { return false };
        if std::mem::take(&mut self.at_head) && !reports_gaps {
            let expected = match self.start {
                Start::At(id) => Some(id),
                // The start batch was already read, so a gap begins after it.
                Start::After(id) if first > id.batch_id => {
                    Some(RecordId { batch_id: id.batch_id.saturating_add(1), ..id })
                }
                _ => None,
            };
            if let Some(gap) = expected.and_then(|expected| between(expected, first)) {
                self.note(gap, gaps);
            }
        }
        batch.record_ids.retain(|id| self.is_wanted(id));
        !batch.record_ids.is_empty()
    }

    /// Records a gap that the server reported.
    pub fn gap(&mut self, kind: GapKind, first: u64, last: u64, gaps: &Gaps) {
        // A read from the oldest record or from a time did not ask for trimmed records.
        let unasked = kind == GapKind::Trimmed && matches!(self.start, Start::Earliest | Start::Time(_));
        let first = match self.start {
            Start::After(id) => first.max(id.batch_id.saturating_add(1)),
            _ => first,
        };
        if !unasked && first <= last {
            self.note(ReadGap { shard_id: self.shard, kind, batches: Some((first, last)) }, gaps);
        }
    }

    fn note(&mut self, gap: ReadGap, gaps: &Gaps) {
        let Some((first, last)) = gap.batches else { return };
        let first = first.max(self.last_reported_gap.saturating_add(1));
        if first <= last {
            self.last_reported_gap = last;
            gaps.report(ReadGap { batches: Some((first, last)), ..gap });
        }
    }

    /// Marks all records up to and including `last` as delivered.
    pub fn advance(&mut self, last: RecordId) {
        self.start = Start::After(last);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn batch(batch_id: u64, indexes: std::ops::Range<u32>) -> api::ReceivedRecord {
        let id = |batch_index| api::RecordId { shard_id: 1, batch_id, batch_index };
        api::ReceivedRecord {
            record_ids: indexes.map(id).collect(),
            record: Some(api::BatchedRecord::default()),
        }
    }

    fn record(batch_id: u64, batch_index: u32) -> RecordId {
        RecordId { shard_id: 1, batch_id, batch_index }
    }

    fn gaps() -> Gaps {
        Gaps::new("r".into(), Arc::default())
    }

    #[test]
    fn delivered_records_are_skipped_within_a_batch_too() {
        let gaps = gaps();
        let mut progress = Progress::new(1, Start::After(record(10, 2)));
        assert!(!progress.take(&mut batch(9, 0..4), false, &gaps));
        assert!(!progress.take(&mut batch(10, 0..3), false, &gaps));
        let mut half = batch(10, 0..5);
        assert!(progress.take(&mut half, false, &gaps));
        assert_eq!(half.record_ids.iter().map(|id| id.batch_index).collect::<Vec<_>>(), [3, 4]);
        assert!(progress.take(&mut batch(11, 0..1), false, &gaps));
        assert!(!progress.take(&mut batch(12, 0..0), false, &gaps));
        assert_eq!(gaps.count(), 0);
    }

    #[test]
    fn batches_are_cut_at_the_records_that_were_named() {
        let gaps = gaps();
        let mut progress = Progress::new(1, Start::At(record(10, 2))).until(Some(record(12, 1)));
        assert!(progress.begins_inside());
        let mut left = |batch_id| {
            let mut batch = batch(batch_id, 0..4);
            progress.take(&mut batch, false, &gaps);
            progress.advance(record(batch_id, 3));
            batch.record_ids.iter().map(|id| id.batch_index).collect::<Vec<_>>()
        };
        assert_eq!(
            [left(10), left(11), left(12), left(13)],
            [vec![2, 3], vec![0, 1, 2, 3], vec![0, 1], vec![]]
        );
        let mut alone = batch(10, 0..4);
        let mut progress = Progress::new(1, Start::At(record(10, 1))).until(Some(record(10, 1)));
        assert!(progress.take(&mut alone, false, &gaps));
        assert_eq!(alone.record_ids.len(), 1);
        assert_eq!(gaps.count(), 0);
        assert!(!Progress::new(1, Start::At(record(10, 0))).begins_inside());
    }

    #[test]
    fn unreported_gap_at_the_start_is_detected_once() {
        let gaps = gaps();
        let mut progress = Progress::new(1, Start::After(record(10, 0)));
        assert!(progress.take(&mut batch(14, 0..1), false, &gaps));
        assert_eq!(gaps.newest()[0].batches, Some((11, 13)));
        progress.begin_call();
        assert!(progress.take(&mut batch(14, 0..1), false, &gaps));
        assert_eq!(gaps.count(), 1, "the same again is not told again");
        // Batch ids need not be consecutive once reading has begun, or where no record was expected.
        assert!(progress.take(&mut batch(20, 0..1), false, &gaps));
        let mut next = Progress::new(1, Start::Next(record(30, 0)));
        assert!(next.take(&mut batch(40, 0..1), false, &gaps));
        assert_eq!(gaps.count(), 1);
        let mut named = Progress::new(1, Start::At(record(50, 1)));
        assert!(named.take(&mut batch(51, 0..1), false, &gaps));
        assert_eq!(gaps.newest()[1].batches, Some((50, 50)));
    }

    #[test]
    fn reported_gaps_are_clipped_to_the_requested_start() {
        let gaps = gaps();
        let mut oldest = Progress::new(1, Start::Earliest);
        oldest.gap(GapKind::Trimmed, 1, 9, &gaps);
        assert_eq!(gaps.count(), 0, "records trimmed before the start are not a gap");
        oldest.gap(GapKind::Lost, 12, 13, &gaps);
        oldest.gap(GapKind::Lost, 12, 13, &gaps);
        oldest.gap(GapKind::Lost, 12, 15, &gaps);
        assert_eq!(
            gaps.newest().iter().map(|gap| gap.batches).collect::<Vec<_>>(),
            [Some((12, 13)), Some((14, 15))]
        );
        let mut behind = Progress::new(1, Start::After(record(20, 0)));
        behind.gap(GapKind::Trimmed, 18, 20, &gaps);
        assert_eq!(gaps.count(), 2, "what was read before is not missing");
        behind.gap(GapKind::Trimmed, 18, 22, &gaps);
        assert_eq!(gaps.newest()[2].batches, Some((21, 22)));
    }
}
