//! Statistics of one stream.

use super::counter::Counter;
use super::series::Series;
use std::time::Duration;

/// Indexes of the counters in a stream's series.
const BYTES: usize = 0;
const RECORDS: usize = 1;
const REQUESTS: usize = 2;
const FAILED: usize = 3;
const READ_BYTES: usize = 4;
const READ_RECORDS: usize = 5;
const READ_BATCHES: usize = 6;

/// Counters of one stream.
#[derive(Debug, Default)]
pub struct StreamStats {
    traffic: Series<7>,
}

impl StreamStats {
    /// Counters by name.
    pub const COUNTERS: &[(&str, Counter<Self>)] = &[
        ("append_in_bytes", |stats| stats.traffic.total(BYTES)),
        ("append_in_records", |stats| stats.traffic.total(RECORDS)),
        ("append_total", |stats| stats.traffic.total(REQUESTS)),
        ("append_failed", |stats| stats.traffic.total(FAILED)),
        ("read_in_bytes", |stats| stats.traffic.total(READ_BYTES)),
        ("read_in_batches", |stats| stats.traffic.total(READ_BATCHES)),
        ("read_in_records", |stats| stats.traffic.total(READ_RECORDS)),
    ];

    /// Time series by name and alias.
    pub const SERIES: &[(&str, usize)] = &[
        ("append_in_bytes", BYTES),
        ("appends", BYTES),
        ("append_in_records", RECORDS),
        ("append_in_requests", REQUESTS),
        ("append_failed_requests", FAILED),
        ("read_in_bytes", READ_BYTES),
        ("read_in_records", READ_RECORDS),
    ];

    /// Counts one append: `stored` is its bytes and records, `None` when it failed.
    pub fn append(&self, stored: Option<(usize, u32)>) {
        self.traffic.add(match stored {
            Some((bytes, records)) => [bytes as u64, u64::from(records), 1, 0, 0, 0, 0],
            None => [0, 0, 1, 1, 0, 0, 0],
        });
    }

    /// Counts what was read from the log.
    pub fn read(&self, batches: usize, records: u64, bytes: usize) {
        self.traffic.add([0, 0, 0, 0, bytes as u64, records, batches as u64]);
    }

    /// Returns whether any append was attempted.
    pub fn has_appends(&self) -> bool {
        self.traffic.total(REQUESTS) > 0
    }

    /// Rates per second of one of [`SERIES`](Self::SERIES).
    pub fn rates(&self, series: usize, intervals: &[Duration]) -> Vec<f64> {
        self.traffic.rates(series, intervals)
    }

    /// Returns the memory use in bytes.
    pub fn bytes(&self) -> usize {
        self.traffic.bytes()
    }

    /// Resets all counters.
    pub fn reset(&self) {
        self.traffic.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counter(stats: &StreamStats, name: &str) -> u64 {
        StreamStats::COUNTERS.iter().find(|(known, _)| *known == name).unwrap().1(stats)
    }

    #[test]
    fn appends_and_reads_are_counted_under_their_names() {
        let stats = StreamStats::default();
        stats.append(Some((100, 3)));
        stats.append(Some((50, 1)));
        stats.append(None);
        stats.read(2, 5, 120);
        for (name, value) in [
            ("append_in_bytes", 150),
            ("append_in_records", 4),
            ("append_total", 3),
            ("append_failed", 1),
            ("read_in_bytes", 120),
            ("read_in_batches", 2),
            ("read_in_records", 5),
        ] {
            assert_eq!(counter(&stats, name), value, "{name}");
        }
        stats.reset();
        assert!(StreamStats::COUNTERS.iter().all(|(_, read)| read(&stats) == 0));
    }

    #[tokio::test(start_paused = true)]
    async fn an_alias_names_the_same_series() {
        let stats = StreamStats::default();
        stats.append(Some((100, 2)));
        stats.read(1, 4, 200);
        tokio::time::advance(Duration::from_secs(10)).await;
        let rate = |name: &str| {
            let (_, series) = StreamStats::SERIES.iter().find(|(known, _)| *known == name).unwrap();
            stats.rates(*series, &[Duration::from_secs(60)])
        };
        assert_eq!(rate("appends"), [10.0]);
        assert_eq!(rate("appends"), rate("append_in_bytes"));
        assert_eq!(rate("append_in_records"), [0.2]);
        assert_eq!(rate("append_in_requests"), [0.1]);
        assert_eq!(rate("append_failed_requests"), [0.0]);
        assert_eq!((rate("read_in_bytes"), rate("read_in_records")), (vec![20.0], vec![0.4]));
    }
}
