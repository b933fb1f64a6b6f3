//! Throttles schema changes, because each one restarts the destination.

use hstream_store::Backoff;
use std::time::Duration;
use tokio::time::Instant;

/// Sample size before the first start.
pub(super) const FIRST_SAMPLE_RECORDS: usize = 1000;
/// Maximum sample size.
const MAX_SAMPLE_RECORDS: usize = 1_000_000;
/// Delays before the second and later restarts.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// The back-off resets after the schema has been stable for this long.
const RESET_AFTER: Duration = Duration::from_secs(600);

/// Back-off for repeated schema changes. Each change waits longer, so that more records arrive, and
/// samples more of them.
#[derive(Debug, Default)]
pub(super) struct SchemaThrottle {
    times: u32,
    last: Option<Instant>,
}

impl SchemaThrottle {
    /// Registers a schema change, and returns the delay and the sample size.
    pub fn grow(&mut self, now: Instant) -> (Duration, usize) {
        if self.last.is_none_or(|last| now >= last + RESET_AFTER) {
            self.times = 0;
        }
        let pause = match self.times {
            0 => Duration::ZERO,
            times => BACKOFF.delay_after(times),
        };
        self.times += 1;
        self.last = Some(now + pause);
        (
            pause,
            FIRST_SAMPLE_RECORDS.saturating_mul(10_usize.saturating_pow(self.times)).min(MAX_SAMPLE_RECORDS),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_schema_growth_increases_the_pause_and_the_sample() {
        let mut throttle = SchemaThrottle::default();
        let mut now = Instant::now();
        let mut grow = |after: u64| {
            now += Duration::from_secs(after);
            let (pause, sample) = throttle.grow(now);
            now += pause;
            (pause.as_secs(), sample)
        };
        assert_eq!(grow(0), (0, 10_000));
        assert_eq!(grow(5), (1, 100_000));
        assert_eq!(grow(5), (2, 1_000_000));
        assert_eq!([grow(5), grow(5), grow(5), grow(5), grow(5)].map(|(pause, _)| pause), [4, 8, 16, 32, 60]);
        assert_eq!(grow(599), (60, 1_000_000));
        assert_eq!(grow(600), (0, 10_000));
    }
}
