//! Assigns append times and detects those that came from a wrong clock.
//!
//! An append time is the maximum of the shard's previous append time and the clock, so times ascend even if
//! the clock steps back slightly. A previous time more than [`MAX_CLOCK_SKEW_MS`] ahead of the clock is
//! ignored. Otherwise a clock that was briefly years ahead would affect the shard for years. Times can
//! therefore decrease after such a batch, and searches by time and retention must check [`is_ahead`].
//!
//! A clock is as likely to be behind as ahead. A low time alone therefore never makes earlier batches count
//! as old, which would delete data. Only times in the future are certainly wrong, and only those are ignored.

/// How far a time can be ahead of the clock and still be trusted, in milliseconds.
///
/// Normal clock corrections and the skew within a cluster are smaller.
pub const MAX_CLOCK_SKEW_MS: u64 = 10_000;

/// 1 January 2024. An earlier time means that the clock was never set, as on a machine without a battery.
const MIN_VALID_TIME_MS: u64 = 1_704_067_200_000;

/// Returns whether `time_ms` is too far ahead of `now_ms` to be right. False if the clock was never set.
pub fn is_ahead(time_ms: u64, now_ms: u64) -> bool {
    now_ms >= MIN_VALID_TIME_MS && time_ms > now_ms.saturating_add(MAX_CLOCK_SKEW_MS)
}

/// Returns the append time for the batch that follows one appended at `previous_ms`.
///
/// `latest_ms` is the later of `now_ms` and the time of any other known clock. `previous_ms` is ignored if it
/// is ahead of `latest_ms`.
pub fn append_time(previous_ms: u64, now_ms: u64, latest_ms: u64) -> u64 {
    if is_ahead(previous_ms, latest_ms) { now_ms } else { previous_ms.max(now_ms) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const YEAR: u64 = 365 * 86_400_000;

    #[test]
    fn append_time_ignores_a_small_backward_clock_step() {
        assert_eq!(append_time(NOW, NOW + 7, NOW + 7), NOW + 7);
        assert_eq!(append_time(NOW, NOW - MAX_CLOCK_SKEW_MS, NOW - MAX_CLOCK_SKEW_MS), NOW);
    }

    #[test]
    fn future_time_does_not_carry_over_to_later_appends() {
        for ahead in [MAX_CLOCK_SKEW_MS + 1, 10 * YEAR, u64::MAX - NOW] {
            assert_eq!(append_time(NOW + ahead, NOW, NOW), NOW);
        }
    }

    #[test]
    fn unset_clock_does_not_backdate_appends() {
        assert_eq!(append_time(NOW, 5_000, 5_000), NOW);
    }

    #[test]
    fn lagging_clock_does_not_backdate_appends() {
        assert_eq!(append_time(NOW, NOW - YEAR, NOW), NOW);
        assert_eq!(append_time(NOW + YEAR, NOW - YEAR, NOW), NOW - YEAR);
    }
}
