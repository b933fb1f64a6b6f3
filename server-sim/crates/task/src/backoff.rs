//! The back-off of a task after a failure.

use hstream_store::Backoff;
use std::time::Duration;

/// Delay after the first failure. It doubles with each further failure.
const FIRST_DELAY: Duration = Duration::from_secs(1);

/// Returns the delay after `failures` consecutive failures, at most `longest`.
///
/// `chance` is a random number from 0 to 1. It adds jitter, so that tasks that failed together do
/// not all restart together.
pub fn backoff_delay(failures: u32, longest: Duration, chance: f64) -> Duration {
    // Jitter removes at most half of the delay.
    Backoff::new(FIRST_DELAY, longest).delay_after(failures).mul_f64(0.5 + chance.clamp(0.0, 1.0) / 2.0)
}
