//! Hedges the creation of a consumer.
//!
//! NATS places a consumer on a random replica of its stream, including a frozen one, which never responds. A node needs
//! a consumer for each lane, so some of them would wait for several timeouts in a row.

use futures::future::select_ok;
use std::time::Duration;
use tokio::time::sleep;

/// Interval between two attempts.
const HEDGE_DELAY: Duration = Duration::from_millis(500);
/// Maximum number of additional attempts. They all start before the first one times out.
const MAX_HEDGES: u32 = 3;

/// Calls `create`, and calls it again at intervals while it has no outcome. Returns the earliest success, or the error
/// of the first attempt. The consumers of the other attempts expire, because they have no subscriber.
pub(crate) async fn hedged<T, E, F: Future<Output = Result<T, E>>>(create: impl Fn() -> F) -> Result<T, E> {
    let create = &create;
    let hedges = select_ok((1..=MAX_HEDGES).map(|number| {
        Box::pin(async move {
            sleep(HEDGE_DELAY * number).await;
            create().await
        })
    }));
    tokio::select! {
        biased;
        outcome = create() => outcome,
        Ok((created, _)) = hedges => Ok(created),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use tokio::time::Instant;

    /// Takes the duration in milliseconds and the success of each attempt. Returns the number of the deciding attempt,
    /// the number of attempts and the elapsed milliseconds.
    async fn run(attempts: &[(u64, bool)]) -> (Result<usize, usize>, usize, u128) {
        let (started, count) = (Instant::now(), Cell::new(0));
        let outcome = hedged(|| {
            let number = count.replace(count.get() + 1);
            let (millis, succeeds) = attempts[number];
            async move {
                sleep(Duration::from_millis(millis)).await;
                if succeeds { Ok(number) } else { Err(number) }
            }
        })
        .await;
        (outcome, count.get(), started.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_unanswered_creation_is_repeated_before_its_timeout() {
        let (created, refused, slow, lost) = ((10, true), (10, false), (1900, true), (2000, false));
        assert_eq!(run(&[created]).await, (Ok(0), 1, 10));
        assert_eq!(run(&[refused]).await, (Err(0), 1, 10));
        assert_eq!(run(&[lost, lost, created]).await, (Ok(2), 3, 1010));
        assert_eq!(run(&[slow, refused, refused, refused]).await, (Ok(0), 4, 1900));
        assert_eq!(run(&[lost; 4]).await, (Err(0), 4, 2000));
    }
}
