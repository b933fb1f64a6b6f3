//! Detects a stalled destination. Only time in which it has work counts.

use crate::run::Failure;
use parking_lot::{Mutex, MutexGuard};
use std::future::pending;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The time since which the sink has waited for the destination, if it is waiting.
#[derive(Debug, Default)]
pub(super) struct StallTimer(Mutex<Option<Instant>>);

impl StallTimer {
    /// Starts the timer, because the destination must read input or exit.
    pub fn begins(&self) {
        *self.since() = Some(Instant::now());
    }

    /// Stops the timer, because the destination has no work.
    pub fn ends(&self) {
        *self.since() = None;
    }

    /// Restarts a running timer after a message from the destination.
    pub fn lives(&self) {
        if let Some(since) = &mut *self.since() {
            *since = Instant::now();
        }
    }

    /// Resolves once the timer has run for `limit`. Without a limit, never resolves.
    pub async fn stalled(&self, limit: Option<Duration>) {
        let Some(limit) = limit else { return pending().await };
        loop {
            let now = Instant::now();
            let due = self.since().unwrap_or(now) + limit;
            if due <= now {
                return;
            }
            sleep_until(due).await;
        }
    }

    /// The failure of a run whose timer has expired.
    pub fn failure() -> Failure {
        Failure::passing("the destination has stalled: it reads nothing and sends nothing")
    }

    fn since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{advance, timeout};

    #[tokio::test(start_paused = true)]
    async fn stall_timer_runs_only_while_waiting_for_the_destination() {
        let stall_timer = StallTimer::default();
        let minute = Duration::from_secs(60);
        let stalls = async |within| timeout(within, stall_timer.stalled(Some(minute))).await.is_ok();
        assert!(!stalls(10 * minute).await, "there is nothing to do");
        stall_timer.begins();
        advance(minute / 2).await;
        stall_timer.lives();
        assert!(!stalls(minute * 9 / 10).await);
        assert!(stalls(minute / 2).await);
        stall_timer.ends();
        assert!(!stalls(10 * minute).await);
        stall_timer.begins();
        assert!(timeout(1000 * minute, stall_timer.stalled(None)).await.is_err());
    }
}
