//! Repeats the opening of a producer or a reader while no server is available.

use super::Cluster;
use crate::error::{Error, ErrorKind, Result};
use crate::options::MAX_DURATION;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

impl Cluster {
    /// Runs `open` for up to `limit` and until the caller's deadline, or once for an upstream API.
    ///
    /// # Errors
    /// As [`retry_through_outage`](Self::retry_through_outage).
    pub(crate) async fn open_handle<T, F: Future<Output = Result<T>>>(
        &self,
        operation: &'static str,
        limit: Duration,
        max_attempts: Option<u32>,
        open: impl Fn() -> F,
    ) -> Result<T> {
        if self.is_upstream_api() {
            return open().await;
        }
        let own_end = Instant::now() + limit.min(MAX_DURATION);
        let end = self.end().map_or(own_end, |end| end.min(own_end));
        self.retry_through_outage(operation, end, max_attempts, open).await.unwrap_or_else(|| {
            let error = Error::new(ErrorKind::Timeout, operation).with_retryable(true);
            Err(error.with_message("no server answered in time"))
        })
    }

    /// Repeats `open` until `end` while it fails because of an outage. Returns `None` if no attempt has ended by then.
    ///
    /// # Errors
    /// The error of the last attempt, or `Closed`.
    pub(crate) async fn retry_through_outage<T, F: Future<Output = Result<T>>>(
        &self,
        operation: &'static str,
        end: Instant,
        max_attempts: Option<u32>,
        open: impl Fn() -> F,
    ) -> Option<Result<T>> {
        let started = Instant::now();
        let mut delays = self.retry_policy().unlimited().backoff(|| self.random_unit());
        let mut tries = 0_u32;
        let mut cause = None;
        while let Ok(opened) = timeout_at(end, open()).await {
            let error = match opened {
                Err(error) if is_outage(&error) => error,
                opened => return Some(opened),
            };
            tries = tries.saturating_add(error.tries());
            // An attempt that the deadline has cut short does not show the cause.
            let is_cut_short = error.kind() == ErrorKind::Timeout || Instant::now() >= end;
            if cause.is_none() || !is_cut_short {
                cause = Some(error);
            }
            let delay = delays.next().unwrap_or_default();
            if max_attempts.is_some_and(|most| tries >= most) || Instant::now() + delay >= end {
                break;
            }
            tokio::select! {
                () = self.closed() => return Some(Err(self.closed_error(operation))),
                () = sleep(delay) => {}
            }
        }
        cause.map(|error| Err(error.with_tries(tries, started.elapsed())))
    }
}

pub(super) fn is_outage(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::Timeout => true,
        // The second is a failure of the token provider.
        ErrorKind::Unavailable | ErrorKind::Unauthenticated => error.is_retryable(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Client;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn an_attempt_that_ends_at_the_deadline_does_not_replace_the_cause() {
        let client = Client::builder().url("hstream://127.0.0.1:1").unconnected().unwrap();
        let end = Instant::now() + Duration::from_secs(60);
        let is_first = Cell::new(true);
        let open = || async {
            let error = Error::new(ErrorKind::Unavailable, "get stream");
            if is_first.replace(false) {
                return Err::<(), _>(error.with_message("connection refused"));
            }
            tokio::time::sleep_until(end).await;
            Err(error.with_message("no connection in time"))
        };
        let outcome = client.cluster.retry_through_outage("open reader", end, None, open).await;
        assert_eq!(outcome.unwrap().unwrap_err().message(), "connection refused");
    }
}
