//! A compact index of a shard's record counts and times, for computing consumer lag. It performs no I/O.

use super::frame_header::FrameHeader;
use super::lsn;
use super::shard_state::ShardState;
use hstream_store::{Lag, Lsn};
use std::collections::VecDeque;

/// Maximum number of spans. Older spans are merged, which bounds memory and keeps the newest exact.
const MAX_SPANS: usize = 16;

/// Consecutive records of one frame, or of several merged frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Span {
    first: Lsn,
    last: Lsn,
    records: u64,
    /// Append times of its first and its last record.
    first_ms: u64,
    last_ms: u64,
}

impl Span {
    /// Returns the span's lag after `after`, assuming evenly distributed records.
    fn behind(&self, after: Lsn) -> Lag {
        if after < self.first {
            return Lag { records: self.records, oldest_ms: Some(self.first_ms) };
        }
        if after >= self.last {
            return Lag::default();
        }
        let count = (self.last - self.first + 1) as f64;
        let passed = (after - self.first + 1) as f64 / count;
        let records = (self.records as f64 * (1.0 - passed)).round().max(1.0) as u64;
        let oldest_ms = self.first_ms + (self.last_ms.saturating_sub(self.first_ms) as f64 * passed) as u64;
        Lag { records, oldest_ms: Some(oldest_ms) }
    }
}

/// The servers' information about the frames before the first observed one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backfill {
    /// The position that the backfill starts after.
    pub after: Lsn,
    /// LSN of the first frame after that position.
    pub first: Lsn,
    /// Number of records in that frame.
    pub records: u64,
    /// Append time of that frame.
    pub time_ms: u64,
    /// Frames from that one on, to the end of the shard.
    pub frames: u64,
}

/// The record counts of a shard after some position.
#[derive(Debug)]
pub struct LagIndex {
    /// The index covers everything after this LSN.
    after: Lsn,
    /// Append time of the batch at that LSN.
    after_ms: u64,
    spans: VecDeque<Span>,
    /// Number of indexed frames and records.
    frames: u64,
    records: u64,
    /// Whether a backfill is running.
    pub is_backfilling: bool,
}

impl LagIndex {
    /// Creates an empty index at the shard's tail.
    pub fn at(known: &ShardState) -> Self {
        LagIndex::from(known.tail, known.time_ms)
    }

    fn from(after: Lsn, after_ms: u64) -> Self {
        LagIndex { after, after_ms, spans: VecDeque::new(), frames: 0, records: 0, is_backfilling: false }
    }

    /// Adds the shard's next message. `known` already includes it. `missed` means that earlier messages may not have
    /// been observed.
    pub fn observe(
        &mut self,
        seq: u64,
        frame_header: Option<&FrameHeader>,
        missed: bool,
        known: &ShardState,
    ) {
        let Some(FrameHeader::Frame(frame)) = frame_header else {
            // No data precedes a mark, and an unreadable frame delivers no records.
            *self = LagIndex { is_backfilling: self.is_backfilling, ..LagIndex::at(known) };
            return;
        };
        if missed {
            *self =
                LagIndex { is_backfilling: self.is_backfilling, ..LagIndex::from(frame.prev, frame.prev_ms) };
        }
        let records = frame.batches.iter().map(|batch| u64::from(batch.records)).sum();
        self.frames += 1;
        self.records += records;
        if self.spans.len() >= MAX_SPANS {
            self.join();
        }
        let (first, last) = (lsn::lsn(seq, 0), frame.last(seq));
        self.spans.push_back(Span { first, last, records, first_ms: frame.time_ms, last_ms: frame.time_ms });
    }

    /// Corrects the time of this node's own last frame once its server timestamp is known.
    pub fn settle(&mut self, known: &ShardState) {
        if let Some(span) = self.spans.back_mut().filter(|span| span.last == known.tail) {
            (span.first_ms, span.last_ms) =
                (span.first_ms.min(known.time_ms), span.last_ms.min(known.time_ms));
        }
    }

    /// Merges pairs of spans in the older half.
    fn join(&mut self) {
        let newer = self.spans.split_off(MAX_SPANS / 2);
        let joined = self.spans.make_contiguous().chunks(2).filter_map(|pair| {
            let (first, last) = (pair.first()?, pair.last()?);
            let records = pair.iter().map(|span| span.records).sum();
            Some(Span { last: last.last, records, last_ms: last.last_ms, ..*first })
        });
        self.spans = joined.chain(newer).collect();
    }

    /// Returns the lag after `after`, and whether the index reaches back that far.
    pub fn behind(&self, after: Lsn) -> (Lag, bool) {
        (self.spans.iter().map(|span| span.behind(after)).sum(), after >= self.after)
    }

    /// Extends the index backwards. The record count is estimated from the average of the known frames.
    pub fn reach_back(&mut self, past: Backfill) {
        if past.after >= self.after || past.first > self.after {
            return;
        }
        let before = past.frames.saturating_sub(self.frames).max(1);
        let known = (self.records + past.records) as f64 / (self.frames + 1) as f64;
        let records = past.records + ((before - 1) as f64 * known) as u64;
        let last_ms = self.after_ms.max(past.time_ms);
        let span = Span { first: past.first, last: self.after, records, first_ms: past.time_ms, last_ms };
        self.spans.push_front(span);
        self.after = past.after;
        self.after_ms = past.time_ms;
        self.frames += before;
        self.records += records;
    }
}

