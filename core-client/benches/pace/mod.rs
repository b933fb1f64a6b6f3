//! Schedules records at a fixed rate, and records their latency and the longest stall.
//!
//! `dev/benches/compare/peers` also includes this file, so it has no dependencies.

use std::ops::Range;
use std::time::{Duration, Instant};

/// Number of warm-up ticks, which are not measured.
const WARM_UP: u64 = 500;

/// A schedule with an equal share of the records due each millisecond.
#[derive(Clone, Copy)]
pub struct Pace {
    began: Instant,
    pub per_tick: u64,
    pub ticks: u64,
}

impl Pace {
    /// Starts a schedule of `rate` records per second.
    pub fn start(rate: u64, seconds: u64) -> Self {
        Pace { began: Instant::now(), per_tick: rate.div_ceil(1000), ticks: WARM_UP + seconds * 1000 }
    }

    pub fn due(&self, tick: u64) -> Instant {
        self.began + Duration::from_millis(tick)
    }

    /// The records of a tick.
    pub fn numbers(&self, tick: u64) -> Range<u64> {
        tick * self.per_tick..(tick + 1) * self.per_tick
    }
}

/// Bytes of a record's number.
pub const NUMBER: usize = size_of::<u64>();

/// Builds a payload from the record's number and padding.
pub fn payload(number: u64, size: usize) -> Vec<u8> {
    let mut bytes = number.to_le_bytes().to_vec();
    bytes.resize(size.max(NUMBER), b'x');
    bytes
}

/// Returns the number in a payload. Panics if the payload is too short.
pub fn number_of(payload: &[u8]) -> u64 {
    u64::from_le_bytes(*payload.first_chunk().expect("it begins with its number"))
}

/// The latencies of stored or delivered records.
pub struct Arrivals {
    pace: Pace,
    came: Vec<bool>,
    left: usize,
    took: Vec<Duration>,
    latest: Option<Instant>,
    pause: Duration,
}

impl Arrivals {
    /// Starts with no arrivals.
    pub fn of(pace: Pace) -> Self {
        let count = (pace.per_tick * pace.ticks) as usize;
        let (came, took) = (vec![false; count], Vec::with_capacity(count));
        Arrivals { pace, came, left: count, took, latest: None, pause: Duration::ZERO }
    }

    /// Records an arrival. Redeliveries after a fault are ignored.
    pub fn add(&mut self, number: u64) {
        if std::mem::replace(&mut self.came[number as usize], true) {
            return;
        }
        self.left -= 1;
        let tick = number / self.pace.per_tick;
        if tick >= WARM_UP {
            let now = Instant::now();
            self.took.push(now - self.pace.due(tick));
            let before = self.latest.replace(now).unwrap_or(now);
            self.pause = self.pause.max(now - before);
        }
    }

    /// Number of records that have not arrived.
    pub fn left(&self) -> usize {
        self.left
    }

    /// Median, 99th percentile and longest pause in milliseconds, as JSON.
    pub fn summary(mut self) -> String {
        self.took.sort();
        let at = |part: f64| self.took[((self.took.len() - 1) as f64 * part) as usize];
        let millis = [at(0.5), at(0.99), self.pause].map(|time| time.as_secs_f64() * 1000.0);
        format!("[{:.2}, {:.2}, {:.2}]", millis[0], millis[1], millis[2])
    }
}
