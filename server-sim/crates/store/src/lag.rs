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

/// A [`Lag`] with its size and its accuracy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Measured {
    /// The number and the age of the records.
    pub lag: Lag,
    /// Size of their batches in bytes, in one replica.
    pub bytes: u64,
    /// Whether the number, the age and the size are estimates.
    pub is_estimate: bool,
}

impl Measured {
    /// Creates a measurement.
    pub fn new(lag: Lag, bytes: u64, is_estimate: bool) -> Self {
        Measured { lag, bytes, is_estimate }
    }
}

/// Adds up several shards. The sum is an estimate if any part is.
impl Sum for Measured {
    fn sum<I: Iterator<Item = Measured>>(parts: I) -> Measured {
        parts.fold(Measured::default(), |all, one| Measured {
            lag: [all.lag, one.lag].into_iter().sum(),
            bytes: all.bytes.saturating_add(one.bytes),
            is_estimate: all.is_estimate || one.is_estimate,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_is_an_estimate_if_any_part_is() {
        let part =
            |records, is_estimate| Measured::new(Lag { records, oldest_ms: None }, records, is_estimate);
        assert_eq!([part(1, false), part(2, false)].into_iter().sum::<Measured>(), part(3, false));
        assert_eq!([part(1, true), part(2, false)].into_iter().sum::<Measured>(), part(3, true));
    }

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
