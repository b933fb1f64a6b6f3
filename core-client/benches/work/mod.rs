//! Records that can be checked, and the clock. `dev/benches/compare/peers` uses it, too, so it needs no crate.

use std::time::Instant;

/// Records per call that appends many, as in the other languages.
pub const CALL: usize = 500;

pub fn payloads(count: usize, size: usize) -> Vec<Vec<u8>> {
    (0..count).map(|number| payload(number, size)).collect()
}

/// Of a record's number.
const DIGITS: usize = 10;

/// Its number, and filling.
fn payload(number: usize, size: usize) -> Vec<u8> {
    let mut bytes = format!("{number:010}:").into_bytes();
    bytes.resize(size, b'x');
    bytes
}

/// Checks records as they come. To keep them would be measured as well, and is no work of a client.
pub struct Received {
    filling: Vec<u8>,
    seen: Vec<bool>,
    left: usize,
}

impl Received {
    /// None of these yet.
    pub fn of(payloads: &[Vec<u8>]) -> Self {
        let filling = payloads.first().map(|first| first[DIGITS..].to_vec()).unwrap_or_default();
        Received { filling, seen: vec![false; payloads.len()], left: payloads.len() }
    }

    /// Panics if the record is none that was appended, or came before.
    pub fn add(&mut self, payload: &[u8]) {
        let (number, filling) = payload.split_at(DIGITS);
        assert!(filling == self.filling, "a record was changed");
        let number: usize = std::str::from_utf8(number).unwrap_or_default().parse().expect("its number");
        assert!(!std::mem::replace(&mut self.seen[number], true), "record {number} came twice");
        self.left -= 1;
    }

    /// How many have not come.
    pub fn left(&self) -> usize {
        self.left
    }
}

/// Process ids of the servers, with commas: what they use is told, too.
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

/// Of this process, and of all servers together.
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
