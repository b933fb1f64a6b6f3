//! Verifiable payloads and a CPU timer for benchmarks.
//!
//! `dev/benches/compare/peers` also includes this file, so it has no dependencies.

use std::{iter::successors, time::Instant};

/// Records per batch append, as in the benchmarks of the other languages.
pub const CALL: usize = 500;

pub fn payloads(count: usize, size: usize) -> Vec<Vec<u8>> {
    let padding = Padding::new(size);
    (0..count).map(|number| [format!("{number:010}").as_bytes(), padding.of(number)].concat()).collect()
}

/// Digits in a record's number.
const DIGITS: usize = 10;

/// The position of a payload among those of [`payloads`].
pub fn number_of(payload: &[u8]) -> usize {
    std::str::from_utf8(&payload[..DIGITS]).unwrap_or_default().parse().expect("its number")
}

/// The padding repeats after this many bytes, which is more than a batch holds.
const PADDING_PERIOD: usize = 1 << 20;

/// Pseudo-random bytes that follow a record's number. A store that compresses gains nothing from them.
struct Padding {
    bytes: Vec<u8>,
    len: usize,
}

impl Padding {
    fn new(record_size: usize) -> Self {
        let len = record_size.saturating_sub(DIGITS);
        let states =
            successors(Some(1u64), |state| Some(state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1)));
        Padding {
            bytes: states.map(|state| state.to_be_bytes()[0]).take(PADDING_PERIOD + len).collect(),
            len,
        }
    }

    fn of(&self, number: usize) -> &[u8] {
        &self.bytes[number * self.len % PADDING_PERIOD..][..self.len]
    }
}

/// Verifies records as they arrive. Storing them for a later check would distort the measurement.
pub struct Received {
    padding: Padding,
    seen: Vec<bool>,
    left: usize,
}

impl Received {
    /// Starts with no records received.
    pub fn of(payloads: &[Vec<u8>]) -> Self {
        let padding = Padding::new(payloads.first().map_or(0, Vec::len));
        Received { padding, seen: vec![false; payloads.len()], left: payloads.len() }
    }

    /// Panics if the record was never appended or is a duplicate.
    pub fn add(&mut self, payload: &[u8]) {
        let (number, padding) = (number_of(payload), &payload[DIGITS..]);
        assert!(padding == self.padding.of(number), "record {number} was changed");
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
