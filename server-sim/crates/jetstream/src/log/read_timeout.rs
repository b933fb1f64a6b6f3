//! Chooses how long a direct read waits for its first response. It performs no I/O.
//!
//! NATS sends each direct read to a random replica, including a frozen one. The sign of such a replica is a request that
//! gets no response while its retry gets one at once. Slow servers do not show this sign, so they get no extra requests.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// A request without a response for this long is lost, unless the response is queued behind others.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same limit while a replica seems frozen.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);
/// Number of attempts of one read that may use the short timeout.
const MAX_SHORT_ATTEMPTS: usize = 5;
/// How long the short timeout applies after the last sign of a frozen replica.
const SUSPICION_DURATION: Duration = Duration::from_secs(30);

/// The timeout of one connection's direct reads.
#[derive(Debug, Default)]
pub struct ReadTimeout {
    short_until: Mutex<Option<Instant>>,
}

impl ReadTimeout {
    /// Returns the timeout for an attempt, counted from 0.
    pub fn of_attempt(&self, attempt: usize, now: Instant) -> Duration {
        let is_short =
            attempt < MAX_SHORT_ATTEMPTS && self.short_until.lock().is_some_and(|until| now < until);
        if is_short { SHORT_TIMEOUT } else { RESPONSE_TIMEOUT }
    }

    /// Records that the retry of a lost request, sent at `sent`, has succeeded.
    pub fn observe_retry(&self, sent: Instant, now: Instant) {
        if now < sent + SHORT_TIMEOUT {
            *self.short_until.lock() = Some(now + SUSPICION_DURATION);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fast_retry_shortens_the_first_attempts_for_a_while() {
        let (timeout, now) = (ReadTimeout::default(), Instant::now());
        timeout.observe_retry(now, now + SHORT_TIMEOUT);
        assert_eq!(timeout.of_attempt(0, now), RESPONSE_TIMEOUT, "all servers are slow");
        timeout.observe_retry(now, now);
        assert_eq!(timeout.of_attempt(MAX_SHORT_ATTEMPTS - 1, now), SHORT_TIMEOUT);
        assert_eq!(timeout.of_attempt(MAX_SHORT_ATTEMPTS, now), RESPONSE_TIMEOUT);
        assert_eq!(timeout.of_attempt(0, now + SUSPICION_DURATION), RESPONSE_TIMEOUT);
    }
}
