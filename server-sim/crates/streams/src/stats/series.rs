//! Counters with a bounded history, for computing rates.
//!
//! An increment costs one atomic addition per counter. The first increment in a tick also records a sample of
//! the previous totals. A rate is the difference between totals divided by the interval. Older samples are
//! downsampled, so memory is bounded, and a series that was never incremented has no samples.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// The longest interval that the history covers.
pub const MAX_INTERVAL: Duration = Duration::from_secs(600);

/// Length of a tick.
const TICK: Duration = Duration::from_millis(200);

/// Minimum age used for rates, so that one increment just after the start does not look like a high rate.
const MIN_AGE: Duration = Duration::from_secs(1);

/// The resolution and capacity of one level of history.
struct Level {
    /// Ticks between two samples.
    stride: u64,
    marks: usize,
}

/// Newest first. The levels cover 4 s, 60 s and 600 s.
const LEVELS: [Level; 3] =
    [Level { stride: 1, marks: 21 }, Level { stride: 10, marks: 31 }, Level { stride: 100, marks: 31 }];

/// `N` counters with a shared history of samples.
#[derive(Debug)]
pub struct Series<const N: usize> {
    started: Instant,
    totals: [AtomicU64; N],
    /// The tick of the newest sample plus one, or 0 if there is none.
    marked: AtomicU64,
    history: Mutex<History<N>>,
}

impl<const N: usize> Default for Series<N> {
    fn default() -> Self {
        Self::new()
    }
}

impl<const N: usize> Series<N> {
    /// Creates a series with all counters at 0.
    pub fn new() -> Self {
        Series {
            started: Instant::now(),
            totals: std::array::from_fn(|_| AtomicU64::new(0)),
            marked: AtomicU64::new(0),
            history: Mutex::default(),
        }
    }

    /// Adds one amount to each counter.
    pub fn add(&self, amounts: [u64; N]) {
        self.add_at(Instant::now(), amounts);
    }

    fn add_at(&self, now: Instant, amounts: [u64; N]) {
        let tick = ticks(now.saturating_duration_since(self.started));
        if self.marked.load(Relaxed) <= tick {
            let mut history = self.history.lock();
            // Check again under the lock.
            if self.marked.load(Relaxed) <= tick {
                history.push(Sample { tick, totals: self.totals() });
                self.marked.store(tick + 1, Relaxed);
            }
        }
        for (total, amount) in self.totals.iter().zip(amounts) {
            if amount > 0 {
                total.fetch_add(amount, Relaxed);
            }
        }
    }

    /// Returns a counter's total, or 0 if the index is out of range.
    pub fn total(&self, which: usize) -> u64 {
        self.totals.get(which).map_or(0, |total| total.load(Relaxed))
    }

    fn totals(&self) -> [u64; N] {
        std::array::from_fn(|which| self.total(which))
    }

    /// Returns a counter's average rate per second over each interval, ending now.
    ///
    /// A series younger than an interval uses its age instead. Results beyond [`MAX_INTERVAL`] are
    /// approximate.
    pub fn rates(&self, which: usize, intervals: &[Duration]) -> Vec<f64> {
        self.rates_at(Instant::now(), which, intervals)
    }

    fn rates_at(&self, now: Instant, which: usize, intervals: &[Duration]) -> Vec<f64> {
        let history = self.history.lock();
        let total = self.total(which) as f64;
        let now = now.saturating_duration_since(self.started);
        let age = now.saturating_sub(history.since).max(MIN_AGE);
        let rate = |interval: &Duration| {
            let before = now.checked_sub(*interval).map_or(0.0, |at| history.total_at(at, which, now, total));
            let seconds = age.min(*interval).as_secs_f64();
            if seconds > 0.0 { (total - before).max(0.0) / seconds } else { 0.0 }
        };
        intervals.iter().map(rate).collect()
    }

    /// Returns the memory use in bytes, including the history.
    pub fn bytes(&self) -> usize {
        let marks: usize = self.history.lock().levels.iter().map(VecDeque::capacity).sum();
        size_of::<Self>() + marks * size_of::<Sample<N>>()
    }

