//! A lock-free latency histogram.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Buckets per power of two, so a percentile is at most 1/8 too high.
const SUB_BUCKETS: u64 = 8;
/// Covers up to 2^38 microseconds, about three days. Longer durations go in the last bucket.
const BUCKETS: usize = 36 * SUB_BUCKETS as usize;

/// Exponents of the exported bucket bounds, in microseconds: 64 µs to 17 s.
const EXPORTED_POWERS: std::ops::RangeInclusive<u32> = 6..=24;

/// A histogram of durations in microseconds.
#[derive(Debug)]
pub struct Histogram {
    buckets: [AtomicU64; BUCKETS],
    /// Sum of all durations, in microseconds.
    sum: AtomicU64,
}

impl Default for Histogram {
    fn default() -> Self {
        Histogram { buckets: std::array::from_fn(|_| AtomicU64::new(0)), sum: AtomicU64::new(0) }
    }
}

impl Histogram {
    /// Counts one duration.
    pub fn record(&self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        if let Some(count) = self.buckets.get(bucket(us)) {
            count.fetch_add(1, Relaxed);
            self.sum.fetch_add(us, Relaxed);
        }
    }

    /// Returns the sum of all durations, and the non-cumulative count of each exported bucket.
    ///
    /// Bounds are exclusive, in microseconds. The last bucket has no bound.
    pub fn spread(&self) -> (Duration, Vec<(Option<u64>, u64)>) {
        let mut counts = self.buckets.iter().map(|count| count.load(Relaxed));
        let mut begin = 0;
        let mut below = |bound: Option<u64>| {
            let end = bound.map_or(BUCKETS, bucket);
            let count = counts.by_ref().take(end - begin).sum();
            begin = end;
            (bound, count)
        };
        let mut spread: Vec<_> = EXPORTED_POWERS.map(|power| below(Some(1 << power))).collect();
        spread.push(below(None));
        (Duration::from_micros(self.sum.load(Relaxed)), spread)
    }

    /// Returns the quantile `part` (0 to 1) in microseconds, at most 1/8 too high. Returns 0 if empty.
    pub fn percentile(&self, part: f64) -> u64 {
        let counts: Vec<u64> = self.buckets.iter().map(|count| count.load(Relaxed)).collect();
        let all: u64 = counts.iter().sum();
        if all == 0 {
            return 0;
        }
        let wanted = ((part * all as f64).ceil() as u64).clamp(1, all);
        let mut seen = 0;
        let found = counts.iter().position(|count| {
            seen += count;
            seen >= wanted
        });
        found.map_or(0, highest)
    }

    /// Clears the histogram.
    pub fn reset(&self) {
        for count in &self.buckets {
            count.store(0, Relaxed);
        }
        self.sum.store(0, Relaxed);
    }
}

/// Small values have a bucket each; after that each power of two has [`SUB_BUCKETS`].
fn bucket(us: u64) -> usize {
    if us < 2 * SUB_BUCKETS {
        return us as usize;
    }
    let power = u64::from(us.ilog2()) - u64::from(SUB_BUCKETS.ilog2());
    let bucket = power * SUB_BUCKETS + (us >> power);
    usize::try_from(bucket).unwrap_or(BUCKETS).min(BUCKETS - 1)
}

/// Highest value of a bucket.
fn highest(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    if bucket < 2 * SUB_BUCKETS {
        return bucket;
    }
    let power = bucket / SUB_BUCKETS - 1;
    ((bucket % SUB_BUCKETS + SUB_BUCKETS + 1) << power) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_falls_into_the_smallest_bucket_that_covers_it() {
        let powers = (0..38).flat_map(|power| [1u64 << power, (1 << power) + 1, (1 << power) - 1]);
        for us in (0..5_000).chain(powers) {
            let bucket = bucket(us);
            assert!(us <= highest(bucket), "{us}");
            assert!(bucket == 0 || highest(bucket - 1) < us, "{us}");
            assert!(highest(bucket) - us <= us / SUB_BUCKETS, "{us}: {}", highest(bucket));
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn durations_are_spread_over_powers_of_two() {
        let histogram = Histogram::default();
        for us in [0, 63, 64, 127, 128, 1 << 23, (1 << 24) - 1, 1 << 24] {
            histogram.record(Duration::from_micros(us));
        }
        let (sum, spread) = histogram.spread();
        let counted: Vec<_> = spread.iter().filter(|(_, count)| *count > 0).copied().collect();
        assert_eq!(counted, [(Some(64), 2), (Some(128), 2), (Some(256), 1), (Some(1 << 24), 2), (None, 1)]);
        assert_eq!(spread.len(), 20);
        assert_eq!(sum.as_micros(), 63 + 64 + 127 + 128 + (1 << 23) + (1 << 25) - 1);
        histogram.reset();
        assert_eq!(histogram.spread().0, Duration::ZERO);
    }

    #[test]
    fn percentiles_of_a_uniform_distribution_are_accurate() {
        let histogram = Histogram::default();
        assert_eq!(histogram.percentile(0.5), 0);
        for us in 1..=1_000 {
            histogram.record(Duration::from_micros(us));
        }
        for (part, exact) in [(0.0, 1), (0.5, 500), (0.75, 750), (0.95, 950), (0.99, 990), (1.0, 1_000)] {
            let got = histogram.percentile(part);
            assert!((exact..=exact + exact / SUB_BUCKETS).contains(&got), "{part}: {got}");
        }
        histogram.record(Duration::MAX);
        assert!(histogram.percentile(1.0) > 1 << 37);
        histogram.reset();
        assert_eq!(histogram.percentile(1.0), 0);
    }
}
