//! What is still to come behind a place in a shard.

use std::iter::Sum;
use std::time::Duration;

/// Records behind a place, as many as can still be read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// How many there are.
    pub records: u64,
    /// Append time of the first of them in milliseconds since 1970; `None` if there is none.
    pub oldest_ms: Option<u64>,
}

impl Lag {
    /// How long the first of them has been waiting at `now_ms`; zero if there is none.
    pub fn age(&self, now_ms: u64) -> Duration {
        self.oldest_ms.map_or(Duration::ZERO, |oldest| Duration::from_millis(now_ms.saturating_sub(oldest)))
    }
}

/// Over several shards: all records, and the time of the oldest.
impl Sum for Lag {
    fn sum<I: Iterator<Item = Lag>>(lags: I) -> Lag {
        lags.fold(Lag::default(), |all, one| Lag {
            records: all.records.saturating_add(one.records),
            oldest_ms: all.oldest_ms.into_iter().chain(one.oldest_ms).min(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_lags_are_as_old_as_the_oldest() {
        let lag = |records, oldest_ms| Lag { records, oldest_ms };
        let all: Lag = [lag(0, None), lag(3, Some(7_000)), lag(4, Some(5_000))].into_iter().sum();
        assert_eq!(all, lag(7, Some(5_000)));
        assert_eq!(all.age(6_500), Duration::from_millis(1_500));
        assert_eq!(all.age(4_000), Duration::ZERO, "clocks may differ");
        assert_eq!(Lag::default().age(u64::MAX), Duration::ZERO);
    }
}
