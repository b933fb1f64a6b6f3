//! The workloads of `make compare ARGS=--workers`, and their checks.
//!
//! `dev/benches/compare/peers` also includes this file, so it depends only on Tokio.

use std::{
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

use tokio::sync::Notify;

use crate::work::{self, Received};

pub const RECORD_BYTES: usize = 100;
/// Record `n` has the key `n % KEYS`.
pub const KEYS: usize = 1_000;
/// Separate clients that run jobs.
pub const WORKERS: usize = 8;
/// Concurrent jobs of each worker.
pub const HANDLERS: usize = 16;
/// Limit for unacknowledged records with empty handlers, in both systems.
pub const WINDOW: u32 = 100_000;
const JOB_TIME: Duration = Duration::from_millis(20);

/// Makes a failed check end the process. A consumer would treat the panic as a failed attempt and continue.
pub fn exit_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        std::process::exit(1);
    }));
}

/// The handlers of one run. They panic if a record is changed, repeated or out of order.
pub struct Jobs {
    progress: Mutex<Progress>,
    complete: Notify,
    is_ordered: bool,
}

struct Progress {
    received: Received,
    finished_of_key: Vec<usize>,
    finished: u32,
    /// Total duration of the finished jobs.
    busy: Duration,
    /// Total time by which the finished jobs slept longer than they asked for.
    overslept: Duration,
}

impl Jobs {
    /// With `is_ordered`, a job may start only after all earlier jobs of its key have finished.
    pub fn new(count: usize, is_ordered: bool) -> Self {
        let progress = Progress {
            received: Received::of(&work::payloads(count, RECORD_BYTES)),
            finished_of_key: vec![0; KEYS],
            finished: 0,
            busy: Duration::ZERO,
            overslept: Duration::ZERO,
        };
        Jobs { progress: Mutex::new(progress), complete: Notify::new(), is_ordered }
    }

    /// The empty handler, which only checks the record.
    pub fn check(&self, payload: &[u8]) {
        let mut progress = self.progress();
        progress.received.add(payload);
        if progress.received.left() == 0 {
            self.complete.notify_one();
        }
    }

    /// The handler that takes 20 ms on average.
    pub async fn run(&self, payload: &[u8]) {
        let number = work::number_of(payload);
        let (key, position) = (number % KEYS, number / KEYS);
        let sleep = {
            let progress = self.progress();
            let is_next = progress.finished_of_key[key] == position;
            assert!(is_next || !self.is_ordered, "record {number} broke the order of key {key}");
            // Tokio's timer is about a millisecond late, which would cost 5 % of the rate.
            JOB_TIME.saturating_sub(progress.overslept / progress.finished.max(1))
        };
        let began = Instant::now();
        tokio::time::sleep(sleep).await;
        let elapsed = began.elapsed();
        {
            let mut progress = self.progress();
            progress.finished_of_key[key] += 1;
            progress.finished += 1;
            progress.busy += elapsed;
            progress.overslept += elapsed.saturating_sub(sleep);
        }
        self.check(payload);
    }

    /// Waits until every record has been handled.
    pub async fn complete(&self) {
        self.complete.notified().await;
    }

    /// Prints the figures of [`work::Clock::stop`] and the mean job time as JSON.
    pub fn report(&self, figures: &str) {
        let progress = self.progress();
        let job_ms = (progress.busy / progress.finished.max(1)).as_secs_f64() * 1e3;
        println!("{{\"consume\": {figures}, \"job_ms\": {job_ms:.3}}}");
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("a panic ends the process")
    }
}
