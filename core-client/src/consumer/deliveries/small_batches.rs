//! Detects an application without batch limits that works through a backlog in small, slow calls.

use std::time::Duration;
use tokio::time::Instant;

/// The most records in a small batch.
const SMALL: usize = 10;
/// The shortest series that is reported.
const MIN_CALLS: u32 = 20;
const MIN_DURATION: Duration = Duration::from_secs(3);
/// Calls that follow each other faster than this gain little from larger batches.
const MIN_INTERVAL: Duration = Duration::from_millis(2);

/// The current series of small batches, for none of which the application had to wait.
#[derive(Debug, Default)]
pub(super) struct SmallBatches {
    /// Its start and its length.
    series: Option<(Instant, u32)>,
    is_reported: bool,
}

impl SmallBatches {
    /// Counts a batch. Returns true at most once, when the series is worth a warning.
    pub fn count(&mut self, records: usize, now: Instant) -> bool {
        let (since, calls) = self.series.take().unwrap_or((now, 0));
        if records > SMALL || self.is_reported {
            return false;
        }
        let elapsed = now.saturating_duration_since(since);
        match calls >= MIN_CALLS && elapsed >= MIN_DURATION {
            true => self.is_reported = elapsed / calls >= MIN_INTERVAL,
            false => self.series = Some((since, calls.saturating_add(1))),
        }
        self.is_reported
    }

    /// Records that the application has found no record.
    pub fn caught_up(&mut self) {
        self.series = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_small_batches_beside_a_backlog_are_reported_and_only_once() {
        for (records, ms, backlog, reports) in
            [(1, 100, 9999, 1), (50, 100, 9999, 0), (1, 1, 9999, 0), (1, 100, 15, 0)]
        {
            let (mut batches, start) = (SmallBatches::default(), Instant::now());
            let reported = (0..5000).filter(|call| {
                if call % backlog == 0 {
                    batches.caught_up();
                }
                batches.count(records, start + Duration::from_millis(ms * call))
            });
            assert_eq!(reported.count(), reports, "{records} records in {ms} ms, {backlog} in a row");
        }
    }
}
