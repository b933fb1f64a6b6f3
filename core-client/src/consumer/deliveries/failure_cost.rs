//! Compares the handler time of failed records with that of successful ones. The server spaces retries by it.

use std::time::Duration;

/// The weight that the earlier outcomes keep at each further one.
const DECAY: f64 = 0.95;
/// The least time that a record counts, in seconds.
const MIN_RECORD_SECS: f64 = 1e-6;
/// The cost halves whenever successes have taken this multiple of the last failed call. After an outage, retries
/// succeed.
const HALF_LIFE_CALLS: f64 = 64.0;

#[derive(Debug, Default)]
struct Mean {
    secs: f64,
    records: f64,
}

impl Mean {
    fn per_record(&self) -> Option<f64> {
        (self.records > 0.0).then(|| (self.secs / self.records).max(MIN_RECORD_SECS))
    }
}

/// The earlier outcomes of one call.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct CountedOutcomes {
    records: u64,
    has_failure: bool,
}

impl CountedOutcomes {
    /// Returns whether any record has failed, or `None` if none has an outcome.
    pub fn has_failed(self) -> Option<bool> {
        (self.records > 0).then_some(self.has_failure)
    }
}

#[derive(Debug, Default)]
pub(super) struct FailureCost {
    failed: Mean,
    succeeded: Mean,
    /// The duration of the last failed call, and that of all successes since.
    last_failure_secs: f64,
    secs_since_failure: f64,
}

impl FailureCost {
    /// Counts the outcome of `records` of a call's `open` ones. The clock is not read before the first failure.
    pub fn count(
        &mut self,
        call: &mut CountedOutcomes,
        has_failed: bool,
        records: u64,
        open: u64,
        elapsed: impl FnOnce() -> Duration,
    ) {
        let size = call.records + open;
        call.records += records;
        call.has_failure |= has_failed && records > 0;
        // Successes after a failure in the same call have waited for it, so their own time is unknown.
        if records == 0 || (!has_failed && (call.has_failure || self.failed.records == 0.0)) {
            return;
        }
        let call_secs = elapsed().as_secs_f64();
        let secs = call_secs * records as f64 / size as f64;
        // A success counts as one failure at most. Otherwise one long job would make the next retries look cheap.
        let limit = self.failed.per_record().filter(|_| !has_failed);
        let counted = limit.map_or(secs, |limit| secs.min(limit * records as f64));
        let mean = if has_failed { &mut self.failed } else { &mut self.succeeded };
        *mean = Mean { secs: mean.secs * DECAY + counted, records: mean.records * DECAY + records as f64 };
        match has_failed {
            true => (self.last_failure_secs, self.secs_since_failure) = (call_secs.max(MIN_RECORD_SECS), 0.0),
            false => self.secs_since_failure += secs,
        }
    }

    /// Returns the time of a failed record as a multiple of that of a successful one, or 0 if it is unknown.
    pub fn ratio(&self) -> u64 {
        self.failed.per_record().zip(self.succeeded.per_record()).map_or(0, |(failed, succeeded)| {
            let half_lives = (self.secs_since_failure / self.last_failure_secs / HALF_LIFE_CALLS).floor();
            (failed / succeeded / half_lives.exp2()).round() as u64
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_failure_does_not_count_for_the_rest_of_its_batch() {
        let mut cost = FailureCost::default();
        for (has_failure, millis) in [(true, 1000), (false, 100)] {
            let mut call = CountedOutcomes::default();
            for open in (1..=4).rev() {
                cost.count(&mut call, has_failure && open == 4, 1, open, || Duration::from_millis(millis));
            }
        }
        assert_eq!(cost.ratio(), 10);
    }

    #[test]
    fn the_cost_is_per_record_and_fades_when_the_failures_end() {
        let mut cost = FailureCost::default();
        cost.count(&mut Default::default(), false, 1, 1, || unreachable!());
        cost.count(&mut Default::default(), true, 1, 1, || Duration::from_millis(200));
        assert_eq!(cost.ratio(), 0);
        let mut after_successes = |records| {
            cost.count(&mut Default::default(), false, records, records, || {
                Duration::from_millis(5 * records)
            });
            cost.ratio()
        };
        assert_eq!([100, 3000, 30_000].map(&mut after_successes), [40, 20, 0]);
    }
}
