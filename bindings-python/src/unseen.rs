//! Connects the core's list of unseen append failures to asyncio futures, `with` blocks and the interpreter's exit.

use crate::{errors, fork_guard::ForkGuard, gate, listener, lock::lock};
use hstreamdb::{
    AppendOutcome,
    bindings::{UnseenFailures, mark_seen},
};
use pyo3::{ffi, intern, prelude::*};
use std::sync::{Arc, Mutex, Weak};

/// The failures of all producers. It is locked only while holding the GIL, and therefore never during a fork.
static ALL: Mutex<Vec<ForkGuard<Weak<Failures>>>> = Mutex::new(Vec::new());

/// The failed appends of one producer that the program has not seen.
pub struct Failures {
    core: UnseenFailures,
    /// Failed futures that the program may still await. Locked only while holding the GIL.
    futures: Mutex<Vec<(Py<PyAny>, AppendOutcome)>>,
}

impl Failures {
    /// Wraps the core's list, and registers it for [`log_all`].
    pub fn new(_py: Python<'_>, core: UnseenFailures) -> Arc<Self> {
        let failures = Arc::new(Failures { core, futures: Mutex::default() });
        let mut all = lock(&ALL);
        all.retain(|known| known.is_same_process() && known.strong_count() > 0);
        all.push(ForkGuard::new(Arc::downgrade(&failures)));
        failures
    }

    /// Watches a future that is about to fail with the errors of `outcome`.
    pub fn watch(self: Arc<Self>, future: &Bound<'_, PyAny>, outcome: &AppendOutcome) -> PyResult<()> {
        // The program has dropped this future. Keeping it would delay asyncio's "exception was never retrieved".
        if is_unreferenced(future) && !has_callbacks(future) {
            return Ok(());
        }
        let errors = AppendOutcome { ids: Vec::new(), errors: outcome.errors.clone() };
        future.call_method1("add_done_callback", (FailedFuture(ForkGuard::new((self, errors))),)).map(|_| ())
    }

    fn keep(&self, future: &Bound<'_, PyAny>, outcome: &AppendOutcome) {
        let is_full = {
            let futures = lock(&self.futures);
            futures.len() == futures.capacity()
        };
        if is_full {
            self.check_futures(future.py());
        }
        lock(&self.futures).push((future.clone().unbind(), outcome.clone()));
    }

    /// Marks the failures of retrieved futures as seen, and forgets the futures that the program has dropped.
    pub fn check_futures(&self, py: Python<'_>) {
        // Dropping a future runs Python code, so the lock is not held.
        let mut futures = std::mem::take(&mut *lock(&self.futures));
        futures.retain_mut(|(future, outcome)| {
            *future = holder_of_exception(future.bind(py)).unbind();
            !note_retrieval(future.bind(py), outcome) && !is_unreferenced(future.bind(py))
        });
        futures.reserve(futures.len());
        // Another thread may have added futures.
        let mut kept = lock(&self.futures);
        futures.append(&mut kept);
        *kept = futures;
    }

    /// Removes the unseen failures. Raises the first one if `may_raise` is set, and logs it otherwise.
    pub fn report(&self, py: Python<'_>, may_raise: bool) -> PyResult<()> {
        self.check_futures(py);
        match self.core.take() {
            Some(error) if may_raise => return Err(errors::raise(py, &error)),
            Some(error) => listener::log(py, "error", &error.to_string(), None),
            None => {}
        }
        Ok(())
    }
}

/// Returns the task that has run the future as its coroutine, or else the future.
fn holder_of_exception<'py>(future: &Bound<'py, PyAny>) -> Bound<'py, PyAny> {
    let name = intern!(future.py(), "_failed_task");
    match future.getattr(name) {
        // The task refers to the future, so this ends a cycle.
        Ok(task) if future.delattr(name).is_ok() => task,
        _ => future.clone(),
    }
}

/// Whether the caller holds the only reference.
fn is_unreferenced(future: &Bound<'_, PyAny>) -> bool {
    // SAFETY: the object is alive, and this thread is attached.
    unsafe { ffi::Py_REFCNT(future.as_ptr()) == 1 }
}

/// Whether a done-callback may retrieve the exception. Like `_log_traceback`, the attribute has no public form.
fn has_callbacks(future: &Bound<'_, PyAny>) -> bool {
    future
        .getattr(intern!(future.py(), "_callbacks"))
        .and_then(|callbacks| callbacks.is_truthy())
        .unwrap_or(true)
}

/// Marks `outcome` as seen if the program has retrieved the future's exception, and returns whether it has.
fn note_retrieval(future: &Bound<'_, PyAny>, outcome: &AppendOutcome) -> bool {
    // asyncio has no public way to ask. Both of its implementations of `Future` keep the answer in this attribute.
    let is_unretrieved =
        future.getattr(intern!(future.py(), "_log_traceback")).and_then(|flag| flag.is_truthy());
    let is_retrieved = matches!(is_unretrieved, Ok(false));
    if is_retrieved {
        mark_seen(outcome);
    }
    is_retrieved
}

/// Done-callback of a failed future. It runs after the tasks that await the future.
#[pyclass(frozen, module = "hstreamdb._native")]
struct FailedFuture(ForkGuard<(Arc<Failures>, AppendOutcome)>);

#[pymethods]
impl FailedFuture {
    fn __call__(&self, future: &Bound<'_, PyAny>) {
        let _staying = gate::stay(future.py());
        let (failures, outcome) = &*self.0;
        let future = holder_of_exception(future);
        if self.0.is_same_process() && !note_retrieval(&future, outcome) {
            failures.keep(&future, outcome);
        }
    }
}

/// Logs the unseen failures of all producers, when the interpreter exits.
pub fn log_all(py: Python<'_>) {
    let all = std::mem::take(&mut *lock(&ALL));
    for failures in all.iter().filter(|known| known.is_same_process()).filter_map(|known| known.upgrade()) {
        // Logging does not fail.
        let _ = failures.report(py, false);
    }
}
