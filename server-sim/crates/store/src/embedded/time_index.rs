//! Searches the batches of a shard by append time.
//!
//! Append times form ascending runs. A new run starts when a clock that was ahead is corrected. Usually there
//! is only one run.

use super::entry::Entry;
use crate::Lsn;
use crate::append_time::is_ahead;
use std::collections::VecDeque;
use std::ops::Range;

/// The boundaries between ascending runs of append times in a shard's index.
#[derive(Debug, Default)]
pub struct TimeIndex {
    /// First batch of each run but the first one.
    steps: VecDeque<Lsn>,
    last_ms: u64,
}

impl TimeIndex {
    /// Builds the time index for a shard's index.
    pub fn of(index: &VecDeque<Entry>) -> Self {
        let mut times = TimeIndex::default();
        index.iter().for_each(|entry| times.push(entry));
        times
    }

    /// Accounts for a batch appended to the index.
    pub fn push(&mut self, entry: &Entry) {
        if entry.time_ms < self.last_ms {
            self.steps.push_back(entry.lsn);
        }
        self.last_ms = entry.time_ms;
    }

    /// Accounts for a trim up to and including `up_to`.
    pub fn trim(&mut self, up_to: Lsn) {
        let gone = self.steps.partition_point(|lsn| *lsn <= up_to);
        self.steps.drain(..gone);
    }

    /// Returns the position of the first batch appended at or after `time_ms`, or the index length if none
    /// was.
    ///
    /// Times ahead of `now_ms` are wrong. Such a batch is no newer than the next batch with a valid time, or
    /// than `end_ms` if there is none. It matches if that bound is not before `time_ms`. Reads therefore err
    /// towards returning more, and trims towards removing less.
    pub fn find(&self, index: &VecDeque<Entry>, time_ms: u64, now_ms: u64, end_ms: u64) -> usize {
        let mut ahead = None;
        for run in self.runs(index) {
            let right = run.start..first(index, run.clone(), |entry| is_ahead(entry.time_ms, now_ms));
            let found = first(index, right.clone(), |entry| entry.time_ms >= time_ms);
            if found < right.end {
                return ahead.filter(|_| found == run.start).unwrap_or(found);
            }
            if !right.is_empty() {
                ahead = None;
            }
            if right.end < run.end {
                ahead = ahead.or(Some(right.end));
            }
        }
        ahead.filter(|_| time_ms <= end_ms).unwrap_or(index.len())
    }

    /// Like [`TimeIndex::find`], but takes all times as stored, even those in the future.
    pub fn find_written(&self, index: &VecDeque<Entry>, time_ms: u64) -> usize {
        let in_run = |run: Range<usize>| {
            let end = run.end;
            Some(first(index, run, |entry| entry.time_ms >= time_ms)).filter(|found| *found < end)
        };
        self.runs(index).find_map(in_run).unwrap_or(index.len())
    }

    /// Returns the first append time at or after position `from` that is not ahead of `now_ms`.
    pub fn oldest(&self, index: &VecDeque<Entry>, from: usize, now_ms: u64) -> Option<u64> {
        let firsts = self.runs(index).filter(|run| run.end > from).map(|run| run.start.max(from));
        let mut times = firsts.filter_map(|at| index.get(at)).map(|entry| entry.time_ms);
        times.find(|time_ms| !is_ahead(*time_ms, now_ms))
    }

    /// Returns the range of positions of each run.
    fn runs(&self, index: &VecDeque<Entry>) -> impl Iterator<Item = Range<usize>> {
        let mut start = 0;
        let steps = self.steps.iter().map(|lsn| index.partition_point(|entry| entry.lsn < *lsn));
        steps.chain([index.len()]).map(move |end| std::mem::replace(&mut start, end)..end)
    }
}

