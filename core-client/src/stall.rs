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

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test(start_paused = true)]
    async fn time_in_which_the_client_itself_was_stopped_does_not_count() {
        let time = Duration::from_millis(500);
        let waiting = sleep_excluding_stalls(time);
        tokio::pin!(waiting);
        for _ in 0..SLEEP_STEPS - 1 {
            assert!(waiting.as_mut().now_or_never().is_none());
            tokio::time::advance(Duration::from_secs(60)).await;
        }
        assert!(waiting.as_mut().now_or_never().is_none());
        tokio::time::advance(time / SLEEP_STEPS).await;
        assert!(waiting.now_or_never().is_some());
    }
}
