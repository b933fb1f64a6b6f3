//! The running totals of a shard at some positions, for computing consumer lag. It performs no I/O.

use super::frame_header::FrameHeader;
use super::lsn;
use super::shard_state::ShardState;
use super::totals::Amount;
use hstream_store::{Lag, Lsn, Measured};
use std::collections::VecDeque;

/// Maximum number of points of observed frames. The older half is thinned out.
const MAX_OBSERVED: usize = 16;
/// Maximum number of points that were looked up. The oldest is evicted.
const MAX_LOOKED_UP: usize = 256;

/// The totals before one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Point {
    /// For the positions in `from..to`, the next batch is the one with the LSN `to`.
    pub from: Lsn,
    pub to: Lsn,
    /// The shard's totals before that batch.
    pub before: Amount,
    /// Append time of that batch.
    pub time_ms: u64,
    /// Whether `before` is an estimate.
    pub is_estimate: bool,
    /// The point holds until this time even if its batch has expired.
    pub trusted_until_ms: u64,
}

/// The known points of a shard.
#[derive(Debug)]
pub struct LagIndex {
    /// The origin of the totals in all points.
    since: Lsn,
    observed: VecDeque<Point>,
    looked_up: VecDeque<Point>,
}

impl LagIndex {
    /// Creates an empty index.
    pub fn at(known: &ShardState) -> Self {
        LagIndex { since: known.totals.since, observed: VecDeque::new(), looked_up: VecDeque::new() }
    }

    /// Adds the shard's next message. `known` already includes it.
    pub fn observe(&mut self, seq: u64, frame_header: Option<&FrameHeader>, known: &ShardState) {
        if known.totals.since != self.since {
            *self = LagIndex::at(known);
        }
        let Some(FrameHeader::Frame(frame)) = frame_header else { return };
        if self.observed.len() >= MAX_OBSERVED {
            let mut at = 0;
            self.observed.retain(|_| {
                at += 1;
                at > MAX_OBSERVED / 2 || at % 2 == 1
            });
        }
        self.observed.push_back(Point {
            from: frame.prev,
            to: lsn::lsn(seq, 0),
            before: known.totals.amount - frame.amount_from(0),
            time_ms: frame.time_ms,
            is_estimate: false,
            trusted_until_ms: 0,
        });
    }

    /// Corrects the time of this node's own frame once its server timestamp is known.
    pub fn settle(&mut self, seq: u64, time_ms: u64) {
        if let Some(point) = self.observed.iter_mut().rfind(|point| lsn::seq(point.to) == seq) {
            point.time_ms = point.time_ms.min(time_ms);
        }
    }

    /// Adds a point that was looked up, unless the totals have started again since.
    pub fn insert(&mut self, point: Point, since: Lsn) {
        if since != self.since {
            return;
        }
        self.looked_up.retain(|known| known.from != point.from);
        if self.looked_up.len() >= MAX_LOOKED_UP {
            self.looked_up.pop_front();
        }
        self.looked_up.push_back(point);
    }

    /// Returns the lag after `after`, and whether the index has a current point for it. Without one, the lag is an
    /// estimate.
    pub fn behind(
        &self,
        after: Lsn,
        known: &ShardState,
        is_current: impl Fn(&Point) -> bool,
    ) -> (Measured, bool) {
        let after = after.max(known.trimmed);
        if after >= known.tail {
            return (Measured::default(), true);
        }
        let covering = self.points().filter(|point| (point.from..point.to).contains(&after));
        let best = covering.max_by_key(|point| (is_current(point), point.to, !point.is_estimate));
        let (before, time_ms) =
            best.map_or_else(|| self.interpolate(after, known), |point| (point.before, point.time_ms));
        let is_indexed = best.is_some_and(is_current);
        let is_estimate = !is_indexed || best.is_some_and(|point| point.is_estimate);
        let Amount { records, bytes } = known.totals.amount - before;
        // At least one batch follows the position.
        let records = records.max(i64::from(is_estimate)).unsigned_abs();
        let lag = Lag { records, oldest_ms: Some(time_ms) };
        (Measured::new(lag, bytes.max(0).unsigned_abs(), is_estimate), is_indexed)
    }

    fn points(&self) -> impl Iterator<Item = &Point> {
        self.observed.iter().chain(&self.looked_up)
    }

