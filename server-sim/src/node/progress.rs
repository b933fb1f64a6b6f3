//! How far a start is, for its log and for those who ask a node that does not serve yet.

use super::start_error::StartError;
use crate::error::ServerError;
use crate::store::StoreError;
use std::borrow::Cow;
use std::future::Future;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// The log says this often what a start still waits for.
pub(super) const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Longest wait for something outside of this process; a start that waits longer ends, so that what watches over the process can
/// begin anew.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// Pause before the store is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// An error that may be gone at the next try.
pub(super) trait Transient: std::fmt::Display {
    /// Whether the store has only not answered.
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

/// What a node that starts is at.
#[derive(Debug)]
pub(crate) struct Progress {
    began: Instant,
    step: watch::Sender<Cow<'static, str>>,
}

impl Progress {
    pub(super) fn new() -> Self {
        Progress { began: Instant::now(), step: watch::Sender::new("it opens its ports".into()) }
    }

    /// When the start began.
    pub(super) fn began(&self) -> Instant {
        self.began
    }

    /// What it is at, as a clause.
    pub(crate) fn step(&self) -> Cow<'static, str> {
        self.step.borrow().clone()
    }

    /// Notes what it is at.
    pub(super) fn note(&self, step: impl Into<Cow<'static, str>>) {
        self.step.send_replace(step.into());
    }

    /// Does something that takes as long as there is to do, and says now and then that it is still at it.
    pub(super) fn work<T>(
        &self,
        step: &'static str,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        // All steps of a start are in one future, which would be too large for the stack otherwise.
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

    /// Waits for something outside of this process, for [`STEP_TIMEOUT`] and what is to be waited for `besides`.
    ///
    /// # Errors
    /// [`StartError::Stuck`] if that was not long enough.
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

    /// Reads from the store, and does so again while it does not answer: one that is shared may be choosing a leader.
    ///
    /// # Errors
    /// [`StartError::Stuck`] as [`Progress::wait`]; inside, what the store says otherwise.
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
                        tracing::warn!(%error, "this node is still starting: {step}, and asks again");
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
    async fn a_wait_without_end_ends_the_start_and_says_what_it_was_for() {
        let progress = Progress::new();
        let besides = Duration::from_secs(3);
        let never = progress.wait("it takes its lease", besides, std::future::pending::<()>());
        let error = never.await.unwrap_err().to_string();
        assert_eq!(progress.began().elapsed(), STEP_TIMEOUT + besides);
        assert!(error.contains("it takes its lease") && error.contains("123s"), "{error}");
        assert_eq!(progress.step(), "it takes its lease");
        let long = progress.work("it reads its log", tokio::time::sleep(STEP_TIMEOUT * 10));
        long.await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_that_does_not_answer_is_asked_again_and_one_that_refuses_is_not() {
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
