//! Exponential back-off, shared by the server's crates.

use std::time::Duration;

/// A sequence of delays that double up to a maximum. The caller sleeps, and decides when to give up.
///
/// ```
/// use hstream_store::Backoff;
/// use std::time::Duration;
///
/// let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(150));
/// assert_eq!([(); 4].map(|()| backoff.next_delay().as_millis()), [50, 100, 150, 150]);
/// backoff.reset();
/// assert_eq!(backoff.next_delay().as_millis(), 50);
/// ```
#[derive(Debug, Clone)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a back-off whose delays start at `first` and never exceed `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// Counts a failure and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.delay_after(self.failures)
    }

    /// Counts a failure and sleeps until the next attempt.
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.next_delay()).await;
    }

    /// Returns the delay after `failures` consecutive failures, for callers that keep their own count.
    pub fn delay_after(&self, failures: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(self.max)
    }

    /// Starts again at the first delay. Call this after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_stays_at_the_maximum_after_any_number_of_failures() {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
        let delays = [0, 1, 2, 9, 10, 64, u32::MAX].map(|failures| backoff.delay_after(failures).as_secs());
        assert_eq!(delays, [1, 1, 2, 256, 300, 300, 300]);
    }
}
