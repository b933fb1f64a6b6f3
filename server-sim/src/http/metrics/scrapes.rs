//! Counts and times the scrapes of `/metrics`.

use super::findings::RecentFindings;
use prometheus_client::metrics::histogram::Histogram as Buckets;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The number and duration of scrapes.
#[derive(Debug)]
pub(super) struct Scrapes {
    /// Held by the running scrape.
    pub(super) lock: tokio::sync::Mutex<()>,
    pub(super) count: AtomicU64,
    /// In milliseconds.
    pub(super) took: Buckets,
    pub(super) findings: RecentFindings,
}

impl Default for Scrapes {
    fn default() -> Self {
        let took = Buckets::new((0..10).map(|ten| f64::from(ten * 10)));
        Scrapes {
            lock: tokio::sync::Mutex::default(),
            count: AtomicU64::new(0),
            took,
            findings: RecentFindings::default(),
        }
    }
}

impl Scrapes {
    /// Records a completed scrape.
    pub(super) fn done(&self, took: Duration) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.took.observe(took.as_secs_f64() * 1e3);
    }
}
