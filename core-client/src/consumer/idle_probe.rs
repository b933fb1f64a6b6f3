//! Schedules liveness probes for an idle session.
//!
//! A vanished peer, a frozen process and a proxy that lost its backend all look like an idle subscription.
//! HTTP/2 pings are off by default because upstream servers close the connection on them, and TCP keepalive
//! detects only a dead host. The caller passes in the time.

use std::time::Duration;
use tokio::time::Instant;

/// Number of consecutive unanswered probes after which the session counts as lost.
const MAX_UNANSWERED_PROBES: u32 = 2;
/// One in this many probes checks that the consumer is attached. The others are cheaper.
const PROBES_PER_ATTACH_CHECK: u32 = 4;

/// The question that a probe asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeKind {
    /// Whether the node is reachable and still owns the subscription.
    Subscription,
    /// Whether the owner lists this consumer.
    Attached,
    /// Whether the owner responds at all.
    Alive,
}

/// The idle time and probe counts of a session.
#[derive(Debug)]
pub(super) struct IdleProbe {
    interval: Option<Duration>,
    since: Instant,
    asked: u32,
    unanswered: u32,
}

impl IdleProbe {
    /// A zero `interval` disables probes.
    pub fn new(interval: Duration, now: Instant) -> Self {
        IdleProbe { interval: (!interval.is_zero()).then_some(interval), since: now, asked: 0, unanswered: 0 }
    }

    /// Records activity on the session.
    pub fn on_activity(&mut self, now: Instant) {
        self.since = now;
        self.asked = 0;
        self.unanswered = 0;
    }

    /// Returns when the next probe is due.
    pub fn due(&self) -> Option<Instant> {
        // After an unanswered probe, the next one is due immediately.
        self.interval.map(|interval| if self.unanswered > 0 { self.since } else { self.since + interval })
    }

    /// Chooses the next probe. While the call is `opening`, only the consumer list shows whether the server
    /// has received it.
    pub fn ask(&mut self, opening: bool) -> ProbeKind {
        self.asked = self.asked.wrapping_add(1);
        if opening || self.asked.is_multiple_of(PROBES_PER_ATTACH_CHECK) {
            ProbeKind::Attached
        } else {
            ProbeKind::Subscription
        }
    }

    /// Records an answered probe.
    pub fn await_response(&mut self, now: Instant) {
        self.since = now;
        self.unanswered = 0;
    }

    /// Records a probe timeout. Returns true if the session counts as lost.
    pub fn unanswered(&mut self, now: Instant) -> bool {
        self.since = now;
        self.unanswered += 1;
        self.unanswered >= MAX_UNANSWERED_PROBES
    }
}

/// Sleeps until `at`, or forever if it is `None`.
pub(super) async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(15);

    #[tokio::test(start_paused = true)]
    async fn idle_session_is_probed_once_per_interval() {
        let start = Instant::now();
        let mut idle_probe = IdleProbe::new(INTERVAL, start);
        assert_eq!(idle_probe.due(), Some(start + INTERVAL));
        idle_probe.on_activity(start + INTERVAL / 2);
        assert_eq!(idle_probe.due(), Some(start + INTERVAL / 2 + INTERVAL));
        idle_probe.await_response(start + 2 * INTERVAL);
        assert_eq!(idle_probe.due(), Some(start + 3 * INTERVAL));
        assert_eq!(IdleProbe::new(Duration::ZERO, start).due(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn two_unanswered_probes_end_the_session() {
        let start = Instant::now();
        let mut idle_probe = IdleProbe::new(INTERVAL, start);
        let later = start + INTERVAL;
        assert!(!idle_probe.unanswered(later));
        assert_eq!(idle_probe.due(), Some(later), "the second follows at once");
        assert!(idle_probe.unanswered(later));
        idle_probe.await_response(later);
        assert!(!idle_probe.unanswered(later), "an answer starts over");
    }

    #[tokio::test(start_paused = true)]
    async fn every_fourth_probe_checks_attachment() {
        let mut idle_probe = IdleProbe::new(INTERVAL, Instant::now());
        let asked: Vec<_> = (0..8).map(|_| idle_probe.ask(false)).collect();
        let lists = asked.iter().filter(|question| **question == ProbeKind::Attached).count();
        assert_eq!((lists, asked[0], asked[3]), (2, ProbeKind::Subscription, ProbeKind::Attached));
        idle_probe.on_activity(Instant::now());
        assert_eq!(idle_probe.ask(true), ProbeKind::Attached, "a call that was never answered");
        assert_eq!(idle_probe.ask(false), ProbeKind::Subscription);
    }
}
