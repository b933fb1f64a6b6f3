//! Iterators over the membership and connection events of a client.

use crate::{caller::Caller, fork_guard::ForkGuard, handle, resources};
use hstreamdb::{ClientEvent, Events as CoreEvents};
use pyo3::{
    exceptions::{PyStopAsyncIteration, PyStopIteration},
    prelude::*,
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};
use tokio::sync::Mutex;

/// Base class of `Events` and `SyncEvents`.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Events")]
pub struct EventsBase {
    events: ForkGuard<Arc<Mutex<CoreEvents>>>,
    dropped: Arc<AtomicU64>,
    /// Set after the `Closed` event, which is the last one.
    ended: Arc<AtomicBool>,
    caller: Caller,
}

/// An async iterator over the membership and connection events of a client.
///
/// It buffers 256 unread events and then drops the oldest; see `dropped`.
#[pyclass(frozen, extends = EventsBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Events;

/// An iterator over the membership and connection events of a client.
///
/// It buffers 256 unread events and then drops the oldest; see `dropped`.
#[pyclass(frozen, extends = EventsBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncEvents;

impl EventsBase {
    /// Creates the iterator. It is empty if the client is already closed.
    pub fn make(py: Python<'_>, events: CoreEvents, closed: bool, caller: &Caller) -> PyResult<Py<PyAny>> {
        let base = EventsBase {
            events: ForkGuard::new(Arc::new(Mutex::new(events))),
            dropped: Arc::default(),
            ended: Arc::new(AtomicBool::new(closed)),
            caller: caller.clone(),
        };
        handle::make(py, base, caller, Events, SyncEvents)
    }

    fn pull<'py>(
        &self,
        py: Python<'py>,
        at_end: fn(Python<'_>) -> PyResult<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let events = self.events.clone();
        let dropped = self.dropped.clone();
        let ended = self.ended.clone();
        let next = async move {
            let mut events = events.lock().await;
            if ended.load(Relaxed) {
                return Ok(None);
            }
            let event = events.next().await;
            ended.store(matches!(&event, None | Some(ClientEvent::Closed)), Relaxed);
            dropped.store(events.dropped(), Relaxed);
            Ok(event)
        };
        self.caller.call(py, next, move |py, event| match event {
            Some(event) => resources::client_event(py, event),
            None => at_end(py),
        })
    }
}

#[pymethods]
impl EventsBase {
    /// Returns the next `ClientEvent`, or `None` after the `"closed"` event.
    fn next<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.pull(py, |py| Ok(py.None()))
    }

    /// Number of events dropped because the buffer was full.
    #[getter]
    fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }
}

#[pymethods]
impl Events {
    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        slf.as_super().get().pull(slf.py(), |_| Err(PyStopAsyncIteration::new_err(())))
    }
}

#[pymethods]
impl SyncEvents {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        slf.as_super().get().pull(slf.py(), |_| Err(PyStopIteration::new_err(())))
    }
}
