//! Records when a node or connection last sent data and when it was last probed.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};
use tokio::time::Instant;

/// Minimum interval between probes of one node. Probing the connections of a thousand consumers then takes
/// five seconds and causes little load.
const MIN_PROBE_INTERVAL: Duration = Duration::from_millis(5);

/// The timestamps of one connection, or of all connections to a node. Lock-free, because every socket read
/// updates them.
#[derive(Debug)]
pub(crate) struct LastHeard {
    base: Instant,
    /// When data last arrived, in microseconds after `base`.
    received_micros: AtomicU64,
    /// When the last probe was sent, in the same unit plus one; 0 means never.
    probed_at: AtomicU64,
    /// The earliest time of the next probe, in microseconds after `base`.
    probe_slot: AtomicU64,
    /// When the node last became unconfirmed, encoded like `probed_at`.
    unconfirmed_at: AtomicU64,
}

impl LastHeard {
    /// Creates a record that counts as heard now.
    pub(crate) fn new() -> Self {
        LastHeard {
            base: Instant::now(),
            received_micros: AtomicU64::new(0),
            probed_at: AtomicU64::new(0),
            probe_slot: AtomicU64::new(0),
            unconfirmed_at: AtomicU64::new(0),
        }
    }

    fn micros(&self) -> u64 {
        u64::try_from(self.base.elapsed().as_micros()).unwrap_or(u64::MAX - 1)
    }

    fn at(&self, micros: u64) -> Instant {
        self.base + Duration::from_micros(micros)
    }

    /// Records that data arrived.
    pub(crate) fn mark_received(&self) {
        self.received_micros.fetch_max(self.micros(), Ordering::AcqRel);
    }

    /// Returns when data last arrived.
    pub(crate) fn received_at(&self) -> Instant {
        self.at(self.received_micros.load(Ordering::Acquire))
    }

    /// Returns when the last probe was sent.
    pub(crate) fn probed_at(&self) -> Option<Instant> {
        self.probed_at.load(Ordering::Acquire).checked_sub(1).map(|micros| self.at(micros))
    }

    /// Elects one caller to send the first probe after `since`. Returns the probe's time and whether this
    /// caller was elected.
    pub(crate) fn claim_probe(&self, since: Instant) -> (Instant, bool) {
        let mut known = self.probed_at.load(Ordering::Acquire);
        loop {
            if let Some(probed_at) = known.checked_sub(1)
                && self.at(probed_at) >= since
            {
                return (self.at(probed_at), false);
            }
            let now = self.micros();
            match self.probed_at.compare_exchange(known, now + 1, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return (self.at(now), true),
                Err(other) => known = other,
            }
        }
    }

    /// Reserves the next probe slot and returns its time.
    pub(crate) fn next_probe_slot(&self) -> Instant {
        let now = self.micros();
        let apart = MIN_PROBE_INTERVAL.as_micros() as u64;
        let mut next = self.probe_slot.load(Ordering::Acquire);
        loop {
            let mine = next.max(now);
            match self.probe_slot.compare_exchange(next, mine + apart, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return self.at(mine),
                Err(other) => next = other,
            }
        }
    }

    /// Records a transport failure while the node is silent.
    pub(crate) fn mark_unconfirmed(&self) {
        self.unconfirmed_at.store(self.micros() + 1, Ordering::Release);
    }

    /// Returns when the node last became unconfirmed.
    pub(crate) fn unconfirmed_at(&self) -> Option<Instant> {
        self.unconfirmed_at.load(Ordering::Acquire).checked_sub(1).map(|micros| self.at(micros))
    }

    /// Returns the time of the last data or the last probe, whichever is later.
    pub(crate) fn last_activity(&self) -> Instant {
        let probed_at = self.probed_at.load(Ordering::Acquire).saturating_sub(1);
        self.at(probed_at.max(self.received_micros.load(Ordering::Acquire)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn only_one_caller_claims_a_probe() {
        let last_heard = LastHeard::new();
        let start = Instant::now();
        assert_eq!(last_heard.claim_probe(start), (start, true));
        assert_eq!(last_heard.claim_probe(start), (start, false));
        advance(SECOND).await;
        assert_eq!(last_heard.claim_probe(start), (start, false), "asked since then");
        assert_eq!(last_heard.claim_probe(start + SECOND / 2), (start + SECOND, true));
    }

    #[tokio::test(start_paused = true)]
    async fn probe_slots_are_spaced_by_the_minimum_interval() {
        let last_heard = LastHeard::new();
        let start = Instant::now();
        let slots: Vec<_> = (0..4).map(|_| last_heard.next_probe_slot() - start).collect();
        assert_eq!(slots, [0, 1, 2, 3].map(|before| MIN_PROBE_INTERVAL * before));
        advance(SECOND).await;
        assert_eq!(last_heard.next_probe_slot(), start + SECOND, "a lone one does not wait");
        assert_eq!(last_heard.unconfirmed_at(), None);
        last_heard.mark_unconfirmed();
        assert_eq!(last_heard.unconfirmed_at(), Some(start + SECOND));
    }

    #[tokio::test(start_paused = true)]
    async fn last_activity_is_the_latest_probe_or_receipt() {
        let last_heard = LastHeard::new();
        let start = Instant::now();
        assert_eq!((last_heard.received_at(), last_heard.last_activity()), (start, start));
        advance(SECOND).await;
        last_heard.claim_probe(start);
        assert_eq!((last_heard.received_at(), last_heard.last_activity()), (start, start + SECOND));
        advance(SECOND).await;
        last_heard.mark_received();
        assert_eq!(
            (last_heard.received_at(), last_heard.last_activity()),
            (start + 2 * SECOND, start + 2 * SECOND)
        );
    }
}
