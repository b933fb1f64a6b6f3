//! Waiting of a thread of Python for the core: detached from the interpreter, and awake often enough for Ctrl-C.

use crate::{gate, lock::lock};
use hstreamdb::bindings::{CancelToken, Runtime};
use pyo3::prelude::*;
use std::{
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// How long a waiting thread does not look for signals.
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Where one value is left by the core and waited for by threads of Python.
pub struct ResultSlot<T> {
    value: Mutex<Option<T>>,
    arrived: Condvar,
}

impl<T> Default for ResultSlot<T> {
    fn default() -> Self {
        ResultSlot { value: Mutex::new(None), arrived: Condvar::new() }
    }
}

impl<T: Send> ResultSlot<T> {
    /// What is there, if anything is. Never held while the interpreter is entered.
    pub fn value(&self) -> MutexGuard<'_, Option<T>> {
        lock(&self.value)
    }

    /// Whether it is there, for a forked child: a thread that only the parent has may have been leaving it.
    pub fn was_there(&self) -> bool {
        self.value.try_lock().is_ok_and(|value| value.is_some())
    }

    /// Leaves the value.
    pub fn put(&self, value: T) {
        *self.value() = Some(value);
        self.arrived.notify_all();
    }

    /// Waits for it; `false` when the time is up. An error is what a signal handler raised, such as `KeyboardInterrupt`.
    pub fn wait(&self, py: Python<'_>, timeout: Option<Duration>) -> PyResult<bool> {
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        loop {
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            let arrived = gate::detach(py, || {
                let slice = left.map_or(SIGNAL_POLL_INTERVAL, |left| left.min(SIGNAL_POLL_INTERVAL));
                let waited = self.arrived.wait_timeout_while(self.value(), slice, |value| value.is_none());
                let (value, _) = waited.unwrap_or_else(PoisonError::into_inner);
                value.is_some()
            });
            if arrived {
                return Ok(true);
            }
            if left.is_some_and(|left| left.is_zero()) {
                return Ok(false);
            }
            py.check_signals()?;
        }
    }
}

/// Runs a call of the core and waits for it. A signal that raises cancels the call.
pub fn run<T, F>(py: Python<'_>, runtime: &Runtime, future: F) -> PyResult<hstreamdb::Result<T>>
where
    T: Send + 'static,
    F: Future<Output = hstreamdb::Result<T>> + Send + 'static,
{
    let cancel = CancelToken::new();
    let meeting = Arc::new(ResultSlot::default());
    let done = meeting.clone();
    gate::detach(py, || runtime.spawn(&cancel, future, move |outcome| done.put(outcome)));
    let interrupted = loop {
        match meeting.wait(py, None) {
            Err(interrupt) => break interrupt,
            Ok(_) => {
                // Raised behind this call, it would take along what the call gives. A batch goes to the next one from here.
                if let Err(interrupt) = py.check_signals() {
                    break interrupt;
                }
                if let Some(outcome) = meeting.value().take() {
                    return Ok(outcome);
                }
            }
        }
    };
    gate::detach(py, || cancel.cancel());
    Err(interrupted)
}
