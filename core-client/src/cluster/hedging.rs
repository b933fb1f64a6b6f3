//! Hedged requests, which avoid waiting for a slow node.

use crate::error::{Error, Result};
use futures::{StreamExt as _, stream::FuturesUnordered};
use std::time::Duration;

/// Asks each candidate in order and returns the first success. The next request starts after a failure or
/// after `hedge_delay`; earlier requests keep running.
///
/// # Errors
/// If all candidates fail, their errors in the order of failure. Empty if there was no candidate.
pub(super) async fn first_response<A, T, F, Fut>(
    all: Vec<A>,
    hedge_delay: Duration,
    ask: F,
) -> Result<(A, T), Vec<(A, Error)>>
where
    A: Clone,
    F: Fn(A) -> Fut,
    Fut: Future<Output = Result<T>>,
{
    let mut waiting = all.into_iter();
    let mut asked = FuturesUnordered::new();
    let mut failures = Vec::new();
    loop {
        match waiting.next() {
            Some(next) => {
                let answer = ask(next.clone());
                asked.push(async move { (next, answer.await) });
                if hedge_delay.is_zero() {
                    continue;
                }
            }
            None if asked.is_empty() => return Err(failures),
            None => {}
        }
        tokio::select! {
            biased;
            Some((one, answer)) = asked.next() => match answer {
                Ok(answer) => return Ok((one, answer)),
                Err(error) => failures.push((one, error)),
            },
            () = tokio::time::sleep(hedge_delay), if waiting.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;
    use tokio::time::Instant;

    const HEDGE_DELAY: Duration = Duration::from_secs(1);

    /// Waits that many milliseconds, then fails for an even number and succeeds for an odd one.
    async fn ask(number: u64) -> Result<u64> {
        tokio::time::sleep(Duration::from_millis(number)).await;
        if number % 2 == 1 { Ok(number) } else { Err(Error::new(ErrorKind::Unavailable, "x")) }
    }

    #[tokio::test(start_paused = true)]
    async fn next_request_starts_after_a_failure_or_the_hedge_delay() {
        let started = Instant::now();
        let (_, answer) = first_response(vec![20, 9_001, 31], HEDGE_DELAY, ask).await.unwrap();
        assert_eq!(answer, 31);
        assert_eq!(started.elapsed().as_millis(), 20 + 1000 + 31);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_first_request_can_still_win() {
        let (_, answer) = first_response(vec![1_501, 4_001], HEDGE_DELAY, ask).await.unwrap();
        assert_eq!(answer, 1_501);
    }

    #[tokio::test(start_paused = true)]
    async fn zero_hedge_delay_starts_all_requests_at_once() {
        let started = Instant::now();
        let all = (1..=100).map(|number| number * 2).chain([51]).collect();
        let (_, answer) = first_response(all, Duration::ZERO, ask).await.unwrap();
        assert_eq!(answer, 51);
        assert_eq!(started.elapsed().as_millis(), 51);
    }

    #[tokio::test(start_paused = true)]
    async fn all_errors_are_returned_when_every_request_fails() {
        let failures = first_response(vec![40, 20], HEDGE_DELAY, ask).await.unwrap_err();
        assert_eq!(failures.iter().map(|(number, _)| *number).collect::<Vec<_>>(), [40, 20]);
        assert!(first_response(Vec::new(), HEDGE_DELAY, ask).await.unwrap_err().is_empty());
    }
}