    /// Resets the counters, the history and the age.
    pub fn reset(&self) {
        let mut history = self.history.lock();
        *history =
            History { since: Instant::now().saturating_duration_since(self.started), ..History::default() };
        self.marked.store(0, Relaxed);
        for total in &self.totals {
            total.store(0, Relaxed);
        }
    }
}

/// The samples of a series. Time ascends from the front of the last level to the back of the first.
#[derive(Debug)]
struct History<const N: usize> {
    levels: [VecDeque<Sample<N>>; LEVELS.len()],
    /// When counting began, measured from the start of the series.
    since: Duration,
}

/// The totals at the start of a tick.
#[derive(Debug, Clone, Copy)]
struct Sample<const N: usize> {
    tick: u64,
    totals: [u64; N],
}

impl<const N: usize> Default for History<N> {
    fn default() -> Self {
        History { levels: Default::default(), since: Duration::ZERO }
    }
}

impl<const N: usize> History<N> {
    /// Adds a sample. A full level moves its oldest sample to the next level, unless that covers its period
    /// already.
    fn push(&mut self, mut mark: Sample<N>) {
        for (level, marks) in LEVELS.iter().zip(&mut self.levels) {
            mark.tick -= mark.tick % level.stride;
            if marks.back().is_some_and(|last| last.tick == mark.tick) {
                return;
            }
            marks.push_back(mark);
            if marks.len() <= level.marks {
                return;
            }
            match marks.pop_front() {
                Some(oldest) => mark = oldest,
                None => return,
            }
        }
    }

    /// Estimates a total at a given time by linear interpolation between samples.
    fn total_at(&self, at: Duration, which: usize, now: Duration, total: f64) -> f64 {
        let marks = LEVELS.iter().zip(&self.levels).rev();
        let marks = marks.flat_map(|(level, marks)| marks.iter().map(|mark| (level.stride, mark)));
        let mut before: Option<(Duration, Duration, f64)> = None;
        let mut after = now;
        let mut grown = total;
        for (stride, mark) in marks {
            let value = mark.totals.get(which).map_or(0.0, |total| *total as f64);
            let begin = time(mark.tick);
            if begin > at {
                (after, grown) = (begin, value);
                break;
            }
            before = Some((begin, time(stride), value));
        }
        let Some((begin, span, value)) = before else {
            // Nothing was counted before the first sample.
            return grown;
        };
        // All increments before the next sample fall within this sample's period.
        let span = span.min(after.saturating_sub(begin)).as_secs_f64();
        let part = if span > 0.0 { ((at - begin).as_secs_f64() / span).min(1.0) } else { 1.0 };
        value + (grown - value) * part
    }
}

fn ticks(age: Duration) -> u64 {
    u64::try_from(age.as_millis() / TICK.as_millis()).unwrap_or(u64::MAX - 1)
}

