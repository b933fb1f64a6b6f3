//! Tracks running handlers, so that a stop can wait for them.

use super::idle_probe::sleep_until;
use crate::runtime::CancelToken;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The longest time between the last signal of a stop and its deadline for handlers.
const MAX_NOTICE: Duration = Duration::from_secs(2);

/// Counts the work that [`Consumer::run`](super::Consumer::run) has in progress.
#[derive(Debug)]
pub(super) struct HandlerTracker {
    /// Active `run` calls. While there is one, more acknowledgements may arrive.
    runs: watch::Sender<usize>,
    /// Calls made by handlers that are completing in the background.
    calls: watch::Sender<usize>,
    /// Running handlers.
    working: AtomicI64,
    /// Abandoned handlers.
    unfinished: AtomicU64,
    /// Whether the application stopped the consumer. A consumer that ends by itself still delivers its
    /// buffered batches.
    stop_requested: AtomicBool,
    /// Cancelled when the consumer is asked to stop.
    pub stopping: CancelToken,
    /// The time at which the calls that a stop lets finish are signalled.
    last_signal_at: watch::Sender<Option<Instant>>,
    /// Cancelled when the consumer stops waiting for handlers.
    pub given_up: CancelToken,
}

impl Default for HandlerTracker {
    fn default() -> Self {
        HandlerTracker {
            runs: watch::Sender::new(0),
            calls: watch::Sender::new(0),
            working: AtomicI64::new(0),
            unfinished: AtomicU64::new(0),
            stop_requested: AtomicBool::new(false),
            stopping: CancelToken::new(),
            last_signal_at: watch::Sender::new(None),
            given_up: CancelToken::new(),
        }
    }
}

impl HandlerTracker {
    /// Prevents new handlers from starting, and gives the running ones until `deadline`.
    pub fn request_stop(&self, deadline: Instant) {
        self.stop_requested.store(true, Ordering::Release);
        self.begin_stopping(deadline);
    }

    /// Tells the runs that their handlers must end by `deadline`.
    pub fn begin_stopping(&self, deadline: Instant) {
        self.note_deadline(deadline);
        self.stopping.cancel();
    }

    /// Leaves the last quarter of the time until `deadline`, at most two seconds, for calls to give up. The earliest
    /// time of all stops applies.
    pub fn note_deadline(&self, deadline: Instant) {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let signal_at = deadline - (remaining / 4).min(MAX_NOTICE);
        self.last_signal_at
            .send_modify(|noted| *noted = Some(noted.map_or(signal_at, |earlier| earlier.min(signal_at))));
    }

    /// Resolves shortly before the deadline of a stop.
    pub async fn deadline_approaches(&self) {
        let mut changes = self.last_signal_at.subscribe();
        loop {
            let signal_at = *changes.borrow_and_update();
            tokio::select! {
                () = sleep_until(signal_at) => return,
                _ = changes.changed() => {}
            }
        }
    }

    pub fn is_stop_requested(&self) -> bool {
        self.stop_requested.load(Ordering::Acquire)
    }

    /// Begins a run, which lasts until the guard is dropped.
    pub fn begin_run(&self) -> WorkGuard {
        WorkGuard::new(&self.runs)
    }

    /// Counts a call that a handler of this consumer has made, until the guard is dropped.
    pub fn begin_call(&self) -> WorkGuard {
        WorkGuard::new(&self.calls)
    }

    /// Waits until all background calls of handlers have completed.
    pub async fn calls_completed(&self) {
        let _ = self.calls.subscribe().wait_for(|calls| *calls == 0).await;
    }

    /// Changes the number of running handlers.
    pub fn add_working(&self, change: i64) {
        self.working.fetch_add(change, Ordering::Relaxed);
    }

    /// Returns the number of running handlers.
    pub fn working(&self) -> u64 {
        u64::try_from(self.working.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Returns the number of abandoned handlers.
    pub fn unfinished(&self) -> u64 {
        self.unfinished.load(Ordering::Relaxed)
    }

    /// Whether all runs have ended or been abandoned.
    pub fn settled(&self) -> bool {
        self.given_up.is_cancelled() || *self.runs.borrow() == 0
    }

    /// Waits until all runs have ended, and abandons the rest at `until`.
    pub async fn settle(&self, until: Instant) {
        self.settle_before(tokio::time::sleep_until(until)).await;
    }

    /// Like [`settle`](Self::settle), until `timeout` resolves.
    pub async fn settle_before(&self, timeout: impl Future<Output = ()>) {
        let mut runs = self.runs.subscribe();
        tokio::select! {
            biased;
            _ = runs.wait_for(|runs| *runs == 0) => {}
            () = self.given_up.cancelled() => {}
            () = timeout => self.give_up(),
        }
    }

    /// Abandons all running handlers.
    pub fn give_up(&self) {
        if !self.given_up.is_cancelled() {
            self.unfinished.store(self.working(), Ordering::Relaxed);
            self.given_up.cancel();
        }
    }
}

/// Counts a run or a call until it is dropped.
#[derive(Debug)]
pub(super) struct WorkGuard(watch::Sender<usize>);

impl WorkGuard {
    fn new(count: &watch::Sender<usize>) -> Self {
        count.send_modify(|count| *count += 1);
        WorkGuard(count.clone())
    }
}

impl Drop for WorkGuard {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test(start_paused = true)]
    async fn settle_waits_for_handlers_until_its_deadline() {
        let handlers = HandlerTracker::default();
        let until = Instant::now() + Duration::from_secs(5);
        assert!(handlers.settled());
        handlers.settle(until).now_or_never().unwrap();

        let run = handlers.begin_run();
        assert!(!handlers.settled());
        assert!(handlers.settle(until).now_or_never().is_none());
        drop(run);
        handlers.settle(until).now_or_never().unwrap();
        assert!(!handlers.given_up.is_cancelled());

        let _run = handlers.begin_run();
        handlers.add_working(1);
        handlers.settle(until).await;
        assert!(Instant::now() >= until && handlers.settled());
        assert_eq!((handlers.unfinished(), handlers.working()), (1, 1));
    }
}
