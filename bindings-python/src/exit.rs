//! Hooks for interpreter exit and `fork`.

use crate::{consumer_slot::ConsumerSlot, gate, lock::lock, logs, query_start, runtime, unseen, unsent};
use hstreamdb::bindings::handlers::leave_at_exit;
use pyo3::prelude::*;
use std::{
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

/// How long the exit waits for the last acknowledgements of handlers.
const DETACH_TIMEOUT: Duration = Duration::from_secs(1);
/// The consumers that have run handlers. Locked only while holding the GIL, and therefore never during a fork.
static CONSUMERS: Mutex<Vec<Weak<ConsumerSlot>>> = Mutex::new(Vec::new());

/// Makes the exit acknowledge the finished work of a consumer that the program does not stop.
pub fn detach_at_exit(_py: Python<'_>, consumer: &Arc<ConsumerSlot>) {
    let (mut consumers, consumer) = (lock(&CONSUMERS), Arc::downgrade(consumer));
    consumers.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&consumer));
    consumers.push(consumer);
}

fn detach_consumers(py: Python<'_>) {
    let slots = std::mem::take(&mut *lock(&CONSUMERS));
    gate::detach(py, || {
        let consumers: Vec<_> =
            slots.iter().filter_map(|slot| Some(slot.upgrade()?.get().ok()?.source().clone())).collect();
        leave_at_exit(&consumers, DETACH_TIMEOUT);
    });
}

/// Registered with `atexit`. Afterwards, no thread of this extension enters Python.
#[pyfunction]
pub fn _at_exit(py: Python<'_>) {
    gate::shut(py);
    query_start::log_unread_errors(py);
    logs::flush(py);
    detach_consumers(py);
    unsent::send(py);
    // This fails the records that producers have not sent, so their report follows.
    runtime::stop(py);
    unseen::log_all(py);
    logs::stop(py);
}

/// Registered with `os.register_at_fork`.
#[pyfunction]
pub fn _before_fork(py: Python<'_>) {
    gate::before_fork(py);
}

/// Registered with `os.register_at_fork` for the parent.
#[pyfunction]
pub fn _after_fork_in_parent() {
    gate::after_fork_in_parent();
}

/// Registered with `os.register_at_fork` for the child.
#[pyfunction]
pub fn _after_fork(py: Python<'_>) {
    gate::after_fork();
    lock(&CONSUMERS).clear();
    unsent::after_fork();
    logs::after_fork(py);
}
