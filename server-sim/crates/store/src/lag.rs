//! The lag of a reader in a shard.

use std::iter::Sum;
use std::time::Duration;

/// The readable records after a position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Number of records.
    pub records: u64,
    /// Append time of the first record in milliseconds since the Unix epoch, or `None` if there is none.
    pub oldest_ms: Option<u64>,
}

impl Lag {
    /// Returns the age of the first record at `now_ms`, or zero if there is none.
    pub fn age(&self, now_ms: u64) -> Duration {
        self.oldest_ms.map_or(Duration::ZERO, |oldest| Duration::from_millis(now_ms.saturating_sub(oldest)))
    }
}

/// Adds up the records of several shards and keeps the oldest time.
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