fn time(ticks: u64) -> Duration {
    Duration::from_millis(ticks.saturating_mul(TICK.as_millis() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const INTERVALS: [u64; 9] = [500, 1_000, 4_000, 10_000, 60_000, 61_000, 123_456, 300_000, 600_000];

    /// Returns the time resolution of the history at this distance.
    fn resolution(interval_ms: u64) -> u64 {
        match interval_ms {
            0..=4_000 => 200,
            4_001..=60_000 => 2_000,
            _ => 20_000,
        }
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Checks every interval at `now` against the full history of counts.
    fn check(series: &Series<2>, counted: &[(u64, u64)], now: u64) -> Result<(), TestCaseError> {
        let rates = series.rates_at(series.started + ms(now), 0, &INTERVALS.map(ms));
        for (interval, rate) in INTERVALS.into_iter().zip(rates) {
            let after = |from: i128| -> u64 {
                let late = counted.iter().filter(|(at, _)| i128::from(*at) > from);
                late.map(|(_, amount)| amount).sum()
            };
            let from = i128::from(now) - i128::from(interval);
            let slack = i128::from(resolution(interval));
            let seconds = interval.min(now.max(1_000)) as f64 / 1000.0;
            let (least, max) = (after(from + slack) as f64, after(from - slack) as f64);
            let got = rate * seconds;
            prop_assert!(
                least - 1e-3 <= got && got <= max + 1e-3,
                "{interval} ms at {now}: {got} is not between {least} and {max}"
            );
        }
        Ok(())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(hstream_testkit::sample::some_or_all(16, 256)))]

        #[test]
        fn rates_match_the_model(
            steps in proptest::collection::vec(
                (prop_oneof![0..50u64, 0..1_000u64, 0..30_000u64, 0..900_000u64], 0..1_000_000u64), 1..400),
            idle in prop_oneof![Just(0u64), 0..1_000u64, 0..700_000u64],
        ) {
            let series = Series::<2>::new();
            let mut now = 0;
            let mut counted = Vec::new();
            for (index, (pause, amount)) in steps.into_iter().enumerate() {
                now += pause;
                series.add_at(series.started + ms(now), [amount, 1]);
                counted.push((now, amount));
                if index % 20 == 0 {
                    check(&series, &counted, now)?;
                }
            }
            check(&series, &counted, now + idle)?;
            prop_assert_eq!(series.total(0), counted.iter().map(|(_, amount)| amount).sum::<u64>());
            prop_assert_eq!(series.total(1), counted.len() as u64);
        }

        #[test]
        fn rates_match_the_model_under_dense_traffic(gap in 1..400u64, count in 1_000..6_000u64) {
            let series = Series::<2>::new();
            let mut counted = Vec::new();
            for number in 0..count {
                series.add_at(series.started + ms(number * gap), [number, 1]);
                counted.push((number * gap, number));
            }
            check(&series, &counted, count * gap)?;
        }
    }

    #[test]
    fn steady_flow_has_the_same_rate_in_every_interval() {
        let series = Series::<1>::new();
        for tick in 0..40_000u64 {
            series.add_at(series.started + ms(tick * 25), [5]);
        }
        let now = series.started + ms(40_000 * 25);
        for rate in series.rates_at(now, 0, &INTERVALS.map(ms)) {
            assert!((199.0..=201.0).contains(&rate), "{rate}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rates_follow_the_runtime_clock() {
        let series = Series::<1>::new();
        let intervals = [ms(4_000), ms(60_000), ms(600_000)];
        series.add([120]);
        assert_eq!(series.rates(0, &intervals), [120.0; 3], "a young series counts as one second old");
        tokio::time::advance(ms(60_000)).await;
        assert_eq!(series.rates(0, &intervals), [0.0, 2.0, 2.0]);
        tokio::time::advance(ms(540_000)).await;
        assert_eq!(series.rates(0, &intervals), [0.0, 0.0, 0.2]);
        tokio::time::advance(ms(20_000)).await;
        assert_eq!(series.rates(0, &intervals), [0.0; 3]);
        assert_eq!(series.total(0), 120);
    }

    #[tokio::test(start_paused = true)]
    async fn reset_clears_totals_and_rates() {
        let series = Series::<1>::new();
        series.add([1_000]);
        tokio::time::advance(ms(100_000)).await;
        series.reset();
        assert_eq!((series.total(0), series.rates(0, &[ms(60_000)])), (0, vec![0.0]));
        tokio::time::advance(ms(10_000)).await;
        series.add([50]);
        assert_eq!((series.total(0), series.rates(0, &[ms(60_000)])), (50, vec![5.0]));
    }

    #[test]
    fn history_size_is_bounded() {
        let series = Series::<5>::new();
        for tick in 0..100_000u64 {
            series.add_at(series.started + ms(tick * 200), [1; 5]);
        }
        assert!(series.bytes() <= 5 * 1024, "{}", series.bytes());
        assert!(Series::<5>::new().bytes() < 512);
        let history = series.history.lock();
        assert!(history.levels.iter().zip(&LEVELS).all(|(marks, level)| marks.len() == level.marks));
    }

    #[test]
    fn concurrent_additions_are_all_counted() {
        let series = Series::<2>::new();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..10_000).for_each(|_| series.add([2, 1])));
            }
        });
        assert_eq!(series.totals(), [80_000, 40_000]);
    }
}
