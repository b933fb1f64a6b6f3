//! Waits for unsent records when the process ends.
//!
//! A `multiprocessing` child can exit without running `atexit`, so it gets a finalizer. That closes nothing, because
//! the child's other threads may still be running.

use crate::{gate, listener, lock::lock, unseen};
use hstreamdb::{Producer, bindings::WeakProducer};
use pyo3::{prelude::*, types::IntoPyDict as _};
use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

/// How long the exit waits for the records of all producers.
const MAX_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Locked only while holding the GIL, and therefore never during a fork.
static PRODUCERS: Mutex<Vec<WeakProducer>> = Mutex::new(Vec::new());
static HAS_FINALIZER: AtomicBool = AtomicBool::new(false);

/// Registers a producer.
pub fn watch(py: Python<'_>, producer: &Producer) -> PyResult<()> {
    let mut producers = lock(&PRODUCERS);
    producers.retain(|other| !other.is_gone());
    producers.push(WeakProducer::new(producer));
    drop(producers);
    let _staying = gate::stay(py);
    let Ok(util) = py.import("sys")?.getattr("modules")?.get_item("multiprocessing.util") else {
        return Ok(());
    };
    // `parent_process` needs Python 3.8.
    let process = py.import("multiprocessing")?.call_method0("current_process")?;
    if process.get_type().name()? == "_MainProcess" {
        return Ok(());
    }
    if !HAS_FINALIZER.swap(true, SeqCst) {
        // The application's own finalizers run first.
        let options = [("exitpriority", i32::MIN)].into_py_dict(py)?;
        util.call_method("Finalize", (py.None(), wrap_pyfunction!(_wait_for_records, py)?), Some(&options))?;
    }
    Ok(())
}

/// Forgets the parent's producers.
pub fn after_fork() {
    lock(&PRODUCERS).clear();
    HAS_FINALIZER.store(false, SeqCst);
}

/// Sends the records of all producers, and returns the number of those that are unresolved after [`MAX_WAIT`].
pub fn send(py: Python<'_>) -> usize {
    let producers = std::mem::take(&mut *lock(&PRODUCERS));
    let began = Instant::now();
    gate::detach(py, move || {
        loop {
            let unresolved: usize = producers.iter().map(WeakProducer::send_pending).sum();
            if unresolved == 0 || began.elapsed() >= MAX_WAIT {
                return unresolved;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    })
}

#[pyfunction]
fn _wait_for_records(py: Python<'_>) {
    if gate::is_shut() {
        return;
    }
    HAS_FINALIZER.store(false, SeqCst);
    let unresolved = send(py);
    if unresolved > 0 {
        let text = format!(
            "a multiprocessing child exits with {unresolved} records that may not be stored; \
             close the client before its function returns"
        );
        listener::log(py, "error", &text, None);
    }
    unseen::log_all(py);
}
