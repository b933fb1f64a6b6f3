//! Runs application callbacks outside the core's threads, which must not wait for Python.
//!
//! An asyncio handle runs its callbacks on the event loop, and a blocking handle on a dedicated thread. The queue is
//! bounded: if the application is too slow, calls are dropped and counted.

use crate::{
    bridge::Port,
    caller::Caller,
    gate,
    jobs::{Job, Jobs},
    lock::lock,
};
use pyo3::{PyTraverseError, PyVisit, exceptions::PyException, prelude::*, types::PyDict};
use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicUsize, Ordering::Relaxed},
    mpsc::Sender,
};

/// Maximum number of queued calls per listener.
const CAPACITY: usize = 1024;

/// The thread for application callbacks, which may be slow.
static CALLBACKS: Jobs = Jobs::new("hstreamdb-callbacks");

/// An application callback, shared by a handle and the core.
///
/// If it is a method of the handle's owner, it forms a reference cycle through the core. It is therefore cleared after
/// the last call. Where possible, the handle also exposes it to the garbage collector, in case the handle is never
/// closed. Access requires the GIL.
#[derive(Clone)]
pub struct Callback(Arc<Mutex<Option<Py<PyAny>>>>);

impl Callback {
    /// Wraps an optional function.
    pub fn new(function: Option<Py<PyAny>>) -> Self {
        Callback(Arc::new(Mutex::new(function)))
    }

    fn function(&self) -> MutexGuard<'_, Option<Py<PyAny>>> {
        lock(&self.0)
    }

    /// Returns the function, unless it is unset or cleared.
    pub fn get(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.function().as_ref().map(|function| function.clone_ref(py))
    }

    /// Implements `__traverse__` for the owning handle.
    pub fn show(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&*self.function())
    }

    /// Drops the function, as `__clear__` requires.
    pub fn clear(&self) {
        let function = self.function().take();
        // Drop it after unlocking: this can run arbitrary destructors.
        drop(function);
    }
}

/// Queues calls of an application callback.
#[derive(Clone)]
pub struct Listener(Arc<ListenerState>);

struct ListenerState {
    callback: Callback,
    /// The callback's name in log messages.
    noun: &'static str,
    executor: Executor,
    /// Maximum number of queued calls.
    capacity: usize,
    waiting: AtomicUsize,
    dropped: AtomicUsize,
}

enum Executor {
    Loop(Arc<Port>),
    Thread(Sender<Job>),
}

impl Listener {
    /// Creates a listener on the running loop, or on the callback thread for a blocking caller.
    pub fn new(
        py: Python<'_>,
        callback: &Callback,
        noun: &'static str,
        caller: &Caller,
    ) -> PyResult<Listener> {
        Listener::with_capacity(py, callback, noun, caller, CAPACITY)
    }

    /// Like `new`, but never drops calls on an event loop. A busy loop starts no new work, so flow control bounds the
    /// queue.
    pub fn lossless(
        py: Python<'_>,
        callback: &Callback,
        noun: &'static str,
        caller: &Caller,
    ) -> PyResult<Listener> {
        let capacity = if caller.is_blocking() { CAPACITY } else { usize::MAX };
        Listener::with_capacity(py, callback, noun, caller, capacity)
    }

    fn with_capacity(
        py: Python<'_>,
        callback: &Callback,
        noun: &'static str,
        caller: &Caller,
        capacity: usize,
    ) -> PyResult<Listener> {
        let executor = if caller.is_blocking() {
            Executor::Thread(CALLBACKS.thread(py))
        } else {
            Executor::Loop(Port::of_running_loop(py)?.1)
        };
        let (waiting, dropped) = Default::default();
        Ok(Listener(Arc::new(ListenerState {
            callback: callback.clone(),
            noun,
            executor,
            capacity,
            waiting,
            dropped,
        })))
    }

    /// Schedules a call with the argument that `make` returns. Never blocks.
    pub fn notify(&self, make: impl FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send + 'static) {
        if self.0.waiting.fetch_add(1, Relaxed) >= self.0.capacity {
            self.0.waiting.fetch_sub(1, Relaxed);
            self.0.dropped.fetch_add(1, Relaxed);
            return;
        }
        let listener = self.clone();
        let call = move |py: Python<'_>| {
            listener.0.waiting.fetch_sub(1, Relaxed);
            listener.call(py, make)
        };
        self.soon(call);
    }

    /// Releases the function after all queued calls have run.
    pub fn end(&self) {
        let callback = self.0.callback.clone();
        self.soon(move |_| {
            callback.clear();
            Ok(())
        });
    }

    fn soon(&self, call: impl FnOnce(Python<'_>) -> PyResult<()> + Send + 'static) {
        match &self.0.executor {
            Executor::Loop(port) => Port::post(port.clone(), Box::new(call)),
            Executor::Thread(jobs) => {
                let noun = self.0.noun;
                // The send can fail after the interpreter has exited.
                let _ = jobs.send(Box::new(move || {
                    gate::attach(|py| {
                        if let Err(error) = call(py) {
                            log(py, "error", &format!("{noun} failed"), Some(error));
                        }
                    });
                }));
            }
        }
    }

    /// Calls the function and logs any `Exception`. Others, such as `KeyboardInterrupt` and `SystemExit`, propagate.
    fn call(&self, py: Python<'_>, make: impl FnOnce(Python<'_>) -> PyResult<Py<PyAny>>) -> PyResult<()> {
        let Some(callback) = self.0.callback.get(py) else { return Ok(()) };
        let dropped = self.0.dropped.swap(0, Relaxed);
        if dropped > 0 {
            let text = format!("{dropped} calls of {} were dropped: it is too slow", self.0.noun);
            log(py, "warning", &text, None);
        }
        match make(py).and_then(|argument| callback.call1(py, (argument,))) {
            Err(error) if error.is_instance_of::<PyException>(py) => {
                log(py, "error", &format!("{} failed", self.0.noun), Some(error));
                Ok(())
            }
            called => called.map(|_| ()),
        }
    }
}

/// Logs to the logger `hstreamdb`. A failure of logging goes to `sys.unraisablehook`.
pub fn log(py: Python<'_>, level: &str, text: &str, error: Option<PyErr>) {
    let logged = || -> PyResult<()> {
        let logger = py.import("logging")?.call_method1("getLogger", ("hstreamdb",))?;
        let extras = PyDict::new(py);
        if let Some(error) = &error {
            extras.set_item("exc_info", error.clone_ref(py).into_value(py))?;
        }
        logger.call_method(level, ("%s", text), Some(&extras)).map(|_| ())
    };
    if let Err(problem) = logged() {
        problem.write_unraisable(py, None);
    }
}
