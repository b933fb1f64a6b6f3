//! A sleep that tolerates stalls of this process.

use std::time::Duration;
use tokio::time::sleep;

/// Number of steps in [`sleep_excluding_stalls`].
const SLEEP_STEPS: u32 = 5;

/// Sleeps for `time`, not counting the time for which this process was stalled. An overloaded or suspended
/// client also reads responses and runs its own tasks late, and must not treat that as a timeout.
pub(crate) async fn sleep_excluding_stalls(time: Duration) {
    for _ in 0..SLEEP_STEPS {
        sleep(time / SLEEP_STEPS).await;
    }
}
