//! The retry policy for failed store calls.

use crate::Backoff;
use rand::Rng as _;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Total retry time, from the first failure. The task is blocked meanwhile. After that, its run fails.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const FIRST_DELAY: Duration = Duration::from_millis(50);
const MAX_DELAY: Duration = Duration::from_secs(5);

/// Retries one call for up to a minute, with exponential back-off and jitter.
#[derive(Debug)]
pub struct Retry {
    first_failure: Option<Instant>,
    backoff: Backoff,
}

impl Default for Retry {
    fn default() -> Self {
        Retry { first_failure: None, backoff: Backoff::new(FIRST_DELAY, MAX_DELAY) }
    }
}

impl Retry {
    /// Waits for the next attempt after a failure. Returns false if the time is used up.
    pub async fn again(&mut self) -> bool {
        let first = *self.first_failure.get_or_insert_with(Instant::now);
        let wait = self.backoff.next_delay();
        if first.elapsed() + wait > RETRY_TIMEOUT {
            return false;
        }
        let share = rand::rng().random_range(0.5..=1.0);
        sleep(wait.mul_f64(share)).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn retries_continue_for_a_minute() {
        let begin = Instant::now();
        let mut retry = Retry::default();
        let mut failures = 1;
        while retry.again().await {
            failures += 1;
        }
        let took = begin.elapsed();
        assert!(took > Duration::from_secs(50) && took <= RETRY_TIMEOUT, "{took:?}");
        assert!((15..30).contains(&failures), "{failures}");
    }
}