    /// Estimates the totals and the time at a position from the nearest points, as if the data between them were even.
    fn interpolate(&self, after: Lsn, known: &ShardState) -> (Amount, u64) {
        let upper = self.points().filter(|point| point.from > after).min_by_key(|point| point.from);
        let (end, end_amount, end_ms) = match upper {
            Some(point) => (point.from, point.before, point.time_ms),
            None => (known.tail, known.totals.amount, known.time_ms),
        };
        let lower = self.points().filter(|point| point.to <= after).max_by_key(|point| point.to);
        let (start, start_amount, start_ms) = match lower {
            Some(point) => (point.to - 1, point.before, point.time_ms),
            None if end_amount.records < 0 => return (end_amount, end_ms),
            None => (self.since.min(after), Amount::default(), end_ms),
        };
        let passed = (after - start) as f64 / (end - start) as f64;
        let elapsed_ms = (end_ms.saturating_sub(start_ms) as f64 * passed) as u64;
        (start_amount + (end_amount - start_amount).times(passed), start_ms + elapsed_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::super::chunk::tests::part;
    use super::super::frame_header::{Frame, Mark};
    use super::super::totals::Totals;
    use super::*;

    /// A shard that observes messages.
    struct Follower {
        known: ShardState,
        index: LagIndex,
    }

    impl Follower {
        fn new() -> Follower {
            Follower { known: ShardState::default(), index: LagIndex::at(&ShardState::default()) }
        }

        /// Returns a frame that follows the tail, with this many batches of two records and ten bytes.
        fn frame(&self, batches: usize, time_ms: u64) -> Frame {
            let mut frame = Frame::clone(&part(1, 0, batches, 10).frame);
            frame.batches.iter_mut().for_each(|batch| batch.records = 2);
            Frame { prev: self.known.tail, time_ms, ..frame }
        }

        fn observe(&mut self, seq: u64, frame_header: &FrameHeader) {
            self.known.apply(seq, frame_header);
            self.index.observe(seq, Some(frame_header), &self.known);
        }

        fn append(&mut self, seq: u64, batches: usize, time_ms: u64) {
            self.observe(seq, &FrameHeader::Frame(self.frame(batches, time_ms)));
        }

        fn behind(&self, after: Lsn) -> Measured {
            self.index.behind(after, &self.known, |_| true).0
        }
    }

    fn exact(records: u64, oldest_ms: u64) -> Measured {
        Measured::new(Lag { records, oldest_ms: Some(oldest_ms) }, records * 5, false)
    }

    #[test]
    fn positions_between_observed_frames_are_exact_and_others_are_estimates() {
        let mut shard = Follower::new();
        shard.append(5, 4, 1_000);
        shard.append(9, 3, 2_000);
        assert_eq!(shard.behind(0), exact(14, 1_000));
        assert_eq!(shard.behind(lsn::lsn(5, 3)), exact(6, 2_000));
        assert_eq!(shard.behind(lsn::lsn(9, 2)), Measured::default());
        for (after, records) in [(lsn::lsn(5, 0), 12), (lsn::lsn(9, 1), 2)] {
            let found = shard.behind(after);
            assert_eq!((found.lag.records, found.is_estimate), (records, true));
        }
        let (expired, is_indexed) = shard.index.behind(0, &shard.known, |point| point.time_ms > 1_000);
        assert!(expired.is_estimate && !is_indexed, "the servers may have removed the first frame");
    }

    #[test]
    fn a_time_is_corrected_after_later_frames() {
        let mut shard = Follower::new();
        shard.append(5, 1, 9_000_000);
        shard.append(6, 1, 2_000);
        shard.index.settle(5, 1_000);
        assert_eq!(shard.behind(0), exact(4, 1_000));
        assert_eq!(shard.behind(lsn::lsn(5, 0)), exact(2, 2_000));
    }

    #[test]
    fn a_long_index_stays_small_and_estimates_even_data_closely() {
        let mut shard = Follower::new();
        for seq in 1..=10_000 {
            shard.append(seq, 1, seq * 1_000);
        }
        assert!(shard.index.observed.len() <= MAX_OBSERVED);
        assert_eq!(shard.behind(0), exact(20_000, 1_000));
        for behind in [0, 1, 5, 10, 500, 5_000, 9_000] {
            let (found, records) = (shard.behind(lsn::lsn(10_000 - behind, 0)).lag, 2 * behind);
            assert!(found.records.abs_diff(records) <= records / 100 + 2, "{behind}: {found:?}");
            let age = found.age(10_001_000).as_millis() as u64;
            assert!(age.abs_diff(behind * 1_000) <= behind * 10 + 2_000, "{behind}: {found:?}");
        }
    }

    #[test]
    fn totals_cover_missed_frames_and_restart_after_frames_without_totals() {
        let mut shard = Follower::new();
        shard.append(5, 4, 1_000);
        let totals = Totals { frames: 9, amount: Amount { records: 100, bytes: 500 }, ..shard.known.totals };
        let frame = Frame { prev: lsn::lsn(15, 0), totals: Some(totals), ..shard.frame(1, 9_000) };
        shard.observe(20, &FrameHeader::Frame(frame));
        assert_eq!(shard.behind(0), exact(100, 1_000));
        shard.observe(30, &FrameHeader::Frame(Frame { prev: lsn::lsn(25, 0), ..shard.frame(1, 9_500) }));
        assert!(shard.behind(0).is_estimate);
        assert_eq!(shard.behind(lsn::lsn(25, 0)), exact(2, 9_500));
        let mark = Mark { id: 1, tail: Some(shard.known.tail), time_ms: 0, stamped: 0 };
        shard.observe(31, &FrameHeader::Mark(mark));
        assert_eq!(shard.behind(0), Measured::default());
        shard.append(32, 2, 9_900);
        assert_eq!(shard.behind(0), exact(4, 9_900));
    }
}
