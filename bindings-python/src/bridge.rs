//! Exposes calls of the core as asyncio futures.
//!
//! Results reach an event loop through its [`Port`]. The first result of a burst wakes the loop with
//! `call_soon_threadsafe`, and the others only join the queue. A burst therefore acquires the GIL once.

use crate::{errors, fork_guard::ForkGuard, gate, lock::lock, runtime};
use hstreamdb::{
    Error, ErrorKind,
    bindings::{CancelToken, Runtime},
};
use pyo3::{
    exceptions::PyRuntimeError,
    intern,
    prelude::*,
    sync::PyOnceLock,
    types::{IntoPyDict as _, PyWeakrefReference},
};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

/// Converts a result to the value of a future, on the loop's thread. Dropped unused if the future was cancelled.
type Conversion = Box<dyn FnOnce(&Bound<'_, PyAny>) -> PyResult<Py<PyAny>> + Send>;
/// A callback to run on the loop's thread. Its exceptions propagate to the loop.
type LoopCallback = Box<dyn FnOnce(Python<'_>) -> PyResult<()> + Send>;

/// The most recently used port. It saves the look-up in the table of ports, which runs Python code. It is locked only
/// while holding the GIL, and therefore never during a fork.
static LAST_PORT: Mutex<Weak<Port>> = Mutex::new(Weak::new());

enum Arrival {
    Result(Py<PyAny>, Conversion),
    LoopCallback(LoopCallback),
}

/// The result queue of one event loop. Its length is bounded by the number of calls in flight.
pub struct Port {
    /// Weak, because the table of ports must not keep loops alive.
    event_loop: Py<PyWeakrefReference>,
    arrived: ForkGuard<Mutex<Vec<Arrival>>>,
}

/// The callable through which an event loop drains its port.
///
/// The core's threads hold the port, not this object. Dropping a Python reference without the GIL takes a PyO3 lock,
/// and a concurrent fork would leave that lock held in the child.
#[pyclass(frozen, module = "hstreamdb._native")]
struct LoopPort(Arc<Port>);

#[pymethods]
impl LoopPort {
    /// Resolves the queued results. Called by the event loop.
    fn __call__(&self, py: Python<'_>) -> PyResult<()> {
        let _staying = gate::stay(py);
        let mut raised = Ok(());
        let arrived = self.0.take_all();
        for arrival in arrived {
            match arrival {
                // An error does not prevent the remaining callbacks from running.
                Arrival::LoopCallback(errand) => raised = raised.and(errand(py)),
                Arrival::Result(future, landing) => {
                    if let Err(problem) = settle(py, future.bind(py), landing) {
                        problem.write_unraisable(py, Some(future.bind(py)));
                    }
                }
            }
        }
        raised
    }
}

fn settle(py: Python<'_>, future: &Bound<'_, PyAny>, landing: Conversion) -> PyResult<()> {
    // The future was cancelled. Dropping the conversion returns any batch to its handle.
    if future.call_method0(intern!(py, "done"))?.is_truthy()? {
        return Ok(());
    }
    resolve(future, landing(future))
}

fn resolve(future: &Bound<'_, PyAny>, outcome: PyResult<Py<PyAny>>) -> PyResult<()> {
    match outcome {
        Ok(value) => future.call_method1(intern!(future.py(), "set_result"), (value,))?,
        Err(error) => future.call_method1("set_exception", (error.into_value(future.py()),))?,
    };
    Ok(())
}

fn new_future<'py>(event_loop: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    static FUTURE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = event_loop.py();
    let options = [(intern!(py, "loop"), event_loop)].into_py_dict(py)?;
    FUTURE.import(py, "hstreamdb._futures", "Future")?.call((), Some(&options))
}

/// An asyncio future that is resolved already.
pub fn ready(py: Python<'_>, outcome: PyResult<Py<PyAny>>) -> PyResult<Bound<'_, PyAny>> {
    let future = new_future(&Port::of_running_loop(py)?.0)?;
    resolve(&future, outcome)?;
    Ok(future)
}

impl Port {
    /// Returns `None` in a forked child, where the queue belongs to the parent and its lock may be held.
    fn arrived(&self) -> Option<MutexGuard<'_, Vec<Arrival>>> {
        self.arrived.is_same_process().then(|| lock(&self.arrived))
    }

    /// Takes all queued results. Dropping one returns its batch to the handle.
    fn take_all(&self) -> Vec<Arrival> {
        self.arrived().map(|mut arrived| std::mem::take(&mut *arrived)).unwrap_or_default()
    }

    /// Schedules a callback on the loop's thread. It never runs if the loop is closed.
    pub fn post(port: Arc<Port>, errand: LoopCallback) {
        Self::bring(port, Arrival::LoopCallback(errand));
    }

    fn bring(port: Arc<Port>, arrival: Arrival) {
        let first = {
            let Some(mut queue) = port.arrived() else {
                std::mem::forget(arrival);
                return;
            };
            queue.push(arrival);
            queue.len() == 1
        };
        if !first {
            return;
        }
        let mut port = Some(port);
        gate::attach(|py| {
            // Drop the port while holding the GIL.
            if let Some(port) = port.take()
                && port.wake(py).is_none()
            {
                // The loop is closed: no future waits for these any more.
                drop(port.take_all());
            }
        });
        if let Some(port) = port {
            // The interpreter is exiting.
            drop(port.take_all());
        }
    }

    fn wake(self: &Arc<Self>, py: Python<'_>) -> Option<()> {
        let event_loop = self.event_loop.bind(py).upgrade()?;
        event_loop.call_method1("call_soon_threadsafe", (LoopPort(self.clone()),)).ok().map(|_| ())
    }

    fn serves(&self, event_loop: &Bound<'_, PyAny>) -> bool {
        self.arrived.is_same_process()
            && self.event_loop.bind(event_loop.py()).upgrade().is_some_and(|own| own.is(event_loop))
    }

    /// The port of the running loop; `RuntimeError` from asyncio when none runs in this thread.
    pub fn of_running_loop<'py>(py: Python<'py>) -> PyResult<(Bound<'py, PyAny>, Arc<Port>)> {
        static RUNNING: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        static PORTS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let _staying = gate::stay(py);
        let event_loop = RUNNING.import(py, "asyncio", "get_running_loop")?.call0().map_err(|_| {
            let text = "no running event loop: call this within a coroutine, or use hstreamdb.sync, which needs none";
            PyRuntimeError::new_err(text)
        })?;
        let last = lock(&LAST_PORT).upgrade();
        if let Some(port) = last.filter(|port| port.serves(&event_loop)) {
            return Ok((event_loop, port));
        }
        let ports = PORTS
            .get_or_try_init(py, || {
                py.import("weakref")?.call_method0("WeakKeyDictionary").map(Bound::unbind)
            })?
            .bind(py);
        let known = ports.call_method1("get", (&event_loop,))?;
        if let Ok(port) = known.cast::<LoopPort>()
            && port.get().0.arrived.is_same_process()
        {
            *lock(&LAST_PORT) = Arc::downgrade(&port.get().0);
            return Ok((event_loop, port.get().0.clone()));
        }
        // A closed loop may still have queued results. The first call on another loop returns them to their handles.
        // Iterate over a copy of the keys, because other threads can add loops.
        for other in ports.call_method0("keyrefs")?.try_iter()? {
            let other = other?.call0()?;
            if other.is_none() || !other.call_method0("is_closed")?.is_truthy()? {
                continue;
            }
            if let Ok(port) = ports.call_method1("get", (&other,))?.cast::<LoopPort>() {
                drop(port.get().0.take_all());
            }
        }
        let port = Arc::new(Port {
            event_loop: PyWeakrefReference::new(&event_loop)?.unbind(),
            arrived: ForkGuard::new(Mutex::default()),
        });
        ports.set_item(&event_loop, LoopPort(port.clone()))?;
        Ok((event_loop, port))
    }
}

