//! Limits the bytes in transit to what the link delivers in a fraction of the lease, whose renewal queues behind them.
//!
//! The window grows with the rate at which credit is used, and shrinks when a renewal is late. An idle subscription
//! says nothing about the link, and changes nothing.

use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::Instant;

/// One second of a link of 2 Mbit/s.
const INITIAL_WINDOW: u64 = 256 << 10;
const WINDOW: RangeInclusive<u64> = 16 << 10..=1 << 30;
/// Bounds the effect of one measurement, which a burst can distort.
const MAX_GROWTH: u64 = 8;
/// The window holds the data of this part of the lease, up to [`MAX_PERIOD`], or of two round trips if that is longer.
const PERIODS_PER_LEASE: u32 = 10;
const MAX_PERIOD: Duration = Duration::from_millis(500);
/// Credit is raised in quarters of the window, so a larger message would leave the link idle.
const MESSAGES_PER_WINDOW: u64 = 4;

/// A measurement from a grant of credit to the arrival of its last byte. The numbers are totals of the call.
#[derive(Debug, Clone, Copy)]
struct Sample {
    since: Instant,
    received: u64,
    allowed: u64,
}

/// The transit window of one call.
#[derive(Debug)]
pub(super) struct Transit {
    window: u64,
    period: Duration,
    shortest_round_trip: Option<Duration>,
    sample: Option<Sample>,
}

impl Transit {
    pub fn new(lease: Duration) -> Self {
        let period = (lease / PERIODS_PER_LEASE).min(MAX_PERIOD);
        Transit { window: INITIAL_WINDOW, period, shortest_round_trip: None, sample: None }
    }

    pub fn window(&self) -> u64 {
        self.window
    }

    /// Returns the largest payload that the server should send in one message.
    pub fn message_size(&self) -> u64 {
        self.window / MESSAGES_PER_WINDOW
    }

    fn period(&self) -> Duration {
        self.period.max(2 * self.shortest_round_trip.unwrap_or_default())
    }

    /// Records that the credit was raised to `allowed` after `received` bytes.
    pub fn granted(&mut self, received: u64, allowed: u64, now: Instant) {
        self.sample.get_or_insert(Sample { since: now, received, allowed });
    }

    /// Records that `total` bytes have arrived so far.
    pub fn received(&mut self, total: u64, now: Instant) {
        let Some(sample) = self.sample.take_if(|sample| total >= sample.allowed) else { return };
        let periods = now.saturating_duration_since(sample.since).div_duration_f64(self.period());
        let per_period = ((total - sample.received) as f64 / periods) as u64;
        self.window = per_period.clamp(self.window, self.window * MAX_GROWTH).min(*WINDOW.end());
    }

    /// Records the time that a renewal has taken.
    pub fn renewed(&mut self, round_trip: Duration) {
        self.shortest_round_trip =
            Some(self.shortest_round_trip.map_or(round_trip, |known| known.min(round_trip)));
        if round_trip > 2 * self.period() {
            let fitting = self.window as f64 * self.period().div_duration_f64(round_trip);
            self.window = (fitting as u64).max(*WINDOW.start());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the window after `rounds` full windows over a link.
    fn window_after(rounds: u32, bytes_per_second: f64, round_trip: Duration) -> u64 {
        let (mut transit, mut now, mut total) = (Transit::new(Duration::from_secs(5)), Instant::now(), 0);
        transit.renewed(round_trip);
        for _ in 0..rounds {
            let window = transit.window();
            let time = round_trip + Duration::from_secs_f64(window as f64 / bytes_per_second);
            transit.granted(total, total + window, now);
            (total, now) = (total + window, now + time);
            transit.received(total, now);
            transit.renewed(time);
        }
        transit.window()
    }

    #[test]
    fn the_window_fills_a_fast_distant_link_after_two_round_trips() {
        assert!(window_after(2, 62.5e6, Duration::from_millis(80)) > 5_000_000);
        assert!(window_after(20, 62.5e6, Duration::from_millis(600)) > 30_000_000);
    }

    #[test]
    fn the_window_of_a_slow_link_holds_less_than_a_second() {
        for rate in [50_000.0, 250_000.0, 2_500_000.0] {
            let seconds = window_after(10, rate, Duration::from_millis(20)) as f64 / rate;
            assert!((0.4..1.0).contains(&seconds), "{seconds} s at {rate} bytes per second");
        }
    }

    #[test]
    fn unused_credit_does_not_shrink_the_window() {
        let (mut transit, now) = (Transit::new(Duration::from_secs(5)), Instant::now());
        transit.granted(0, INITIAL_WINDOW, now);
        transit.received(INITIAL_WINDOW, now + Duration::from_secs(60));
        assert_eq!(transit.window(), INITIAL_WINDOW);
    }
}
