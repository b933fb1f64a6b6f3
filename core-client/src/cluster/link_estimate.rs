//! Estimates how many bytes of appends a link should carry at once.
//!
//! The window aims at the bandwidth-delay product plus a short queue. Only late probes shrink it. They queue in the
//! link but not in the store, so a slow disk is never taken for a slow link.

use std::time::Duration;

/// The time that appends should spend in the queue of a short link. Other calls and liveness probes wait as long.
const MIN_QUEUE_TIME: Duration = Duration::from_millis(100);
/// The window of an unmeasured link. It admits one full batch.
const INITIAL_WINDOW: usize = 256 << 10;
/// The smallest window. A quarter of it is the smallest batch, whose headers cost about 2%.
pub(super) const MIN_WINDOW: usize = 32 << 10;
/// On a slow link, the window holds this many batches.
pub(crate) const BATCHES_PER_WINDOW: usize = 4;
/// A link with this window is not slow.
const FAST_WINDOW: usize = 4 << 20;
/// Maximum growth of the window after a quick acknowledgement.
const MAX_GROWTH: usize = 8;
/// The same after a timely probe, which proves less: a large batch may have arrived just before it.
const MAX_PROBE_GROWTH: usize = 2;
/// This many timely measurements in a row outweigh earlier late probes.
const TIMELY_TO_RECOVER: u32 = 3;
/// A probe that is this late while the node is receiving needs no second measurement.
const CERTAINLY_SLOW: Duration = Duration::from_secs(1);
/// The rate for which distant links are provisioned, in bytes per second.
const PROVISIONED_RATE: f64 = 160e6;

/// Returns the bytes that must be in flight to fill a fast link with this round-trip time.
pub(super) fn bandwidth_delay_product(round_trip: Duration) -> usize {
    (round_trip.as_secs_f64() * PROVISIONED_RATE) as usize
}

/// The measurements of one link.
#[derive(Debug)]
pub(super) struct LinkEstimate {
    window: usize,
    /// The window that earlier measurements allowed. One late probe does not shrink the window below it.
    previous: usize,
    /// The round-trip time of the idle link.
    round_trip: Duration,
    /// The delay that other traffic or a longer route adds to it.
    foreign_delay: Duration,
    /// The late probes since the link was last found fast enough, and the timely measurements since the last of them.
    late_probes: u32,
    timely: u32,
    is_slow: bool,
}

impl LinkEstimate {
    pub fn new(round_trip: Duration) -> Self {
        LinkEstimate {
            window: INITIAL_WINDOW,
            previous: 0,
            round_trip,
            foreign_delay: Duration::ZERO,
            late_probes: 0,
            timely: 0,
            is_slow: false,
        }
    }

    /// A batch may be sent while fewer bytes than this are in flight.
    pub fn window(&self) -> usize {
        self.window
    }

    pub fn round_trip(&self) -> Duration {
        self.round_trip
    }

    /// The size to which batches are cut, if the link is slow.
    pub fn max_batch_bytes(&self) -> Option<usize> {
        self.is_slow.then_some(self.window / BATCHES_PER_WINDOW)
    }

    /// Records that a probe behind `ahead` bytes is still unanswered, although the node is receiving. Returns whether
    /// the queue is longer than the window aims at.
    pub fn probe_waits(&mut self, ahead: usize, waited: Duration) -> bool {
        if waited > self.target() + CERTAINLY_SLOW {
            self.previous = 0;
            self.shrink(self.fitting(ahead, waited), true);
        }
        waited > self.target() + self.queue_time()
    }

    /// Records an acknowledged batch. `is_limiting` says that other batches wait for the window.
    pub fn acknowledged(&mut self, bytes: usize, took: Duration, is_limiting: bool) {
        self.round_trip = self.round_trip.min(took);
        let sending = took.saturating_sub(self.round_trip);
        if is_limiting && sending <= self.queue_time() / 2 {
            self.grow(self.fitting(bytes, sending).max(self.window + bytes), MAX_GROWTH);
        }
    }

    /// Records a probe that was sent while `ahead` bytes were in the link. Returns whether it was timely.
    pub fn probed(&mut self, ahead: usize, took: Duration, is_limiting: bool) -> bool {
        self.round_trip = self.round_trip.min(took);
        // With so little in flight, the delay is not ours, and yielding to it would starve the appends. It is accepted
        // in steps, because it may be a passing queue for another node.
        let is_minimal = self.window == MIN_WINDOW && ahead <= 2 * MIN_WINDOW;
        let step = if is_minimal { self.foreign_delay.max(MIN_QUEUE_TIME) } else { Duration::ZERO };
        self.foreign_delay = (self.foreign_delay + step).min(took - self.round_trip);
        let fitting = self.fitting(ahead, took);
        let is_timely = took <= self.target();
        if is_timely {
            self.grow(if is_limiting { fitting } else { 0 }, MAX_PROBE_GROWTH);
        } else {
            self.shrink(fitting, self.late_probes > 0);
        }
        is_timely
    }

