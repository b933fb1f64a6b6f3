//! How long a task waits after a failure.

use hstream_store::Backoff;
use std::time::Duration;

/// Pause after the first failure; it doubles with each further one.
const FIRST_DELAY: Duration = Duration::from_secs(1);

/// The pause after so many failures in a row, at most `longest`. `chance` is a random number from 0 to 1, so that tasks that failed
/// together do not all come back together.
pub fn backoff_delay(failures: u32, longest: Duration, chance: f64) -> Duration {
    // At least half of it.
    Backoff::new(FIRST_DELAY, longest).delay_after(failures).mul_f64(0.5 + chance.clamp(0.0, 1.0) / 2.0)
}