/// Resolves one asyncio future exactly once, from any thread. If dropped unused, it fails the future so that the caller
/// does not hang.
pub struct Promise(Option<(Arc<Port>, Py<PyAny>)>);

impl Promise {
    /// A promise and its future on the running loop.
    pub fn new(py: Python<'_>) -> PyResult<(Promise, Bound<'_, PyAny>)> {
        let _staying = gate::stay(py);
        let (event_loop, port) = Port::of_running_loop(py)?;
        let future = new_future(&event_loop)?;
        Ok((Promise(Some((port, future.clone().unbind()))), future))
    }

    /// Resolves the future with the result of `land`, which runs on the loop's thread.
    pub fn resolve(self, land: impl FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send + 'static) {
        self.resolve_with_future(move |future| land(future.py()));
    }

    /// Like [`resolve`](Self::resolve), but `land` receives the future.
    pub fn resolve_with_future(
        mut self,
        land: impl FnOnce(&Bound<'_, PyAny>) -> PyResult<Py<PyAny>> + Send + 'static,
    ) {
        self.deliver(Box::new(land));
    }

    fn deliver(&mut self, landing: Conversion) {
        if let Some((port, future)) = self.0.take() {
            Port::bring(port, Arrival::Result(future, landing));
        }
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        if self.0.is_some() {
            let error = Error::new(ErrorKind::Closed, "call").with_message("it was dropped at shutdown");
            self.deliver(Box::new(move |future| Err(errors::raise(future.py(), &error))));
        }
    }
}

/// Done-callback of a future: cancelling the future cancels the call in the core.
#[pyclass(frozen, module = "hstreamdb._native")]
struct Canceller(ForkGuard<CancelToken>);

#[pymethods]
impl Canceller {
    fn __call__(&self, future: &Bound<'_, PyAny>) -> PyResult<()> {
        if self.0.is_same_process() && future.call_method0("cancelled")?.is_truthy()? {
            self.0.cancel();
        }
        Ok(())
    }
}

/// Cancelling the future fires the token.
pub fn cancel_with(future: &Bound<'_, PyAny>, token: &CancelToken) -> PyResult<()> {
    future.call_method1("add_done_callback", (Canceller(ForkGuard::new(token.clone())),)).map(|_| ())
}

/// Runs a call of the core and returns an asyncio future for its result.
pub fn call<'py, T, F>(
    py: Python<'py>,
    runtime: &Arc<Runtime>,
    limit: Option<Duration>,
    future: F,
    convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
) -> PyResult<Bound<'py, PyAny>>
where
    T: Send + 'static,
    F: Future<Output = hstreamdb::Result<T>> + Send + 'static,
{
    runtime::check(py, runtime)?;
    let (promise, awaitable) = Promise::new(py)?;
    let token = CancelToken::new();
    cancel_with(&awaitable, &token)?;
    gate::detach(py, || {
        runtime.spawn_within(limit, &token, future, move |outcome| {
            promise.resolve(move |py| match outcome {
                Ok(value) => convert(py, value),
                Err(error) => Err(errors::raise(py, &error)),
            });
        });
    });
    Ok(awaitable)
}
