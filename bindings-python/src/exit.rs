//! Hooks for interpreter exit and `fork`.

use crate::{gate, logs, runtime};
use pyo3::prelude::*;

/// Registered with `atexit`. Afterwards, no thread of this extension enters Python.
#[pyfunction]
pub fn _at_exit(py: Python<'_>) {
    logs::stop(py);
    gate::shut(py);
    runtime::stop(py);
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
