//! Logs an outage without flooding the log: its start, periodic summaries and its end.

use super::{Cluster, NodeAddress};
use crate::error::Error;
use crate::lock::Mutex;
use crate::retry::ExactBackoff;
use std::time::Duration;
use tokio::time::Instant;

/// Delay before the first summary. The interval doubles after each one.
const MIN_SUMMARY_INTERVAL: Duration = Duration::from_secs(60);
/// Longest time between two summaries.
const MAX_SUMMARY_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// The last transport failure, kept until that node responds again.
#[derive(Debug, Default)]
pub(crate) struct OutageCause(Mutex<Option<(NodeAddress, Error)>>);

impl OutageCause {
    /// Records a transport failure.
    pub(super) fn begins(&self, address: &NodeAddress, error: &Error) {
        *self.0.lock() = Some((address.clone(), error.clone()));
    }

    /// Records a response from the node.
    pub(super) fn ends(&self, address: &NodeAddress) {
        self.0.lock().take_if(|(failed, _)| failed == address);
    }

    /// Adds the last failure, if any, to the error of a caller that timed out.
    pub(crate) fn explain(&self, error: Error) -> Error {
        let message = "nothing arrived within the caller's timeout";
        error.with_retryable(true).with_message(match &*self.0.lock() {
            Some((_, failure)) => format!("{message}; the last failure was {failure}"),
            None => message.to_owned(),
        })
    }
}

/// Tracks one kind of outage across all calls and consumers of a client. The caller passes in the time.
#[derive(Debug, Default)]
pub(crate) struct Outage(Option<Ongoing>);

#[derive(Debug)]
struct Ongoing {
    since: Instant,
    failures: u64,
    summary: Instant,
    intervals: ExactBackoff,
}

/// An event that should be logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutageEvent {
    /// The first failure.
    Began,
    /// A summary: the duration so far and the number of failures.
    Continues(Duration, u64),
}

impl Outage {
    /// Records a failure.
    pub(crate) fn failed(&mut self, now: Instant) -> Option<OutageEvent> {
        let Some(ongoing) = &mut self.0 else {
            let mut intervals = ExactBackoff::doubling(MIN_SUMMARY_INTERVAL, MAX_SUMMARY_INTERVAL);
            let summary = now + intervals.next_delay();
            self.0 = Some(Ongoing { since: now, failures: 1, summary, intervals });
            return Some(OutageEvent::Began);
        };
        ongoing.failures += 1;
        if now < ongoing.summary {
            return None;
        }
        ongoing.summary = now + ongoing.intervals.next_delay();
        Some(OutageEvent::Continues(now - ongoing.since, ongoing.failures))
    }

    /// Ends the outage and returns its duration, if there was one.
    pub(crate) fn over(&mut self, now: Instant) -> Option<Duration> {
        self.0.take().map(|ongoing| now - ongoing.since)
    }
}

/// The outages of one client. All consumers without a session count as one outage.
#[derive(Debug, Default)]
pub(super) struct OutageLog(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    discovery: Outage,
    sessions: Outage,
    /// Consumers without a session.
    lost: usize,
}

impl Cluster {
    /// Logs that no node described the cluster.
    pub(super) fn discovery_fails(&self, error: &Error) {
        let event = self.0.outages.0.lock().discovery.failed(Instant::now());
        match event {
            Some(OutageEvent::Began) => tracing::warn!(%error, "no node answers; the client keeps retrying"),
            Some(OutageEvent::Continues(since, tries)) => {
                tracing::warn!(%error, ?since, tries, "still no node answers; the client keeps retrying");
            }
            None => tracing::debug!(%error, "no node answers"),
        }
    }

    /// Logs the end of a discovery outage, if there was one.
    pub(super) fn discovery_works(&self) {
        let over = self.0.outages.0.lock().discovery.over(Instant::now());
        if let Some(after) = over {
            tracing::info!(?after, "a node answers again");
        }
    }

    /// Counts a consumer as disconnected until the guard is dropped.
    pub(crate) fn without_session(&self) -> SessionOutageGuard {
        self.0.outages.0.lock().lost += 1;
        SessionOutageGuard(self.clone())
    }
}

/// Counts a consumer as disconnected while it has no session.
#[derive(Debug)]
pub(crate) struct SessionOutageGuard(Cluster);

impl SessionOutageGuard {
    /// Logs a lost session or a failed attempt to attach.
    pub(crate) fn failed(&self, subscription: &str, error: &Error, delay: Duration) {
        let (event, consumers) = {
            let mut state = self.0.0.outages.0.lock();
            (state.sessions.failed(Instant::now()), state.lost)
        };
        match event {
            Some(OutageEvent::Began) => {
                tracing::warn!(subscription, %error, pause = ?delay, "a consumer lost its session and attaches again");
            }
            Some(OutageEvent::Continues(since, tries)) => tracing::warn!(
                consumers, ?since, tries, subscription, %error,
                "consumers are still reconnecting; the error is from the last attempt"
            ),
            None => tracing::debug!(subscription, %error, pause = ?delay, "a consumer attaches again"),
        }
    }
}

impl Drop for SessionOutageGuard {
    fn drop(&mut self) {
        let mut state = self.0.0.outages.0.lock();
        state.lost -= 1;
        let over = if state.lost == 0 { state.sessions.over(Instant::now()) } else { None };
        drop(state);
        if let Some(after) = over {
            tracing::info!(?after, "all consumers have reconnected or stopped");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lasting_outage_is_logged_at_growing_intervals() {
        let (mut outage, start) = (Outage::default(), Instant::now());
        assert_eq!(outage.over(start), None);
        let mut message = Vec::new();
        // Twice a second for three hours.
        for half_seconds in 0..3 * 3600 * 2 {
            let at = Duration::from_millis(500 * half_seconds);
            match outage.failed(start + at) {
                Some(OutageEvent::Began) => message.push(0),
                Some(OutageEvent::Continues(lasted, failures)) => {
                    assert_eq!((lasted, failures), (at, half_seconds + 1));
                    message.push(lasted.as_secs() / 60);
                }
                None => {}
            }
        }
        assert_eq!(message, [0, 1, 3, 7, 15, 31, 61, 91, 121, 151]);
        assert_eq!(outage.over(start + Duration::from_secs(9)), Some(Duration::from_secs(9)));
        assert_eq!(outage.failed(start), Some(OutageEvent::Began), "the next one is told at once");
    }
}
