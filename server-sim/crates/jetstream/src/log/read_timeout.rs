//! Chooses how long a direct read waits for its first response. It performs no I/O.
//!
//! NATS sends each direct read to a random replica, including a frozen one. The first sign of such a replica is
//! usually a consumer without heartbeats. Another is a request that gets no response while its retry gets one at once.
//! If no short attempt of a read succeeds, the servers are slow instead, and get no more extra requests.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// A request without a response for this long is lost, unless the response is queued behind others.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same limit while a replica seems frozen.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);
/// Number of attempts of one read that may use the short timeout. A long attempt still fits into the default 4 s.
const MAX_SHORT_ATTEMPTS: usize = 10;
/// How long the short timeout applies after the last sign of a frozen replica.
const SUSPICION_DURATION: Duration = Duration::from_secs(30);
/// With the recommended route pings, NATS disconnects a frozen server in half this time.
const WARNING_DELAY: Duration = Duration::from_secs(20);

/// The first and the last sign of a frozen replica.
#[derive(Debug, Clone, Copy)]
struct Suspicion {
    first: Instant,
    last: Instant,
}

impl Suspicion {
    fn is_current(&self, now: Instant) -> bool {
        now < self.last + SUSPICION_DURATION
    }
}

/// The timeout of one connection's direct reads.
#[derive(Debug, Default)]
pub struct ReadTimeout {
    suspicion: Mutex<Option<Suspicion>>,
}

impl ReadTimeout {
    /// Returns the timeout for the next attempt of a read that has lost this many requests.
    pub fn of_attempt(&self, losses: usize, now: Instant) -> Duration {
        let is_short =
            losses < MAX_SHORT_ATTEMPTS && self.suspicion.lock().is_some_and(|one| one.is_current(now));
        if is_short { SHORT_TIMEOUT } else { RESPONSE_TIMEOUT }
    }

    /// Records that the heartbeats of a consumer have stopped.
    pub fn observe_silence(&self, now: Instant) {
        let mut suspicion = self.suspicion.lock();
        *suspicion =
            suspicion.filter(|one| one.is_current(now)).or(Some(Suspicion { first: now, last: now }));
    }

    /// Records that one read has lost this many requests.
    pub fn observe_losses(&self, losses: usize) {
        if losses == MAX_SHORT_ATTEMPTS {
            *self.suspicion.lock() = None;
        }
    }

    /// Records that the retry of a lost request, sent at `sent`, has succeeded. Returns true, once per suspicion, if
    /// NATS should have disconnected the replica by now.
    pub fn observe_retry(&self, sent: Instant, now: Instant) -> bool {
        if now >= sent + SHORT_TIMEOUT {
            return false;
        }
        let mut suspicion = self.suspicion.lock();
        let Suspicion { first, last } =
            suspicion.filter(|one| one.is_current(now)).unwrap_or(Suspicion { first: now, last: now });
        *suspicion = Some(Suspicion { first, last: last.max(now) });
        (last..now).contains(&(first + WARNING_DELAY))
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

    #[test]
    fn a_silent_consumer_shortens_the_attempts_until_the_servers_prove_slow() {
        let (timeout, now) = (ReadTimeout::default(), Instant::now());
        timeout.observe_silence(now);
        timeout.observe_losses(MAX_SHORT_ATTEMPTS - 1);
        assert_eq!(timeout.of_attempt(0, now), SHORT_TIMEOUT);
        timeout.observe_losses(MAX_SHORT_ATTEMPTS);
        assert_eq!(timeout.of_attempt(0, now), RESPONSE_TIMEOUT);
    }

    #[test]
    fn a_lasting_suspicion_is_reported_once() {
        let (timeout, start) = (ReadTimeout::default(), Instant::now());
        let reported = [0, 10, 21, 22, 100, 125].map(|secs| {
            let now = start + Duration::from_secs(secs);
            timeout.observe_retry(now, now)
        });
        assert_eq!(reported, [false, false, true, false, false, true]);
    }
}