#[cfg(test)]
mod tests {
    use super::super::chunk::tests::part;
    use super::super::frame_header::{Frame, Mark};
    use super::*;

    /// Returns a frame with this many batches of two records.
    fn frame(seq: u64, prev: u64, batches: usize, time_ms: u64) -> FrameHeader {
        let mut frame = Frame::clone(&part(seq, prev, batches, 10).frame);
        frame.batches.iter_mut().for_each(|batch| batch.records = 2);
        FrameHeader::Frame(Frame { time_ms, prev_ms: time_ms - 10, ..frame })
    }

    fn lag(records: u64, oldest_ms: u64) -> Lag {
        Lag { records, oldest_ms: Some(oldest_ms) }
    }

    /// A shard state that observes messages.
    #[derive(Default)]
    struct Follower(ShardState);

    impl Follower {
        fn observe(&mut self, lag_index: &mut LagIndex, seq: u64, frame_header: &FrameHeader, missed: bool) {
            self.0.apply(seq, frame_header);
            lag_index.observe(seq, Some(frame_header), missed, &self.0);
        }
    }

    #[test]
    fn what_came_by_is_counted_exactly_also_within_a_frame() {
        let (mut lag_index, mut shard) = (LagIndex::at(&ShardState::default()), Follower::default());
        shard.observe(&mut lag_index, 5, &frame(5, 3, 4, 1_000), true);
        shard.observe(&mut lag_index, 9, &frame(9, 5, 3, 2_000), false);
        assert_eq!(lag_index.behind(lsn::lsn(3, 0)), (lag(14, 1_000), true));
        assert_eq!(lag_index.behind(lsn::lsn(5, 0)), (lag(12, 1_000), true));
        assert_eq!(lag_index.behind(lsn::lsn(5, 3)), (lag(6, 2_000), true));
        assert_eq!(lag_index.behind(lsn::lsn(9, 1)), (lag(2, 2_000), true));
        assert_eq!(lag_index.behind(lsn::lsn(9, 2)), (Lag::default(), true));
        assert_eq!(lag_index.behind(lsn::lsn(2, 0)), (lag(14, 1_000), false), "there may be more");
    }

    #[test]
    fn a_long_trail_stays_small_and_nearly_right() {
        let (mut lag_index, mut shard) = (LagIndex::at(&ShardState::default()), Follower::default());
        for seq in 1..=10_000 {
            shard.observe(&mut lag_index, seq, &frame(seq, seq - 1, 1, seq * 1_000), seq == 1);
        }
        assert!(lag_index.spans.len() <= MAX_SPANS);
        for behind in [0, 1, 5, 10, 500, 5_000, 9_000] {
            let (found, whole) = lag_index.behind(lsn::lsn(10_000 - behind, 0));
            let records = 2 * behind;
            assert!(whole && found.records.abs_diff(records) <= records / 100 + 2, "{behind}: {found:?}");
            let age = found.age(10_001_000).as_millis() as u64;
            assert!(age.abs_diff(behind * 1_000) <= behind * 10 + 2_000, "{behind}: {found:?}");
        }
    }

    #[test]
    fn what_was_missed_or_is_gone_is_not_counted() {
        let (mut lag_index, mut shard) = (LagIndex::at(&ShardState::default()), Follower::default());
        shard.observe(&mut lag_index, 5, &frame(5, 3, 4, 1_000), true);
        shard.observe(&mut lag_index, 20, &frame(20, 15, 1, 9_000), true);
        assert_eq!(lag_index.behind(lsn::lsn(5, 3)), (lag(2, 9_000), false));
        let mark = Mark { id: 1, tail: Some(lsn::lsn(20, 0)), time_ms: 0, stamped: 0 };
        shard.observe(&mut lag_index, 21, &FrameHeader::Mark(mark), false);
        assert_eq!(lag_index.behind(lsn::lsn(20, 0)).0, Lag::default());
    }

    #[test]
    fn the_past_is_estimated_from_the_number_of_its_frames() {
        let (mut lag_index, mut shard) = (LagIndex::at(&ShardState::default()), Follower::default());
        shard.observe(&mut lag_index, 100, &frame(100, 99, 2, 50_000), true);
        let after = lsn::lsn(10, 0);
        let past = Backfill { after, first: lsn::lsn(11, 0), records: 4, time_ms: 1_000, frames: 10 };
        lag_index.reach_back(past);
        assert_eq!(lag_index.behind(after), (lag(40, 1_000), true));
        let (half, whole) = lag_index.behind(lsn::lsn(55, 0));
        assert!(whole && (20..=24).contains(&half.records), "{half:?}");
        lag_index.reach_back(past);
        assert_eq!(lag_index.behind(after).0.records, 40, "known already");
        shard.observe(&mut lag_index, 101, &frame(101, 100, 2, 51_000), false);
        assert_eq!(lag_index.behind(after).0.records, 44);
    }
}
