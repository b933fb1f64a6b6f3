//! Hooks for interpreter exit and `fork`.

use crate::{gate, logs, runtime, unseen};
use pyo3::prelude::*;

/// Registered with `atexit`. Afterwards, no thread of this extension enters Python.
#[pyfunction]
pub fn _at_exit(py: Python<'_>) {
    gate::shut(py);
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
    logs::after_fork(py);
}
