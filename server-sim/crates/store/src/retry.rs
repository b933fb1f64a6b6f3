//! How long a call of a store that fails is made again.

use crate::Backoff;
use rand::Rng as _;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// From the first failure on. The task stands still meanwhile; after it the run ends and a later one goes on.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const FIRST_DELAY: Duration = Duration::from_millis(50);
const MAX_DELAY: Duration = Duration::from_secs(5);

/// The tries of one call.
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
    /// To be called after a failure: waits for the next try, or says that there is none.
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
    async fn a_call_is_made_again_for_a_minute() {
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
