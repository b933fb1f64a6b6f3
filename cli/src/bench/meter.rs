//! Measures and reports throughput and latency.

use crate::interrupt::Interrupt;
use crate::show::Show;
use anstream::eprintln;
use anyhow::Result;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Upper bound of the latency histogram, in microseconds.
const MAX_LATENCY_MICROS: u64 = 600_000_000;

/// Counts stored or received records.
#[derive(Debug)]
pub(super) struct Meter(Mutex<Counts>);

#[derive(Debug)]
struct Counts {
    records: u64,
    bytes: u64,
    failed: u64,
    /// In microseconds.
    latencies: Histogram<u64>,
    since: Instant,
}

impl Counts {
    fn new() -> Result<Self, hdrhistogram::CreationError> {
        let latencies = Histogram::new_with_bounds(1, MAX_LATENCY_MICROS, 3)?;
        Ok(Counts { records: 0, bytes: 0, failed: 0, latencies, since: Instant::now() })
    }
}

impl Meter {
    pub fn new() -> Result<Self> {
        Ok(Meter(Mutex::new(Counts::new()?)))
    }

    fn with<T>(&self, act: impl FnOnce(&mut Counts) -> T) -> T {
        act(&mut self.0.lock())
    }

    /// Counts records that all had the same latency.
    pub fn add(&self, records: u64, bytes: u64, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX).clamp(1, MAX_LATENCY_MICROS);
        self.with(|counts| {
            counts.records += records;
            counts.bytes += bytes;
            // The value is in range, so this cannot fail.
            let _ = counts.latencies.record_n(micros, records);
        });
    }

    pub fn fail(&self, records: u64) {
        self.with(|counts| counts.failed += records);
    }

    /// Resets the counters and starts the measurement.
    fn restart(&self) {
        self.with(|counts| {
            (counts.records, counts.bytes, counts.failed, counts.since) = (0, 0, 0, Instant::now());
            counts.latencies.reset();
        });
    }

    /// Skips the warm-up, then reports every `interval` until `time` has elapsed, `done` resolves or the user
    /// interrupts.
    pub async fn watch(
        &self,
        warmup: Duration,
        time: Duration,
        interval: Duration,
        done: impl Future<Output = ()>,
    ) {
        let mut interrupt = Interrupt::listen();
        self.restart();
        let measure = async {
            if !warmup.is_zero() {
                tokio::time::sleep(warmup).await;
                self.restart();
            }
            let mut before = (0, 0);
            let mut ticks = tokio::time::interval(interval.max(Duration::from_secs(1)));
            ticks.tick().await;
            loop {
                ticks.tick().await;
                let now = self.with(|counts| (counts.records, counts.bytes));
                let seconds = ticks.period().as_secs_f64();
                let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
                eprintln!("{:.0} records/s, {:.2} MB/s", rate(now.0, before.0), rate(now.1, before.1) / 1e6);
                before = now;
            }
        };
        tokio::select! {
            () = measure => {}
            () = done => {}
            () = tokio::time::sleep(time.saturating_add(warmup)) => {}
            () = interrupt.asked() => {}
        }
    }

    /// The totals since the warm-up.
    pub fn result(&self) -> Measured {
        self.with(|counts| {
            let seconds = counts.since.elapsed().as_secs_f64().max(1e-9);
            let records = counts.records as f64 / seconds;
            let megabytes = counts.bytes as f64 / seconds / 1e6;
            let ms = |micros: u64| micros as f64 / 1000.0;
            let at = |quantile| ms(counts.latencies.value_at_quantile(quantile));
            let p50 = at(0.5);
            let p90 = at(0.9);
            let p99 = at(0.99);
            let max = ms(counts.latencies.max());
            let json = json!({
                "seconds": seconds, "records": counts.records, "failed": counts.failed,
                "records_per_second": records, "megabytes_per_second": megabytes,
                "latency_ms": {"p50": p50, "p90": p90, "p99": p99, "max": max},
            });
            let text = format!(
                "{} records in {seconds:.1} s, {} failed: {records:.0} records/s, {megabytes:.2} MB/s\n\
                 latency in ms: p50 {p50:.2}, p90 {p90:.2}, p99 {p99:.2}, max {max:.2}",
                counts.records, counts.failed
            );
            Measured { json, text, has_failures: counts.failed > 0 }
        })
    }
}

/// The result of a measurement, as JSON and as text.
#[derive(Debug)]
pub(super) struct Measured {
    json: Json,
    text: String,
    has_failures: bool,
}

impl Measured {
    pub fn show(self, show: Show) -> Result<ExitCode> {
        show.either(self.json, || self.text)?;
        Ok(if self.has_failures { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    }
}
