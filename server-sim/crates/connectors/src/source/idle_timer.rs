//! Detects a stalled source. Time under backpressure or a rate limit does not count.

use hstream_store::now_ms;
use hstream_task::{Progress, Waiting};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The wait for a rate limit without a reset time. The next message ends it.
const INDEFINITE: Duration = Duration::from_secs(365 * 24 * 3600);

/// Measures the time since a source's last message.
#[derive(Debug)]
pub(super) struct IdleTimer {
    limit: Option<Duration>,
    /// The start of the idle period.
    since: Instant,
    exemption: Exemption,
    progress: Arc<Progress>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exemption {
    None,
    HeldBack,
    Quota,
}

impl IdleTimer {
    /// Creates a timer that expires after `limit`, or never.
    pub fn new(limit: Option<Duration>, progress: Arc<Progress>) -> IdleTimer {
        IdleTimer { limit, since: Instant::now(), exemption: Exemption::None, progress }
    }

    /// Restarts the timer after a message from the source.
    pub fn broken(&mut self) {
        self.since = Instant::now();
        self.progress.heard();
        self.exemption(Exemption::None, None);
    }

    /// Sets whether the source is under backpressure.
    pub fn held_back(&mut self, held: bool) {
        if held {
            let what = "the store takes records more slowly than the source sends them".to_owned();
            self.exemption(Exemption::HeldBack, Some((what, None)));
        } else if self.exemption == Exemption::HeldBack {
            self.since = Instant::now();
            self.exemption(Exemption::None, None);
        }
    }

    /// Suspends the timer until a rate limit resets, in milliseconds since the Unix epoch.
    pub fn quota(&mut self, reset_ms: i64) {
        let reset = u64::try_from(reset_ms).ok().map(Duration::from_millis);
        let left = reset.and_then(|reset| reset.checked_sub(Duration::from_millis(now_ms())));
        self.since = Instant::now() + left.unwrap_or(INDEFINITE).min(INDEFINITE);
        let until = left.and(u64::try_from(reset_ms).ok());
        let what = "the source is rate-limited by the other system".to_owned();
        self.exemption(Exemption::Quota, Some((what, until)));
    }

    /// Resolves when the source has been idle for too long.
    pub async fn too_long(&self) {
        match self.limit {
            Some(limit) if self.exemption != Exemption::HeldBack => sleep_until(self.since + limit).await,
            _ => std::future::pending().await,
        }
    }

    fn exemption(&mut self, exemption: Exemption, waiting: Option<Waiting>) {
        if self.exemption != exemption {
            self.exemption = exemption;
            self.progress.waits(waiting);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{advance, timeout};

    const MINUTE: Duration = Duration::from_secs(60);

    async fn ends(idle_timer: &IdleTimer, within: Duration) -> bool {
        timeout(within, idle_timer.too_long()).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn idle_timer_resets_on_output_and_pauses_under_backpressure() {
        let progress = Arc::new(Progress::default());
        let waiting = || progress.status().waits_for;
        let mut idle_timer = IdleTimer::new(Some(MINUTE), progress.clone());
        assert!(!ends(&idle_timer, MINUTE * 9 / 10).await);
        idle_timer.broken();
        assert!(!ends(&idle_timer, MINUTE * 9 / 10).await);
        idle_timer.held_back(true);
        assert!(waiting().is_some());
        assert!(!ends(&idle_timer, 10 * MINUTE).await);
        idle_timer.held_back(false);
        assert_eq!(waiting(), None);
        assert!(!ends(&idle_timer, MINUTE * 9 / 10).await);
        assert!(ends(&idle_timer, MINUTE / 5).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_may_wait_for_its_quota() {
        let progress = Arc::new(Progress::default());
        let waiting = || progress.status().waits_for;
        let mut idle_timer = IdleTimer::new(Some(MINUTE), progress.clone());
        let reset = i64::try_from(now_ms()).unwrap() + 600_000;
        idle_timer.quota(reset);
        assert_eq!(waiting().unwrap().1, Some(reset as u64));
        assert!(!ends(&idle_timer, 10 * MINUTE).await);
        assert!(ends(&idle_timer, 2 * MINUTE).await);
        idle_timer.broken();
        assert_eq!(waiting(), None);
        // Without a reset time, the exemption lasts until the next message.
        idle_timer.quota(0);
        assert_eq!(waiting().unwrap().1, None);
        advance(100 * MINUTE).await;
        assert!(!ends(&idle_timer, MINUTE).await);
    }

    #[tokio::test(start_paused = true)]
    async fn idle_timer_without_a_limit_never_fires() {
        let idle_timer = IdleTimer::new(None, Arc::default());
        assert!(!ends(&idle_timer, 10_000 * MINUTE).await);
    }
}
