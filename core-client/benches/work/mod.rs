//! Verifiable payloads and a CPU timer for benchmarks.
//!
//! `dev/benches/compare/peers` also includes this file, so it has no dependencies.

use std::time::Instant;

/// Records per batch append, as in the benchmarks of the other languages.
pub const CALL: usize = 500;

pub fn payloads(count: usize, size: usize) -> Vec<Vec<u8>> {
    (0..count).map(|number| payload(number, size)).collect()
}

/// Digits in a record's number.
const DIGITS: usize = 10;

/// Builds a payload from the record's number and padding.
fn payload(number: usize, size: usize) -> Vec<u8> {
    let mut bytes = format!("{number:010}:").into_bytes();
    bytes.resize(size, b'x');
    bytes
}

/// Verifies records as they arrive. Storing them for a later check would distort the measurement.
pub struct Received {
    filling: Vec<u8>,
    seen: Vec<bool>,
    left: usize,
}

impl Received {
    /// Starts with no records received.
    pub fn of(payloads: &[Vec<u8>]) -> Self {
        let filling = payloads.first().map(|first| first[DIGITS..].to_vec()).unwrap_or_default();
        Received { filling, seen: vec![false; payloads.len()], left: payloads.len() }
    }

    /// Panics if the record was never appended or is a duplicate.
    pub fn add(&mut self, payload: &[u8]) {
        let (number, filling) = payload.split_at(DIGITS);
        assert!(filling == self.filling, "a record was changed");
        let number: usize = std::str::from_utf8(number).unwrap_or_default().parse().expect("its number");
        assert!(!std::mem::replace(&mut self.seen[number], true), "record {number} came twice");
        self.left -= 1;
    }

    /// Number of records that have not arrived.
    pub fn left(&self) -> usize {
        self.left
    }
}

/// Environment variable with the comma-separated process ids of the servers, whose CPU time is also reported.
const SERVERS: &str = "BENCH_SERVERS";

pub struct Clock {
    began: Instant,
    cpu: Vec<f64>,
}

impl Clock {
    pub fn start() -> Self {
        Clock { began: Instant::now(), cpu: cpu_of_all() }
    }

    /// Records per second, microseconds of CPU per record, and those of the servers if they are named.
    pub fn stop(self, count: usize) -> String {
        let rate = count as f64 / self.began.elapsed().as_secs_f64();
        let used = cpu_of_all().into_iter().zip(self.cpu).map(|(now, before)| now - before);
        let used: String = used.map(|used| format!(", {:.3}", used * 1e6 / count as f64)).collect();
        format!("[{rate:.0}{used}]")
    }
}

/// CPU seconds of this process, and of all servers together.
fn cpu_of_all() -> Vec<f64> {
    let servers = std::env::var(SERVERS).ok();
    let servers = servers.map(|servers| servers.split(',').map(cpu).sum());
    std::iter::once(cpu("self")).chain(servers).collect()
}

/// Seconds of CPU that a process has used, in steps of 10 ms.
fn cpu(process: &str) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let ticks: Vec<f64> = after_name.split_whitespace().skip(11).take(2).flat_map(str::parse).collect();
    ticks.iter().sum::<f64>() / 100.0
}
