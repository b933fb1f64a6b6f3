//! The system's wall-clock time.

use std::cell::Cell;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

thread_local! {
    /// An instant of tokio's clock and its simulated time since the Unix epoch.
    static SIMULATED: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

/// Returns the milliseconds since the Unix epoch, or 0 if the clock is earlier.
pub fn now_ms() -> u64 {
    let since = match SIMULATED.get() {
        Some((instant, since)) => since + instant.elapsed(),
        None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
    };
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Makes [`now_ms`] on this thread continue from `start_ms` and follow tokio's clock, for simulations.
pub fn follow_tokio_clock(start_ms: u64) {
    SIMULATED.set(Some((Instant::now(), Duration::from_millis(start_ms))));
}
