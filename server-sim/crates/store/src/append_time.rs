//! Append times, and what they say after a clock was wrong.
//!
//! An append time is max(previous time of the shard, clock), so that times ascend although clocks step back a little. A previous
//! time that is ahead of the clock by more than [`MAX_CLOCK_SKEW_MS`] does not count: a clock was ahead when it was given, and one second of
//! that must not date a shard for years. So times step back behind such a batch, and whatever searches by time or removes by age
//! asks [`is_ahead`].
//!
//! A clock that is behind is as likely as one that is ahead. So a low time alone never makes the batches before it old: data would
//! be removed for it. A time that is ahead of the present one is certainly wrong; only such times are passed over.

/// How far a time may be ahead of a clock and still count, in milliseconds. Clocks are set back by less in normal operation, and
/// the clocks of a cluster differ by less.
pub const MAX_CLOCK_SKEW_MS: u64 = 10_000;

/// A clock that tells less was never set: 1 January 2024, in milliseconds since 1970. Machines without a battery start in 1970.
const MIN_VALID_TIME_MS: u64 = 1_704_067_200_000;

/// Whether `time_ms` was given by a clock that was ahead, as `now_ms` tells. A clock that was never set tells nothing.
pub fn is_ahead(time_ms: u64, now_ms: u64) -> bool {
    now_ms >= MIN_VALID_TIME_MS && time_ms > now_ms.saturating_add(MAX_CLOCK_SKEW_MS)
}

/// Append time of the batch behind one of `previous_ms`. `latest_ms` is `now_ms`, or what another clock tells if that is more:
/// `previous_ms` counts unless it is ahead of both.
pub fn append_time(previous_ms: u64, now_ms: u64, latest_ms: u64) -> u64 {
    if is_ahead(previous_ms, latest_ms) { now_ms } else { previous_ms.max(now_ms) }
}

#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_CLOCK_SKEW_MS`")]
pub const STEP_MS: u64 = MAX_CLOCK_SKEW_MS;

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const YEAR: u64 = 365 * 86_400_000;

    #[test]
    fn times_do_not_follow_a_clock_that_steps_back_a_little() {
        assert_eq!(append_time(NOW, NOW + 7, NOW + 7), NOW + 7);
        assert_eq!(append_time(NOW, NOW - MAX_CLOCK_SKEW_MS, NOW - MAX_CLOCK_SKEW_MS), NOW);
    }

    #[test]
    fn one_time_that_is_ahead_does_not_date_what_follows() {
        for ahead in [MAX_CLOCK_SKEW_MS + 1, 10 * YEAR, u64::MAX - NOW] {
            assert_eq!(append_time(NOW + ahead, NOW, NOW), NOW);
        }
    }

    #[test]
    fn a_clock_that_was_never_set_dates_nothing_back() {
        assert_eq!(append_time(NOW, 5_000, 5_000), NOW);
    }

    #[test]
    fn a_clock_that_is_behind_another_one_dates_nothing_back() {
        assert_eq!(append_time(NOW, NOW - YEAR, NOW), NOW);
        assert_eq!(append_time(NOW + YEAR, NOW - YEAR, NOW), NOW - YEAR);
    }
}
