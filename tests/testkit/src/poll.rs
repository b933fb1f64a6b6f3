//! Polls a condition with a deadline.

use std::{fmt::Display, future::Future, time::Duration};
use tokio::time::{Instant, sleep};

/// The only upper bound on time that a test on the real clock may use. It detects a hang, and says nothing about speed.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(120);

/// The pause between checks doubles from this value up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(10);

/// The result of one check. `true`, `Some` and `Ok` end the wait. The last `Err` is shown if the deadline passes.
pub trait Checked {
    /// The value that the wait returns.
    type Value;

    /// Returns the value.
    ///
    /// # Errors
    /// If the wait continues. The text describes the current state, if the check has reported it.
    fn into_value(self) -> Result<Self::Value, Option<String>>;
}

impl Checked for bool {
    type Value = ();

    fn into_value(self) -> Result<(), Option<String>> {
        self.then_some(()).ok_or(None)
    }
}

impl<T> Checked for Option<T> {
    type Value = T;

    fn into_value(self) -> Result<T, Option<String>> {
        self.ok_or(None)
    }
}

impl<T, E: Display> Checked for Result<T, E> {
    type Value = T;

    fn into_value(self) -> Result<T, Option<String>> {
        self.map_err(|state| Some(state.to_string()))
    }
}

/// Calls `check` every few milliseconds until it succeeds, for at most `deadline` on tokio's clock.
///
/// # Panics
/// If the deadline passes. The message includes `what`.
pub async fn eventually<C, F, Fut>(what: &str, deadline: Duration, mut check: F) -> C::Value
where
    C: Checked,
    F: FnMut() -> Fut,
    Fut: Future<Output = C>,
{
    let (began, mut wait) = (Instant::now(), Wait::new(what, deadline));
    loop {
        let pause = match check().await.into_value() {
            Ok(value) => return value,
            Err(state) => wait.next_pause(began.elapsed(), state),
        };
        sleep(pause).await;
    }
}

/// Like [`eventually`], for an async closure that changes the variables that it captures.
///
/// # Panics
/// If the deadline passes.
pub async fn eventually_mut<C: Checked>(
    what: &str,
    deadline: Duration,
    mut check: impl AsyncFnMut() -> C,
) -> C::Value {
    let (began, mut wait) = (Instant::now(), Wait::new(what, deadline));
    loop {
        let pause = match check().await.into_value() {
            Ok(value) => return value,
            Err(state) => wait.next_pause(began.elapsed(), state),
        };
        sleep(pause).await;
    }
}

/// Like [`eventually`], but blocks the thread and uses the system's clock. It needs no runtime.
///
/// # Panics
/// If the deadline passes.
pub fn eventually_blocking<C: Checked>(
    what: &str,
    deadline: Duration,
    mut check: impl FnMut() -> C,
) -> C::Value {
    let (began, mut wait) = (std::time::Instant::now(), Wait::new(what, deadline));
    loop {
        match check().into_value() {
            Ok(value) => return value,
            Err(state) => std::thread::sleep(wait.next_pause(began.elapsed(), state)),
        }
    }
}

/// The deadline and the back-off of one wait.
struct Wait<'a> {
    what: &'a str,
    deadline: Duration,
    pause: Duration,
}

impl<'a> Wait<'a> {
    fn new(what: &'a str, deadline: Duration) -> Self {
        Wait { what, deadline, pause: FIRST_PAUSE }
    }

    /// Returns the pause after a failed check, or panics if the deadline has passed.
    fn next_pause(&mut self, elapsed: Duration, state: Option<String>) -> Duration {
        let Wait { what, deadline, pause } = *self;
        let state = state.map(|state| format!(": {state}")).unwrap_or_default();
        assert!(elapsed < deadline, "{what} did not happen within {deadline:?}{state}");
        self.pause = MAX_PAUSE.min(pause * 2);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn returns_the_first_value() {
        let mut left = 3;
        let value = eventually("counting down", HANG_TIMEOUT, || {
            left -= 1;
            let value = (left == 0).then_some("done");
            async move { value }
        })
        .await;
        assert_eq!(value, "done");
    }

    #[tokio::test]
    #[should_panic(expected = "the sun did not happen within 20ms")]
    async fn timeout_panic_names_the_awaited_condition() {
        eventually("the sun", Duration::from_millis(20), || async { None::<()> }).await;
    }

    #[tokio::test]
    async fn check_may_change_its_captured_variables() {
        let mut checks = 0;
        eventually_mut("the third check", HANG_TIMEOUT, async || {
            checks += 1;
            checks == 3
        })
        .await;
        assert_eq!(checks, 3);
    }

    #[test]
    #[should_panic(expected = "the sun did not happen within 20ms: it rains")]
    fn timeout_panic_shows_the_last_error() {
        eventually_blocking("the sun", Duration::from_millis(20), || Err::<(), _>("it rains"));
    }
}
