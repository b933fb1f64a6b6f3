//! The clock for retention, which distrusts sudden forward jumps.
//!
//! Deletion is irreversible, and a wall clock that jumps ahead may soon be corrected. A jump is accepted only
//! after it has lasted an hour. Until then, time advances by the monotonic clock.

use std::time::Duration;
use tokio::time::Instant;

/// Jumps up to this size are accepted immediately. Batches then expire that much earlier.
const MAX_TRUSTED_JUMP: Duration = Duration::from_secs(300);
/// A larger jump is accepted after it has lasted this long.
const JUMP_CONFIRMATION_TIME: Duration = Duration::from_secs(3600);

/// A clock that follows forward jumps of the wall clock with a delay.
#[derive(Debug)]
pub struct RetentionClock {
    /// The last accepted wall time, and when it was read.
    accepted: (u64, Instant),
    ahead_since: Option<Instant>,
}

impl RetentionClock {
    /// Creates a clock that starts at the given wall time.
    pub fn new(reported_ms: u64) -> RetentionClock {
        RetentionClock { accepted: (reported_ms, Instant::now()), ahead_since: None }
    }

    /// Returns the time for retention in milliseconds, given the current wall time.
    pub fn time_ms(&mut self, reported_ms: u64) -> u64 {
        let (believed_ms, at) = self.accepted;
        let expected_ms = believed_ms.saturating_add(millis(at.elapsed()));
        if reported_ms > expected_ms.saturating_add(millis(MAX_TRUSTED_JUMP)) {
            let since = *self.ahead_since.get_or_insert_with(|| {
                tracing::warn!(
                    ahead = ?Duration::from_millis(reported_ms - expected_ms),
                    "the clock jumped ahead; retention ignores the jump for the next hour"
                );
                Instant::now()
            });
            if since.elapsed() < JUMP_CONFIRMATION_TIME {
                return expected_ms;
            }
        }
        *self = RetentionClock::new(reported_ms);
        reported_ms
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;
    const DAY: u64 = 24 * 60 * MINUTE;

    #[tokio::test(start_paused = true)]
    async fn temporary_forward_jump_is_ignored() {
        let mut clock = RetentionClock::new(DAY);
        for minute in 1..=50 {
            tokio::time::advance(Duration::from_millis(MINUTE)).await;
            let right = DAY + minute * MINUTE;
            let ahead = if (10..40).contains(&minute) { 365 * DAY } else { 0 };
            assert_eq!(clock.time_ms(right + ahead), right, "minute {minute}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn forward_jump_is_accepted_after_an_hour() {
        let mut clock = RetentionClock::new(DAY);
        for minute in 0..=70 {
            let reported = 2 * DAY + minute * MINUTE;
            let time = if minute < 60 { DAY + minute * MINUTE } else { reported };
            assert_eq!(clock.time_ms(reported), time, "minute {minute}");
            tokio::time::advance(Duration::from_millis(MINUTE)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn backward_jump_is_accepted_at_once() {
        let mut clock = RetentionClock::new(2 * DAY);
        assert_eq!(clock.time_ms(DAY), DAY);
        assert_eq!(clock.time_ms(DAY + MINUTE), DAY + MINUTE);
    }
}
