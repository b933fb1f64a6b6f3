//! How long a task waits after a failure.

use std::time::Duration;

/// Pause after the first failure; it doubles with each further one.
const FIRST: Duration = Duration::from_secs(1);

/// The pause after so many failures in a row, at most `longest`. `chance` is a random number from 0 to 1, so that tasks that failed
/// together do not all come back together.
pub fn growing_pause(failures: u32, longest: Duration, chance: f64) -> Duration {
    let doubled = 2_u32.saturating_pow(failures.saturating_sub(1).min(16));
    // At least half of it.
    FIRST.saturating_mul(doubled).min(longest).mul_f64(0.5 + chance.clamp(0.0, 1.0) / 2.0)
}
