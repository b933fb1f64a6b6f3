//! Tracks the current start-up step, for logging and for clients that call before the node is ready.

use super::start_error::StartError;
use crate::error::ServerError;
use crate::store::StoreError;
use std::borrow::Cow;
use std::future::Future;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// Interval between log messages about a slow step.
pub(super) const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of a step that waits for something external. After it, start-up fails, so that the process
/// supervisor can restart the node.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// Delay before retrying a store read.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// An error that a retry may resolve.
pub(super) trait Transient: std::fmt::Display {
    /// Returns whether the store was merely unreachable.
    fn is_transient(&self) -> bool;
}

impl Transient for StoreError {
    fn is_transient(&self) -> bool {
        matches!(self, StoreError::Unreachable(_))
    }
}

impl Transient for ServerError {
    fn is_transient(&self) -> bool {
        matches!(self, ServerError::Plain { status: tonic::Code::Unavailable, .. })
    }
}

/// The start-up progress of a node.
#[derive(Debug)]
pub(super) struct Progress {
    began: Instant,
    step: watch::Sender<Cow<'static, str>>,
}

impl Progress {
    pub(super) fn new() -> Self {
        Progress { began: Instant::now(), step: watch::Sender::new("opening its ports".into()) }
    }

    /// Returns when start-up began.
    pub(super) fn began(&self) -> Instant {
        self.began
    }

    /// Returns the current step, such as "opening its store".
    pub(super) fn step(&self) -> Cow<'static, str> {
        self.step.borrow().clone()
    }

    /// Returns a receiver that always has the current step.
    pub(super) fn steps(&self) -> watch::Receiver<Cow<'static, str>> {
        self.step.subscribe()
    }

    /// Sets the current step.
    pub(super) fn note(&self, step: impl Into<Cow<'static, str>>) {
        self.step.send_replace(step.into());
    }

    /// Runs a step without a timeout, and logs periodically while it runs.
    pub(super) fn work<T>(
        &self,
        step: &'static str,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        // Boxed, because all start-up steps are in one future, which would overflow the stack.
        let mut work = Box::pin(work);
        async move {
            self.note(step);
            let began = Instant::now();
            let mut remind = began + LOG_INTERVAL;
            loop {
                tokio::select! {
                    biased;
                    done = &mut work => return done,
                    () = sleep_until(remind) => {
                        tracing::info!("this node is still starting: {step}, for {:?} now", began.elapsed());
                        remind += LOG_INTERVAL;
                    }
                }
            }
        }
    }

    /// Runs a step that waits for something external, with a timeout of [`STEP_TIMEOUT`] plus `besides`.
    ///
    /// # Errors
    /// [`StartError::Stuck`] on timeout.
    pub(super) fn wait<T>(
        &self,
        step: &'static str,
        besides: Duration,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, StartError>> {
        let work = self.work(step, work);
        async move {
            let within = STEP_TIMEOUT + besides;
            let waited = tokio::time::timeout(within, work).await;
            waited.map_err(|_| StartError::Stuck { step, within })
        }
    }

    /// Runs a store read as a step, retrying while the store is unreachable. A shared store may be electing a
    /// leader.
    ///
    /// # Errors
    /// [`StartError::Stuck`] as in [`Progress::wait`]. The inner result has any other store error.
    pub(super) fn read<T, E: Transient, F: Future<Output = Result<T, E>>>(
        &self,
        step: &'static str,
        besides: Duration,
        mut read: impl FnMut() -> F,
    ) -> impl Future<Output = Result<Result<T, E>, StartError>> {
        self.wait(step, besides, async move {
            loop {
                match read().await {
                    Err(error) if error.is_transient() => {
                        tracing::warn!(%error, "this node is still starting: {step}; retrying");
                        sleep(RETRY_DELAY).await;
                    }
                    done => return done,
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn startup_timeout_names_the_pending_step() {
        let progress = Progress::new();
        let besides = Duration::from_secs(3);
        let never = progress.wait("acquiring its lease", besides, std::future::pending::<()>());
        let error = never.await.unwrap_err().to_string();
        assert_eq!(progress.began().elapsed(), STEP_TIMEOUT + besides);
        assert!(error.contains("acquiring its lease") && error.contains("123s"), "{error}");
        assert_eq!(progress.step(), "acquiring its lease");
        let long = progress.work("it reads its log", tokio::time::sleep(STEP_TIMEOUT * 10));
        long.await;
    }

    #[tokio::test(start_paused = true)]
    async fn startup_retries_unreachable_store_but_not_other_errors() {
        let progress = Progress::new();
        let answers = [
            Err(StoreError::Unreachable("no leader".into())),
            Err(StoreError::Unreachable("no leader".into())),
            Ok(7),
            Err(StoreError::Corrupt("a page".into())),
        ];
        let mut answers = answers.into_iter();
        let mut read = || std::future::ready(answers.next().unwrap());
        assert_eq!(progress.read("it reads", Duration::ZERO, &mut read).await.unwrap(), Ok(7));
        let refused = progress.read("it reads", Duration::ZERO, read).await.unwrap();
        assert_eq!(refused, Err(StoreError::Corrupt("a page".into())));
    }
}
