//! Chooses the size of a batch of retries from the results of the recent calls.
//!
//! Each failure of a record divides its batch, so that a bad record ends up alone. Failures are excused when retries
//! succeed in a way that a bad record would not allow. See `docs/decisions/0103-blame-by-evidence.md`.

/// Each failure that is not excused divides the size of a batch by this. The server does the same.
const GROUPS: u32 = 8;
/// Between the bad records of two divided batches, fewer calls than this succeed.
const CONVINCING_SUCCESSES: u32 = 2 * GROUPS;
/// This many failed calls in a row indicate an outage.
const OUTAGE_FAILURES: u32 = GROUPS;
/// Each wrong excuse after the first multiplies the convincing successes by [`GROUPS`], up to this many.
const MAX_WRONG_EXCUSES: u32 = 3;

#[derive(Debug, Default)]
pub(in crate::consumer) struct RetrySizes {
    /// The number of a record's failures that do not divide its batch.
    pub excused: u32,
    /// The current series of failed calls, and those of successful calls with divided and with full batches.
    failures: u32,
    divided_successes: u32,
    full_successes: u32,
    /// Whether full batches have yet to confirm the latest excuse.
    is_on_trial: bool,
    /// The excuses that a failure has disproved, since full batches last kept succeeding.
    wrong_excuses: u32,
    /// Whether a bad record is the likely cause of the last failure. Otherwise one success is convincing.
    pub suspects_record: bool,
    /// Whether the codec has refused a record, which can be rejected only once it is alone.
    pub seeks_invalid: bool,
}

impl RetrySizes {
    /// Returns the most records for a call in this attempt, if a full batch has `records`.
    pub fn limit(&self, attempt: u32, records: usize) -> usize {
        let divisions = attempt.saturating_sub(1).saturating_sub(self.excused);
        records.div_ceil((GROUPS as usize).saturating_pow(divisions))
    }

    /// Counts a call that has ended.
    pub fn count(&mut self, attempt: Option<u32>, has_failed: bool) {
        let earlier_failures = attempt.unwrap_or(1).saturating_sub(1);
        if has_failed { self.count_failure(earlier_failures) } else { self.count_success(earlier_failures) }
    }

    fn count_failure(&mut self, earlier_failures: u32) {
        if (1..=self.excused).contains(&earlier_failures) && std::mem::take(&mut self.is_on_trial) {
            self.wrong_excuses = (self.wrong_excuses + 1).min(MAX_WRONG_EXCUSES);
        }
        // One failure divides its own records. A second one in a row ends the excuse for all.
        self.excused = if self.failures == 0 { self.excused.min(earlier_failures) } else { 0 };
        (self.failures, self.divided_successes, self.full_successes) =
            (self.failures.saturating_add(1), 0, 0);
        self.suspects_record = self.failures < OUTAGE_FAILURES || self.wrong_excuses > 0;
    }

    fn count_success(&mut self, earlier_failures: u32) {
        self.failures = 0;
        if earlier_failures <= self.excused {
            self.full_successes = self.full_successes.saturating_add(1);
            if self.full_successes >= CONVINCING_SUCCESSES {
                (self.is_on_trial, self.wrong_excuses) = (false, 0);
            }
            return;
        }
        self.divided_successes = self.divided_successes.saturating_add(1);
        let needed = CONVINCING_SUCCESSES * GROUPS.pow(self.wrong_excuses.saturating_sub(1));
        if !self.suspects_record || self.divided_successes >= needed {
            (self.excused, self.is_on_trial) = (earlier_failures, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_are_full_after_one_success_unless_a_bad_record_is_likely() {
        for (failed_calls, short_calls) in [(0, 1), (3, 16), (8, 1)] {
            let mut sizes = RetrySizes::default();
            (0..failed_calls).for_each(|_| sizes.count(Some(4), true));
            for _ in 0..short_calls {
                assert_eq!(sizes.limit(5, 1000), 1);
                sizes.count(Some(5), false);
            }
            assert_eq!([2, 5, 6].map(|attempt| sizes.limit(attempt, 1000)), [1000, 1000, 125]);
        }
    }

    #[test]
    fn bad_records_are_alone_after_a_few_attempts_however_many_there_are() {
        for distance in [10, 100, 999, 20_000] {
            let (mut sizes, mut open) = (RetrySizes::default(), Vec::from_iter(0..20_000));
            let is_bad = |record: &usize| record % distance == distance / 2;
            for attempt in 1..=5 {
                let mut due = std::mem::take(&mut open);
                while !due.is_empty() {
                    let call = Vec::from_iter(due.drain(..sizes.limit(attempt, 1000).min(due.len())));
                    let has_failed = call.iter().any(is_bad);
                    sizes.count(Some(attempt), has_failed);
                    open.extend(call.into_iter().filter(|_| has_failed));
                }
            }
            assert_eq!(open.len(), open.iter().filter(|record| is_bad(record)).count(), "{distance}");
        }
    }
}