    /// Records a transport failure. The link may have changed, so it is measured again.
    pub fn failed(&mut self) {
        (self.window, self.previous) = (self.window.min(INITIAL_WINDOW), 0);
    }

    /// Returns the queueing delay that the window aims at. On a long link, bursts alone cause up to a round trip.
    fn queue_time(&self) -> Duration {
        self.round_trip.max(MIN_QUEUE_TIME)
    }

    /// Returns the time that a probe takes behind a window of the right size.
    fn target(&self) -> Duration {
        self.round_trip + self.foreign_delay + self.queue_time()
    }

    /// Returns the window for a link that carries `bytes` in `time`.
    fn fitting(&self, bytes: usize, time: Duration) -> usize {
        (bytes as f64 * self.target().div_duration_f64(time.max(Duration::from_millis(1)))) as usize
    }

    fn grow(&mut self, wanted: usize, max_factor: usize) {
        self.window = wanted.clamp(self.window, self.window.saturating_mul(max_factor));
        self.timely = self.timely.saturating_add(1);
        if self.late_probes == 0 || self.timely >= TIMELY_TO_RECOVER {
            (self.previous, self.late_probes) = (self.window, 0);
        }
        self.is_slow &= self.window < FAST_WINDOW;
    }

    fn shrink(&mut self, fitting: usize, is_confirmed: bool) {
        self.window = self.window.min(fitting.max(self.previous)).max(MIN_WINDOW);
        (self.previous, self.late_probes, self.timely) = (fitting, self.late_probes.saturating_add(1), 0);
        self.is_slow = (self.is_slow || is_confirmed) && self.window < FAST_WINDOW;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: usize = 512 << 10;

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Keeps the window full on a link with this rate and round-trip time, and probes it repeatedly.
    fn settle(link: &mut LinkEstimate, bytes_per_second: f64, round_trip: Duration) {
        for _ in 0..20 {
            let ahead = link.window().max(link.max_batch_bytes().unwrap_or(BATCH));
            link.probed(
                ahead,
                round_trip.max(Duration::from_secs_f64(ahead as f64 / bytes_per_second)),
                true,
            );
        }
    }

    #[test]
    fn the_window_follows_the_rate_down_and_up() {
        let mut link = LinkEstimate::new(ms(20));
        settle(&mut link, 2.5e6, ms(20));
        assert!((299_000..=301_000).contains(&link.window()), "{link:?}");
        assert_eq!(link.max_batch_bytes(), Some(link.window() / 4));
        settle(&mut link, 62.5e6, ms(20));
        assert!((7_400_000..=7_600_000).contains(&link.window()), "{link:?}");
        assert_eq!(link.max_batch_bytes(), None);
    }

    #[test]
    fn a_longer_round_trip_does_not_starve_the_appends() {
        let mut link = LinkEstimate::new(ms(20));
        for _ in 0..3 {
            settle(&mut link, 2.5e6, ms(400));
        }
        assert!(link.window() >= 1_000_000, "{link:?}");
    }

    #[test]
    fn a_slow_store_and_one_late_probe_change_nothing() {
        let mut link = LinkEstimate::new(ms(1));
        link.acknowledged(BATCH, ms(3), true);
        assert_eq!(link.window(), 8 * INITIAL_WINDOW);
        link.acknowledged(BATCH, ms(2000), true);
        link.probed(BATCH, ms(2000), true);
        assert_eq!((link.window(), link.max_batch_bytes()), (8 * INITIAL_WINDOW, None));
    }

    #[test]
    fn timely_probes_between_large_records_do_not_add_up() {
        let mut link = LinkEstimate::new(ms(20));
        for _ in 0..10 {
            link.probed(900_000, ms(3600), true);
            link.probed(900_000, ms(20), true);
            assert!(link.window() <= 2 * MIN_WINDOW, "{link:?}");
        }
    }

    #[test]
    fn round_trip_ignores_brief_queueing_to_another_node() {
        let mut link = LinkEstimate::new(ms(20));
        assert!(link.probe_waits(BATCH, ms(6000)));
        assert_eq!(link.max_batch_bytes(), Some(MIN_WINDOW / 4));
        link.probed(MIN_WINDOW, ms(6000), true);
        settle(&mut link, 250e3, ms(20));
        assert!(link.window() < 100_000, "{link:?}");
    }

    #[test]
    fn an_unused_window_does_not_grow() {
        let mut link = LinkEstimate::new(ms(1));
        link.acknowledged(100_000, ms(2), false);
        link.probed(100_000, ms(1), false);
        assert_eq!(link.window(), INITIAL_WINDOW);
    }
}
