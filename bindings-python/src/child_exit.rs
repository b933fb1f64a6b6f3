//! Waits for unsent records at the end of a `multiprocessing` child, which can exit without running `atexit`.
//!
//! It closes nothing, because the child's other threads may still be running.

use crate::{gate, listener, lock::lock, unseen};
use hstreamdb::{Producer, bindings::WeakProducer};
use pyo3::{prelude::*, types::IntoPyDict as _};
use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

/// How long the exit waits for the records of all producers.
const MAX_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Locked only while holding the GIL, and therefore never during a fork.
static PRODUCERS: Mutex<Vec<WeakProducer>> = Mutex::new(Vec::new());

/// Registers a producer, if this process is such a child.
pub fn watch(py: Python<'_>, producer: &Producer) -> PyResult<()> {
    let _staying = gate::stay(py);
    let Ok(util) = py.import("sys")?.getattr("modules")?.get_item("multiprocessing.util") else {
        return Ok(());
    };
    // `parent_process` needs Python 3.8.
    let process = py.import("multiprocessing")?.call_method0("current_process")?;
    if process.get_type().name()? == "_MainProcess" {
        return Ok(());
    }
    let mut producers = lock(&PRODUCERS);
    let is_first = producers.is_empty();
    producers.retain(|other| !other.is_gone());
    producers.push(WeakProducer::new(producer));
    drop(producers);
    if is_first {
        // The application's own finalizers run first.
        let options = [("exitpriority", i32::MIN)].into_py_dict(py)?;
        util.call_method("Finalize", (py.None(), wrap_pyfunction!(_wait_for_records, py)?), Some(&options))?;
    }
    Ok(())
}

/// Forgets the parent's producers.
pub fn after_fork() {
    lock(&PRODUCERS).clear();
}

#[pyfunction]
fn _wait_for_records(py: Python<'_>) {
    let producers = std::mem::take(&mut *lock(&PRODUCERS));
    if gate::is_shut() {
        return;
    }
    let began = Instant::now();
    let unresolved = gate::detach(py, move || {
        loop {
            let unresolved: usize = producers.iter().map(WeakProducer::send_pending).sum();
            if unresolved == 0 || began.elapsed() >= MAX_WAIT {
                return unresolved;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    });
    if unresolved > 0 {
        let text = format!(
            "a multiprocessing child exits with {unresolved} records that may not be stored; \
             close the client before its function returns"
        );
        listener::log(py, "error", &text, None);
    }
    unseen::log_all(py);
}
