//! Measures how long NATS takes to create a consumer, and derives delays and timeouts from that.

use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until};

/// Maximum number of creations that are neither answered nor overdue.
pub(super) const MAX_IN_FLIGHT: u32 = 4;
/// The hedge delay before the first response, and with fast servers.
const FIRST_HEDGE_DELAY: Duration = Duration::from_millis(500);
const MIN_HEDGE_DELAY: Duration = Duration::from_millis(150);
/// Missing responses alone raise the delay only to this. NATS drops requests during an election, and a longer delay
/// would prolong the outage.
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// A longer latency counts as this, which bounds all delays and timeouts.
const MAX_LATENCY: Duration = Duration::from_secs(5);
/// A latency is forgotten after this long without another response.
const LATENCY_LIFETIME: Duration = Duration::from_secs(20);
/// The number of hedge delays that a timeout allows for. A survey needs several creations in a row.
const SLACK_FACTOR: u32 = 4;

/// Returns the delay after the last of `fruitless` creations.
pub(super) fn backoff(fruitless: u32) -> Duration {
    MIN_HEDGE_DELAY.saturating_mul(fruitless.div_ceil(MAX_IN_FLIGHT).max(1)).min(MAX_BACKOFF)
}

/// The pace of the creations on one connection.
#[derive(Debug)]
pub struct Pacer {
    /// It is never closed.
    pub(super) in_flight: Semaphore,
    pace: watch::Sender<Pace>,
}

#[derive(Debug, Default)]
struct Pace {
    last: Option<Measurement>,
    /// The number of creations that were sent since the last response.
    unanswered: u32,
}

#[derive(Debug, Clone, Copy)]
struct Measurement {
    /// It rises at once, and falls by at most half with each response.
    latency: Duration,
    answered_at: Instant,
    /// When the newest of the answered creations was sent.
    sent_at: Instant,
}

impl Pace {
    fn latency(&self) -> Duration {
        let recent = self.last.filter(|last| last.answered_at.elapsed() < LATENCY_LIFETIME);
        recent.map_or(Duration::ZERO, |last| last.latency)
    }

    fn hedge_delay(&self) -> Duration {
        let expected = if self.last.is_some() { 2 * self.latency() } else { FIRST_HEDGE_DELAY };
        expected.max(backoff(self.unanswered))
    }

    fn slack(&self) -> Duration {
        SLACK_FACTOR * (2 * self.latency()).saturating_sub(MIN_HEDGE_DELAY)
    }
}

impl Default for Pacer {
    fn default() -> Pacer {
        Pacer { in_flight: Semaphore::new(MAX_IN_FLIGHT as usize), pace: watch::Sender::default() }
    }
}

impl Pacer {
    /// Returns the time to add to a timeout whose expiry would cause more work for NATS. It is zero with fast servers.
    pub fn slack(&self) -> Duration {
        self.pace.borrow().slack()
    }

    /// Sleeps until `deadline` and the slack have passed. The slack may change meanwhile.
    pub async fn sleep_until(&self, deadline: Instant) {
        self.sleep_after(deadline, Pace::slack).await;
    }

    /// Runs `work` for at most `limit` and the slack.
    pub async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let deadline = Instant::now() + limit;
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.sleep_until(deadline) => None,
        }
    }

    /// Sleeps until a creation should have been answered.
    pub(super) async fn overdue(&self, sent_at: Instant) {
        self.sleep_after(sent_at, Pace::hedge_delay).await;
    }

    async fn sleep_after(&self, start: Instant, delay: fn(&Pace) -> Duration) {
        let mut pace = self.pace.subscribe();
        loop {
            let end = start + delay(&pace.borrow_and_update());
            tokio::select! {
                biased;
                () = sleep_until(end) => return,
                _ = pace.changed() => {}
            }
        }
    }

    pub(super) fn record_request(&self) {
        self.pace.send_modify(|pace| pace.unanswered = pace.unanswered.saturating_add(1));
    }

    /// Records a failed creation. Servers refuse quickly even if they are slow, so it says nothing about the latency.
    pub(super) fn record_failure(&self) {
        self.pace.send_modify(|pace| pace.unanswered = 0);
    }

    /// Records a successful creation. `is_awaited` is false if its caller has stopped waiting.
    pub(super) fn record_success(&self, sent_at: Instant, is_awaited: bool) {
        self.pace.send_modify(|pace| {
            pace.unanswered = 0;
            let newest = pace.last.map_or(sent_at, |last| last.sent_at.max(sent_at));
            // Other peers have answered sooner, and have sufficed. This one was frozen, or is the only slow one.
            if !is_awaited && sent_at < newest {
                return;
            }
            let latency = sent_at.elapsed().min(MAX_LATENCY).max(pace.latency() / 2);
            pace.last = Some(Measurement { latency, answered_at: Instant::now(), sent_at: newest });
        });
    }
}
