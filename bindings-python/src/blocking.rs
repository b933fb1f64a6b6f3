//! Blocks a Python thread on a call of the core, with the GIL released and regular checks for Ctrl-C.

use crate::{gate, greenlets, lock::lock};
use hstreamdb::bindings::{CancelToken, Runtime};
use pyo3::prelude::*;
use std::{
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Wake, Waker},
    time::{Duration, Instant},
};

/// Interval between checks for signals.
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A slot that the core fills with one value and that Python threads wait on.
pub struct ResultSlot<T> {
    value: Mutex<Option<T>>,
    arrived: Condvar,
    /// Set before a thread locks the slot to wait. A notification is a system call even if no thread waits.
    is_awaited: AtomicBool,
    /// The tasks of the core that wait too.
    wakers: Mutex<Vec<Waker>>,
}

impl<T> Default for ResultSlot<T> {
    fn default() -> Self {
        ResultSlot {
            value: Mutex::new(None),
            arrived: Condvar::new(),
            is_awaited: AtomicBool::new(false),
            wakers: Mutex::default(),
        }
    }
}

impl<T: Send> ResultSlot<T> {
    /// Locks the slot. The guard must not be held while acquiring the GIL.
    pub fn value(&self) -> MutexGuard<'_, Option<T>> {
        lock(&self.value)
    }

    /// Checks for a value without blocking. In a forked child, the lock may belong to a thread of the parent.
    pub fn was_there(&self) -> bool {
        self.value.try_lock().is_ok_and(|value| value.is_some())
    }

    /// Stores the value and wakes the waiting threads.
    pub fn put(&self, value: T) {
        *self.value() = Some(value);
        if self.is_awaited.load(SeqCst) {
            self.arrived.notify_all();
            let wakers = std::mem::take(&mut *lock(&self.wakers));
            wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// Makes `put` wake a task. Check for the value afterwards.
    pub fn register(&self, waker: &Waker) {
        self.is_awaited.store(true, SeqCst);
        let mut wakers = lock(&self.wakers);
        if !wakers.iter().any(|other| other.will_wake(waker)) {
            wakers.push(waker.clone());
        }
    }

    /// Waits for the value; returns `false` on timeout. Errors come from signal handlers, such as `KeyboardInterrupt`.
    pub fn wait(&self, py: Python<'_>, timeout: Option<Duration>) -> PyResult<bool> {
        self.is_awaited.store(true, SeqCst);
        let start = Instant::now();
        let deadline = timeout.and_then(|timeout| start.checked_add(timeout));
        let is_shared = greenlets::share_thread();
        let interval = if is_shared { greenlets::BLOCKING_SLICE } else { SIGNAL_POLL_INTERVAL };
        loop {
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            let arrived = gate::detach(py, || {
                let slice = left.map_or(interval, |left| left.min(interval));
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
            if is_shared {
                greenlets::pause(py, start.elapsed())?;
            }
        }
    }
}

impl Wake for ResultSlot<()> {
    fn wake(self: Arc<Self>) {
        self.put(());
    }
}

/// Runs a call of the core and waits for it. An exception from a signal handler cancels the call.
pub fn run<T, F>(
    py: Python<'_>,
    runtime: &Runtime,
    limit: Option<Duration>,
    future: F,
) -> PyResult<hstreamdb::Result<T>>
where
    T: Send + 'static,
    F: Future<Output = hstreamdb::Result<T>> + Send + 'static,
{
    let cancel = CancelToken::new();
    let meeting = Arc::new(ResultSlot::default());
    let done = meeting.clone();
    gate::detach(py, || runtime.spawn_within(limit, &cancel, future, move |outcome| done.put(outcome)));
    let interrupted = loop {
        match meeting.wait(py, None) {
            Err(interrupt) => break interrupt,
            Ok(_) => {
                // A signal handled after the return would discard the result. Here, a batch is kept for the next call.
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
