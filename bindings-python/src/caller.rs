//! Selects how a call waits: on an event loop, or by blocking the calling thread.
//!
//! This is the only difference between the handles of `hstreamdb` and `hstreamdb.sync`.

use crate::{blocking, bridge, errors, gate, process, runtime, tracer::Tracer};
use hstreamdb::bindings::Runtime;
use pyo3::prelude::*;
use std::sync::Arc;
use std::time::Duration;

/// The runtime, waiting mode and tracer of a client, shared by all its handles.
#[derive(Clone)]
pub struct Caller {
    runtime: Arc<Runtime>,
    /// The process that owns the runtime.
    process: u32,
    blocking: bool,
    tracer: Option<Tracer>,
}

impl Caller {
    /// Creates a caller on this process's runtime.
    pub fn new(py: Python<'_>, blocking: bool, tracer: Option<Tracer>) -> PyResult<Self> {
        Ok(Caller { runtime: runtime::get(py)?, process: process::id(), blocking, tracer })
    }

    /// Creates the caller that replaces this one in a forked child.
    pub fn after_fork(&self, py: Python<'_>) -> PyResult<Self> {
        Caller::new(py, self.blocking, self.tracer.as_ref().map(|tracer| tracer.after_fork(py)))
    }

    /// The tracer, if the option `tracing` is on.
    pub fn tracer(&self) -> Option<&Tracer> {
        self.tracer.as_ref()
    }

    /// Waits until the spans of finished appends have ended. A blocking call does so before it returns, because the
    /// program may exit next.
    pub fn flush_spans(&self, py: Python<'_>) -> PyResult<()> {
        self.tracer.as_ref().map_or(Ok(()), |tracer| tracer.flush(py))
    }

    /// Whether calls block the calling thread.
    pub fn is_blocking(&self) -> bool {
        self.blocking
    }

    /// The core's runtime.
    pub fn runtime(&self) -> &Arc<Runtime> {
        &self.runtime
    }

    /// Fails in a forked child and while the interpreter is exiting.
    pub fn check(&self, py: Python<'_>) -> PyResult<()> {
        // The runtime stops only after the gate has closed. Its own check makes a system call.
        if self.process == process::id() && !gate::is_shut() {
            return Ok(());
        }
        runtime::check(py, &self.runtime)
    }

    /// Fails if an asyncio caller has no running loop. Call it before any side effect.
    pub fn check_loop(&self, py: Python<'_>) -> PyResult<()> {
        if self.blocking { Ok(()) } else { bridge::Port::of_running_loop(py).map(|_| ()) }
    }

    /// Runs a call of the core. Returns an awaitable, or the converted result if blocking.
    pub fn call<'py, T, F>(
        &self,
        py: Python<'py>,
        future: F,
        convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>>
    where
        T: Send + 'static,
        F: Future<Output = hstreamdb::Result<T>> + Send + 'static,
    {
        self.call_within(py, None, future, convert)
    }

    /// Like [`call`](Self::call), with a time limit.
    pub fn call_within<'py, T, F>(
        &self,
        py: Python<'py>,
        limit: Option<Duration>,
        future: F,
        convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>>
    where
        T: Send + 'static,
        F: Future<Output = hstreamdb::Result<T>> + Send + 'static,
    {
        if !self.blocking {
            return bridge::call(py, &self.runtime, limit, future, convert);
        }
        self.check(py)?;
        let outcome = blocking::run(py, &self.runtime, limit, future)?;
        let _staying = gate::stay(py);
        match outcome {
            Ok(value) => Ok(convert(py, value)?.into_bound(py)),
            Err(error) => Err(errors::raise(py, &error)),
        }
    }

    /// Like [`call`](Self::call), but a result that is ready needs no switch to a thread of the core. An awaitable
    /// still yields to the event loop.
    pub fn call_eagerly<'py, T, F>(
        &self,
        py: Python<'py>,
        future: F,
        convert: impl FnOnce(Python<'_>, T) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>>
    where
        T: Send + 'static,
        F: Future<Output = hstreamdb::Result<T>> + Send + 'static,
    {
        self.check(py)?;
        let mut future = Box::pin(future);
        let Some(outcome) = gate::detach(py, || self.runtime.poll_now(&mut future)) else {
            return self.call(py, future, convert);
        };
        let _staying = gate::stay(py);
        let land = move |py: Python<'_>| convert(py, outcome.map_err(|error| errors::raise(py, &error))?);
        if self.blocking {
            // A signal handled after the return would discard the result.
            py.check_signals()?;
            return Ok(land(py)?.into_bound(py));
        }
        let (promise, awaitable) = bridge::Promise::new(py)?;
        promise.resolve(land);
        Ok(awaitable)
    }

    /// Returns the outcome of a call that has no result and completed immediately.
    pub fn ready_none<'py>(
        &self,
        py: Python<'py>,
        outcome: hstreamdb::Result<()>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let outcome = outcome.map(|()| py.None()).map_err(|error| errors::raise(py, &error));
        if self.blocking { Ok(outcome?.into_bound(py)) } else { bridge::ready(py, outcome) }
    }

    /// A call without a result.
    pub fn call_none<'py, F>(&self, py: Python<'py>, future: F) -> PyResult<Bound<'py, PyAny>>
    where
        F: Future<Output = hstreamdb::Result<()>> + Send + 'static,
    {
        self.call(py, future, |py, ()| Ok(py.None()))
    }
}