/// Returns the first position in `range` at which `is_reached` holds, or the end of the range.
fn first(index: &VecDeque<Entry>, range: Range<usize>, is_reached: impl Fn(&Entry) -> bool) -> usize {
    let Range { mut start, mut end } = range;
    while start < end {
        let middle = start + (end - start) / 2;
        if index.get(middle).is_none_or(&is_reached) {
            end = middle;
        } else {
            start = middle + 1;
        }
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The origin of the times in these tests.
    const DAWN: u64 = 1_800_000_000_000;

    fn entry(position: usize, second: u64) -> Entry {
        let lsn = position as Lsn + 1;
        Entry { lsn, time_ms: DAWN + second * 1000, segment: 1, offset: 0, body_len: 10, records: 1 }
    }

    fn index(seconds: &[u64]) -> VecDeque<Entry> {
        seconds.iter().enumerate().map(|(position, second)| entry(position, *second)).collect()
    }

    /// Looks up each time in `wanted` with the clock at `now`.
    fn found(seconds: &[u64], now: u64, wanted: &[u64]) -> Vec<usize> {
        let index = index(seconds);
        let times = TimeIndex::of(&index);
        let now_ms = DAWN + now * 1000;
        wanted.iter().map(|second| times.find(&index, DAWN + second * 1000, now_ms, now_ms)).collect()
    }

    #[test]
    fn future_dated_batch_does_not_hide_later_batches() {
        let seconds = [100, 200, 90_000, 300, 400, 500];
        assert_eq!(found(&seconds, 500, &[0, 100, 101, 300, 301, 500, 501]), [0, 0, 1, 2, 4, 5, 6]);
        assert_eq!(found(&seconds, 500, &[201, 80_000, 99_000]), [2, 6, 6], "it was appended after 200");
    }

    #[test]
    fn trailing_future_dated_batches_count_as_appended_now() {
        assert_eq!(found(&[100, 90_000, 90_000], 500, &[50, 101, 500, 501]), [0, 1, 1, 3]);
        assert_eq!(found(&[90_000, 80_000, 90_000], 500, &[0, 500, 501]), [0, 0, 3]);
    }

    #[test]
    fn backdated_batch_does_not_age_earlier_batches() {
        assert_eq!(found(&[1000, 1100, 5, 1200, 1300], 1300, &[0, 1000, 1050, 1150]), [0, 0, 1, 3]);
    }

    #[test]
    fn oldest_time_is_that_of_the_first_correctly_dated_batch() {
        let index = index(&[100, 90_000, 90_001, 300, 90_000]);
        let times = TimeIndex::of(&index);
        let oldest = |from| times.oldest(&index, from, DAWN + 500_000).map(|ms| (ms - DAWN) / 1000);
        assert_eq!([0, 1, 2, 3, 4].map(oldest), [Some(100), Some(300), Some(300), Some(300), None]);
    }

    /// A linear reference implementation of [`TimeIndex::find`].
    fn looked_through(index: &VecDeque<Entry>, time_ms: u64, now_ms: u64, end_ms: u64) -> usize {
        let ahead = |position: usize| is_ahead(index[position].time_ms, now_ms);
        let right =
            (0..index.len()).find(|position| !ahead(*position) && index[*position].time_ms >= time_ms);
        let mut found = right.unwrap_or(index.len());
        while found > 0 && ahead(found - 1) && (right.is_some() || time_ms <= end_ms) {
            found -= 1;
        }
        found
    }

    proptest! {
        #[test]
        fn search_matches_a_linear_scan(
            seconds in proptest::collection::vec(prop_oneof![0..50u64, 0..1000u64], 0..60),
            trimmed in 0..20usize,
            now in 0..1000u64,
            end in 0..1000u64,
            wanted in 0..1000u64,
        ) {
            let mut index = index(&seconds);
            let mut times = TimeIndex::of(&index);
            index.drain(..trimmed.min(seconds.len()));
            times.trim(trimmed as Lsn);
            let [time_ms, now_ms, end_ms] = [wanted, now, end.min(now)].map(|second| DAWN + second * 1000);
            let found = times.find(&index, time_ms, now_ms, end_ms);
            prop_assert_eq!(found, looked_through(&index, time_ms, now_ms, end_ms));
            let written = index.iter().position(|entry| entry.time_ms >= time_ms).unwrap_or(index.len());
            prop_assert_eq!(times.find_written(&index, time_ms), written);
        }
    }
}
