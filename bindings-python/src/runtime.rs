//! The runtime of this process: started by the first connect, replaced in a forked child, stopped at exit.

use crate::{errors, gate, lock::lock};
use hstreamdb::{
    Error, ErrorKind,
    bindings::{Runtime, RuntimeOptions},
};
use pyo3::prelude::*;
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// Locked only by attached threads. A fork holds the GIL or stops them all, so this mutex is never locked during a
/// fork.
static RUNTIME: Mutex<Option<Arc<Runtime>>> = Mutex::new(None);
/// How long the exit waits for the runtime's threads.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

fn current() -> MutexGuard<'static, Option<Arc<Runtime>>> {
    lock(&RUNTIME)
}

/// The runtime of this process.
pub fn get(py: Python<'_>) -> PyResult<Arc<Runtime>> {
    if gate::is_shut() {
        return Err(leaving(py));
    }
    let mut slot = current();
    if let Some(runtime) = &*slot {
        if runtime.check_process().is_ok() {
            return Ok(runtime.clone());
        }
        // In a forked child the runtime's threads do not exist, so joining them would hang.
        if let Some(inherited) = slot.take() {
            std::mem::forget(inherited);
        }
    }
    let options = RuntimeOptions { name: "hstreamdb-python".into(), ..RuntimeOptions::default() };
    let started = Runtime::start(options).inspect(|runtime| *slot = Some(runtime.clone()));
    // Creating an exception can run Python code.
    drop(slot);
    started.map_err(|error| errors::raise(py, &error))
}

/// Fails in a forked child and while the interpreter is exiting. Every call checks this first.
pub fn check(py: Python<'_>, runtime: &Runtime) -> PyResult<()> {
    if gate::is_shut() {
        return Err(leaving(py));
    }
    // The runtime stops only after the gate has closed, so the cause is a fork.
    let message = "this object belongs to the parent process; open a new one after fork. A client reconnects by itself, \
                   but its producers, consumers and readers do not";
    runtime.check_process().map_err(|error| errors::raise(py, &error.with_message(message)))
}

fn leaving(py: Python<'_>) -> PyErr {
    let error = Error::new(ErrorKind::Closed, "call").with_message("the interpreter is exiting");
    errors::raise(py, &error)
}

/// Shuts down the runtime and its threads.
pub fn stop(py: Python<'_>) {
    let runtime = current().take();
    if let Some(runtime) = runtime {
        gate::detach(py, || runtime.shutdown(EXIT_TIMEOUT));
    }
}
