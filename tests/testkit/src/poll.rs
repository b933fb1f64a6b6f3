//! Polls a condition with a deadline.

use std::{future::Future, time::Duration};
use tokio::time::{Instant, sleep};

/// Calls `check` every few milliseconds until it returns a value, for at most `deadline`.
///
/// # Panics
/// If the deadline passes. The message includes `what`.
pub async fn eventually<T, F, Fut>(what: &str, deadline: Duration, mut check: F) -> T
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Option<T>>,
{
    let end = Instant::now() + deadline;
    loop {
        if let Some(value) = check().await {
            return value;
        }
        assert!(Instant::now() < end, "{what} did not happen within {deadline:?}");
        sleep(Duration::from_millis(10)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn returns_the_first_value() {
        let mut left = 3;
        let value = eventually("counting down", Duration::from_secs(5), || {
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
}
