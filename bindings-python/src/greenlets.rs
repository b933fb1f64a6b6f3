//! Lets handlers that are greenlets run while their thread waits for the core.
//!
//! After gevent's monkey patching, the threads of a run are greenlets of the thread that called it. A wait that blocked
//! this thread would block them all, so it polls instead.

use crate::gate;
use pyo3::{exceptions::PyAssertionError, prelude::*};
use std::{cell::Cell, time::Duration};

/// How long a wait blocks the thread between two pauses.
pub const BLOCKING_SLICE: Duration = Duration::from_micros(20);
const MAX_PAUSE: Duration = Duration::from_millis(10);

thread_local! {
    static RUNS: Cell<isize> = const { Cell::new(0) };
}

/// Adds to the number of runs whose handlers are greenlets of this thread.
pub fn count_runs(change: isize) {
    RUNS.set(RUNS.get() + change);
}

/// Whether this thread has such a run.
pub fn share_thread() -> bool {
    RUNS.get() > 0
}

/// Runs other greenlets, for a time that grows with the time already `waited`.
pub fn pause(py: Python<'_>, waited: Duration) -> PyResult<()> {
    let event = {
        let _staying = gate::stay(py);
        py.import("threading")?.call_method0("Event")?
    };
    // Not counted by the gate: its count belongs to the thread, which other greenlets use meanwhile.
    match event.call_method1("wait", ((waited / 4).min(MAX_PAUSE).as_secs_f64(),)) {
        // gevent cannot switch inside its own loop, where signal handlers run.
        Err(error) if error.is_instance_of::<PyAssertionError>(py) => Ok(()),
        paused => paused.map(drop),
    }
}
