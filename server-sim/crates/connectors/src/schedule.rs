//! When the next run of a connector begins.

use super::run::{End, Failure};
use hstream_task::backoff_delay;
use std::time::Duration;

/// Longest pause after a failure.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);
/// Pause behind a run that has stopped although it was not told to.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The pause between the end of a run and the next one; `None` if none follows before the connector's user says something.
///
/// `advanced` is whether the next run begins further ahead. `interval` is the pause behind a complete one. `failures` counts runs
/// that failed one after the other without any progress. `chance` is a random number from 0 to 1, so that connectors that failed
/// together do not all come back together.
pub(super) fn delay_after(
    outcome: &Result<End, Failure>,
    advanced: bool,
    interval: Option<Duration>,
    failures: &mut u32,
    chance: f64,
) -> Option<Duration> {
    if advanced || outcome.is_ok() {
        *failures = 0;
    }
    match outcome {
        Ok(End::Completed) => return interval,
        Ok(End::Stopped) => return Some(RESTART_DELAY),
        Err(_) => *failures = failures.saturating_add(1),
    }
    let pause = backoff_delay(*failures, MAX_RETRY_DELAY, chance);
    outcome.as_ref().is_err_and(|failure| !failure.final_).then_some(pause)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn failures_are_tried_again_after_longer_and_longer_pauses() {
        let failed = Err(Failure::passing("it died"));
        let mut failures = 0;
        let mut after = |advanced, chance| delay_after(&failed, advanced, None, &mut failures, chance);
        let pauses: Vec<_> = (0..11).map(|_| after(false, 1.0)).collect();
        let expected = [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300];
        assert_eq!(pauses, expected.map(|seconds| Some(SECOND * seconds)));
        assert_eq!(after(false, 0.0), Some(SECOND * 150));
        // One that got further before it failed begins anew.
        assert_eq!(after(true, 1.0), Some(SECOND));
        assert_eq!(failures, 1);
        assert_eq!(delay_after(&failed, false, None, &mut u32::MAX.clone(), 1.0), Some(MAX_RETRY_DELAY));
    }

    #[test]
    fn what_cannot_get_better_by_itself_is_not_tried_again() {
        let (failed, mut failures) = (Err(Failure::lasting("no such user")), 0);
        assert_eq!(delay_after(&failed, true, Some(SECOND), &mut failures, 0.5), None);
        assert_eq!(failures, 1);
    }

    #[test]
    fn one_run_is_enough_unless_an_interval_is_asked_for() {
        let mut failures = 3;
        for (end, interval, pause) in [
            (End::Completed, None, None),
            (End::Completed, Some(SECOND * 60), Some(SECOND * 60)),
            (End::Stopped, None, Some(RESTART_DELAY)),
        ] {
            assert_eq!(delay_after(&Ok(end), true, interval, &mut failures, 0.5), pause, "{end:?}");
        }
        assert_eq!(failures, 0);
    }
}
