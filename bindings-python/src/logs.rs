//! Forwards the core's log lines to `logging`.
//!
//! A bounded queue and a dedicated thread keep a slow log handler from blocking the client.

use crate::{gate, listener};
use hstreamdb::bindings::{LogLevel, LogLine, LogQueue};
use pyo3::{prelude::*, sync::PyOnceLock};
use std::{
    sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    time::{Duration, Instant},
};

/// Maximum number of queued lines. Older lines are dropped and counted.
const CAPACITY: usize = 1000;
/// Maximum number of lines forwarded per acquisition of the GIL.
const MAX_LINES_PER_CALL: usize = 100;

/// How long the exit waits for the forwarding thread.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the forwarding thread is running.
static IS_FORWARDING: AtomicBool = AtomicBool::new(false);
static QUEUE: PyOnceLock<LogQueue> = PyOnceLock::new();
static INSTALLED: AtomicBool = AtomicBool::new(false);
/// The process that has the thread.
static PROCESS: AtomicU32 = AtomicU32::new(0);

/// Starts forwarding, once per process.
pub fn start(py: Python<'_>) {
    let queue = QUEUE.get_or_init(py, || LogQueue::new(CAPACITY, LogLevel::Debug)).clone();
    if !INSTALLED.swap(true, SeqCst) && queue.install().is_err() {
        // Unexpected: nothing else in this library installs a logger.
        listener::log(py, "debug", "log lines of the core go elsewhere", None);
    }
    let process = std::process::id();
    if PROCESS.swap(process, SeqCst) != process {
        // If the spawn fails, nothing is logged, but everything else works.
        let spawned = std::thread::Builder::new().name("hstreamdb-logs".into()).spawn(move || {
            hand_over(&queue);
            IS_FORWARDING.store(false, SeqCst);
        });
        IS_FORWARDING.store(spawned.is_ok(), SeqCst);
    }
}

fn hand_over(queue: &LogQueue) {
    let mut dropped = 0;
    // A forked child inherits the queue but has to start its own thread.
    while let Some(first) = queue.wait_next() {
        let mut lines = vec![first];
        while lines.len() < MAX_LINES_PER_CALL
            && let Some(line) = queue.try_next()
        {
            lines.push(line);
        }
        let lost = queue.dropped();
        let new = lost.saturating_sub(dropped);
        dropped = lost;
        if gate::attach(|py| emit(py, &lines, new)).is_none() {
            lines.into_iter().rev().for_each(|line| queue.put_back(line));
            return;
        }
    }
}

fn emit(py: Python<'_>, lines: &[LogLine], dropped: u64) {
    if dropped > 0 {
        let text = format!("{dropped} log lines were dropped: logging is too slow");
        listener::log(py, "warning", &text, None);
    }
    for line in lines {
        if let Err(problem) = one(py, line) {
            problem.write_unraisable(py, None);
        }
    }
}

fn one(py: Python<'_>, line: &LogLine) -> PyResult<()> {
    static GET: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let mut name = line.target.replace("::", ".");
    if !name.starts_with("hstreamdb") {
        name.insert_str(0, "hstreamdb.");
    }
    let logger = GET.import(py, "logging", "getLogger")?.call1((name,))?;
    let level = match line.level {
        LogLevel::Error => 40,
        LogLevel::Warn => 30,
        LogLevel::Info => 20,
        LogLevel::Debug => 10,
        LogLevel::Trace => 5,
    };
    logger.call_method1("log", (level, "%s", &line.message)).map(|_| ())
}

/// Resets the queue in a forked child, where a thread of the parent may have held its lock.
pub fn after_fork(py: Python<'_>) {
    if let Some(queue) = QUEUE.get(py) {
        queue.after_fork();
        IS_FORWARDING.store(false, SeqCst);
    }
}

/// Logs the queued lines in the exiting thread, so that a short program gets the warnings about its last calls. The
/// gate must be closed.
pub fn flush(py: Python<'_>) {
    let Some(queue) = QUEUE.get(py) else { return };
    // The forwarding thread may have taken lines. With its next line, it finds the gate closed, returns them and ends.
    let message = "the interpreter is exiting".to_owned();
    queue.push(LogLine { level: LogLevel::Trace, target: "hstreamdb".to_owned(), message });
    gate::detach(py, || {
        let deadline = Instant::now() + EXIT_TIMEOUT;
        while IS_FORWARDING.load(SeqCst) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_micros(200));
        }
    });
    let lines = std::iter::from_fn(|| queue.try_next()).take(CAPACITY + MAX_LINES_PER_CALL);
    emit(py, &lines.filter(|line| line.level > LogLevel::Trace).collect::<Vec<_>>(), 0);
}

/// Closes the queue, and logs the errors since [`flush`] in the exiting thread.
pub fn stop(py: Python<'_>) {
    let Some(queue) = QUEUE.get(py) else { return };
    queue.close();
    let errors = std::iter::from_fn(|| queue.try_next()).filter(|line| line.level == LogLevel::Error);
    emit(py, &errors.collect::<Vec<_>>(), 0);
}
