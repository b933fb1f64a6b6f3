//! Terms: the periods in which this node may serve.
//!
//! A [`Term`] is valid for one lease duration on this node's clock, measured from just *before* the last successful
//! renewal was sent. Other nodes start waiting when they see that renewal, which is later, and they wait longer. An
//! isolated node, which reaches neither the store nor a peer, stops earlier: see `isolation`. An expired term never
//! becomes valid again.

use super::isolation::{ISOLATION_TIMEOUT, peer_timeout};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Deadline of a term that never ends.
const NEVER: u64 = u64::MAX;

/// One uninterrupted period in which a session holds its lease.
#[derive(Debug, Clone)]
pub struct Term(Arc<Inner>);

/// Deadlines are in nanoseconds after `zero`.
#[derive(Debug)]
struct Inner {
    generation: u64,
    lease: Duration,
    zero: Instant,
    /// End of the lease; 0 once the term is over.
    deadline: AtomicU64,
    /// Isolation deadline from the last renewal. An isolated node stops once both isolation deadlines have passed.
    without_store: AtomicU64,
    /// Isolation deadline from the last contact with a peer.
    without_others: AtomicU64,
    over: CancellationToken,
}

impl Term {
    /// Creates the term of a lease that was written just after `sent`.
    pub(super) fn leased(generation: u64, lease: Duration, sent: Instant) -> Self {
        let term = Term::new(generation, lease, sent, nanos(lease));
        term.extend(sent, true);
        term
    }

    /// Creates the term of a node with exclusive access to its store.
    pub(super) fn endless(generation: u64) -> Self {
        Term::new(generation, Duration::MAX, Instant::now(), NEVER)
    }

    fn new(generation: u64, lease: Duration, zero: Instant, deadline: u64) -> Self {
        Term(Arc::new(Inner {
            generation,
            lease,
            zero,
            deadline: deadline.into(),
            without_store: deadline.into(),
            without_others: 0.into(),
            over: CancellationToken::new(),
        }))
    }

    /// Returns the generation. Later terms of the same node have higher generations.
    pub fn generation(&self) -> u64 {
        self.0.generation
    }

    /// Returns the lease duration.
    pub fn lease(&self) -> Duration {
        self.0.lease
    }

    /// When it began.
    pub(super) fn began(&self) -> Instant {
        self.0.zero
    }

    /// Whether this node may serve its resources right now. Costs a few atomic loads and a clock read.
    pub fn is_valid(&self) -> bool {
        match self.end_nanos() {
            NEVER => true,
            end => nanos(self.0.zero.elapsed()) < end,
        }
    }

    /// Returns the remaining lease time: zero once the term has ended, `None` if it never ends.
    pub fn remaining(&self) -> Option<Duration> {
        match self.0.deadline.load(Ordering::Acquire) {
            NEVER => None,
            deadline => Some(Duration::from_nanos(deadline).saturating_sub(self.0.zero.elapsed())),
        }
    }

    /// Returns a token that is cancelled when the term ends, shortly after [`Term::is_valid`] turns false.
    pub fn over(&self) -> &CancellationToken {
        &self.0.over
    }

    /// Waits until the term is no longer valid.
    pub(super) async fn lapsed(&self) {
        while self.is_valid() {
            match self.end_nanos() {
                NEVER => std::future::pending().await,
                end => tokio::time::sleep_until(self.0.zero + Duration::from_nanos(end)).await,
            }
        }
    }

    /// Extends the term for a renewal sent just after `sent`. Returns false if it had already ended. `others` is
    /// whether another node may hold a lease; if not, the isolation timeout does not apply.
    pub(super) fn extend(&self, sent: Instant, others: bool) -> bool {
        if !self.is_valid() {
            return false;
        }
        let sent = sent.saturating_duration_since(self.0.zero);
        let isolated = if others { self.0.lease.min(ISOLATION_TIMEOUT) } else { self.0.lease };
        self.0.without_store.store(nanos(sent + isolated), Ordering::Release);
        self.0.deadline.store(nanos(sent + self.0.lease), Ordering::Release);
        true
    }

    /// Lifts the isolation deadline to the end of the lease, because no other node holds a lease.
    pub(super) fn alone(&self) {
        if self.is_valid() {
            self.0.without_store.store(self.0.deadline.load(Ordering::Acquire), Ordering::Release);
        }
    }

    /// Records contact with another node.
    pub(super) fn heard(&self) {
        if self.is_valid() {
            let until = self.0.zero.elapsed() + peer_timeout(ISOLATION_TIMEOUT);
            self.0.without_others.store(nanos(until), Ordering::Release);
        }
    }

    /// Whether half of the isolation timeout has passed without a renewal.
    pub(super) fn is_overdue(&self) -> bool {
        let end = Duration::from_nanos(self.0.without_store.load(Ordering::Acquire));
        self.0.lease > ISOLATION_TIMEOUT
            && self.is_valid()
            && end < self.0.zero.elapsed() + ISOLATION_TIMEOUT / 2
    }

    /// Ends the term immediately.
    pub(super) fn end(&self) {
        self.0.deadline.store(0, Ordering::Release);
        self.0.over.cancel();
    }

    fn end_nanos(&self) -> u64 {
        let [store, others, deadline] = [&self.0.without_store, &self.0.without_others, &self.0.deadline]
            .map(|end| end.load(Ordering::Acquire));
        deadline.min(store.max(others))
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(NEVER - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_busy_after_its_start_keeps_its_lease_if_there_is_no_other() {
        let lease = Duration::from_secs(60);
        let [alone, among_others] = [1, 2].map(|session| Term::leased(session, lease, Instant::now()));
        alone.alone();
        tokio::time::advance(ISOLATION_TIMEOUT).await;
        assert!(alone.is_valid() && !among_others.is_valid());
        among_others.alone();
        assert!(!among_others.is_valid(), "what is over stays over");
        tokio::time::advance(lease - ISOLATION_TIMEOUT).await;
        assert!(!alone.is_valid());
    }
}
