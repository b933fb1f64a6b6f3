//! The event-time clock of release 0.6 Views, for queries that chose the first dialect.
//!
//! Event time is the append time minus a lag, so it keeps running without rows. All times are in milliseconds.

use std::collections::BTreeMap;

/// A shard without rows for this long does not hold the clock back.
const IDLE_MS: i64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct LagClock {
    /// For each shard that is not idle: the append time of its last row, and the smallest lag of its rows.
    shards: BTreeMap<u64, (i64, i64)>,
    /// The lag of the slowest shard. It is the only stored value, and is `None` before the first row.
    pub(super) lag: Option<i64>,
}

impl LagClock {
    /// Records the append time and the event time of a row. A time in the future counts as the append time.
    pub(super) fn note(&mut self, shard: u64, appended: i64, time: i64) {
        let lag = appended.saturating_sub(time).max(0);
        let (last, least) = self.shards.entry(shard).or_insert((appended, lag));
        (*last, *least) = (appended.max(*last), lag.min(*least));
    }

    /// Updates the lag, given that all rows appended up to `now` have been read.
    pub(super) fn advance(&mut self, now: i64) {
        let of_all = self.largest_lag();
        self.shards.retain(|_, (last, _)| last.saturating_add(IDLE_MS) > now);
        self.lag = self.largest_lag().or(self.lag).or(of_all);
    }

    fn largest_lag(&self) -> Option<i64> {
        self.shards.values().map(|(_, lag)| *lag).max()
    }
}
