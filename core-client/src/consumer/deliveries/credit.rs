//! Credit-based flow control that limits what the server sends ahead.
//!
//! HTTP/2 limits only bytes, and hundreds of small batches fit in its smallest window. Records that a slow consumer
//! has buffered are unavailable to other consumers. `docs/protocol/README.md` describes the exchange.

use std::time::Duration;
use tokio::time::Instant;

/// One kind of credit in one call: batches, bytes or records.
#[derive(Debug, Default)]
pub(super) struct Credit {
    /// The total that the server was last told.
    allowed: u64,
    received: u64,
}

/// The state of the buffer that a credit fills.
#[derive(Debug, Clone, Copy)]
pub(super) struct Space {
    pub free: u64,
    pub limit: u64,
}

impl Space {
    /// Returns the least increase of the credit. A smaller step would make the server read in small pieces, and a
    /// larger one would make it wait for a round trip.
    pub fn step(self) -> u64 {
        (self.limit / 4).max(1)
    }
}

impl Credit {
    pub fn new(allowed: u64) -> Self {
        Credit { allowed, received: 0 }
    }

    /// Returns the total that has arrived.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Returns how much the server may still send.
    pub fn left(&self) -> u64 {
        self.allowed.saturating_sub(self.received)
    }

    pub fn count(&mut self, received: u64) {
        self.received += received;
    }

    fn increase(&self, space: Space) -> u64 {
        space.free.saturating_sub(self.left())
    }

    /// Whether an increase is worth a message.
    pub fn is_due(&self, space: Space) -> bool {
        self.increase(space) >= space.step()
    }

    /// Raises the credit to match the free space, and returns the new total if it has grown.
    pub fn raise(&mut self, space: Space) -> Option<u64> {
        (self.increase(space) > 0).then(|| {
            self.allowed = self.received.saturating_add(space.free);
            self.allowed
        })
    }
}

/// Estimates how much happens per period.
#[derive(Debug)]
pub(super) struct Pace {
    since: Instant,
    /// The amount since then.
    pub current: u64,
    /// The amount per period, before then.
    pub per_period: u64,
}

impl Pace {
    pub fn new(now: Instant) -> Self {
        Pace { since: now, current: 0, per_period: 0 }
    }

    pub fn count(&mut self, amount: u64, period: Duration, now: Instant) {
        let elapsed = now.saturating_duration_since(self.since);
        if elapsed >= period {
            self.per_period = (self.current as f64 * period.div_duration_f64(elapsed)) as u64;
            (self.since, self.current) = (now, 0);
        }
        self.current += amount;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credit_is_raised_by_a_quarter_of_the_limit_or_more() {
        let (mut credit, space) = (Credit::new(10), |free| Space { free, limit: 10 });
        assert_eq!((credit.is_due(space(10)), credit.raise(space(10))), (false, None));
        credit.count(8);
        assert_eq!([3, 4].map(|free| credit.is_due(space(free))), [false, true]);
        assert_eq!((credit.raise(space(7)), credit.raise(space(3))), (Some(15), None));
    }

    #[test]
    fn a_slow_application_has_no_pace_however_much_it_takes_at_once() {
        let (start, period) = (Instant::now(), Duration::from_millis(50));
        let (mut fast, mut slow) = (Pace::new(start), Pace::new(start));
        for step in 0..=100 {
            fast.count(2, period, start + Duration::from_millis(step));
            slow.count(20, period, start + Duration::from_secs(20 * step));
        }
        assert_eq!((fast.per_period, slow.per_period), (100, 0));
    }
}
