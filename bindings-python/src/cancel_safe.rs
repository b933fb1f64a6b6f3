//! Makes receiving batches cancel-safe under asyncio.
//!
//! A task can be cancelled after its future has a result. The core's [`PendingDelivery`] therefore stays here until the
//! coroutine confirms that it has the result. Otherwise the next call returns the batch.

use crate::{bridge, caller::Caller, errors, fork_guard::ForkGuard, lock::lock};
use hstreamdb::{Error, ErrorKind, ReceivedBatch, bindings::PendingDelivery};
use pyo3::{BoundObject, exceptions::PyBaseException, prelude::*, sync::PyOnceLock, types::PyList};
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// Batches passed to an event loop that their coroutines have not confirmed yet.
#[derive(Default)]
pub struct PendingBatches(Mutex<State>);

#[derive(Default)]
struct State {
    /// Keyed by the address of the Python value.
    in_flight: Vec<(usize, PendingDelivery)>,
    /// An error that was put back. A consumer reports it only once.
    error: Option<PyErr>,
}

impl PendingBatches {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    fn find(&self, value: &Bound<'_, PyAny>) -> Option<PendingDelivery> {
        let mut state = self.state();
        // Take the newest entry: an older value at this address has been freed.
        let at = state.in_flight.iter().rposition(|(address, _)| *address == value.as_ptr() as usize)?;
        Some(state.in_flight.remove(at).1)
    }

    /// Confirms that the caller received the result of `_pull`.
    pub fn took(&self, value: &Bound<'_, PyAny>) {
        if let Some(handed) = self.find(value) {
            handed.arrived();
        }
    }

    /// Takes back the result or error of `_pull`, for the next call.
    pub fn put_back(&self, value: &Bound<'_, PyAny>) {
        if value.is_instance_of::<PyBaseException>() {
            let error = PyErr::from_value(value.clone());
            // The replaced error is dropped outside the lock.
            let _replaced = self.state().error.replace(error);
        }
        drop(self.find(value));
    }

    /// Drops all entries. Call it after closing the core's `Handout`.
    pub fn close(&self) {
        let left = std::mem::take(&mut *self.state());
        drop(left);
    }
}

/// Returns the next batches converted by `convert`, or an awaitable for [`arrive`]. No batches means the end.
/// If `next` gives `None`, the result is an empty list.
pub fn pull<'py, D: Into<Option<PendingDelivery>> + Send + 'static>(
    py: Python<'py>,
    caller: &Caller,
    returned: &ForkGuard<Arc<PendingBatches>>,
    next: impl Future<Output = hstreamdb::Result<D>> + Send + 'static,
    convert: impl FnOnce(Python<'_>, &[ReceivedBatch]) -> PyResult<Py<PyAny>> + Send + 'static,
) -> PyResult<Bound<'py, PyAny>> {
    let blocking = caller.is_blocking();
    let error = returned.state().error.take();
    if let Some(error) = error {
        return if blocking { Err(error) } else { bridge::ready(py, Err(error)) };
    }
    let returned = Arc::clone(returned);
    caller.call_eagerly(py, next, move |py, handed: D| {
        let Some(handed): Option<PendingDelivery> = handed.into() else {
            return Ok(PyList::empty(py).into());
        };
        let (value, is_end) = match handed.result() {
            Ok(batches) => match convert(py, batches) {
                Ok(value) => (value, batches.is_empty()),
                // Do not put the batch back: the conversion would fail every time.
                Err(error) => {
                    handed.arrived();
                    return Err(error);
                }
            },
            Err(error) => {
                let error = errors::raise(py, error);
                handed.arrived();
                return Err(error);
            }
        };
        if blocking || is_end {
            handed.arrived();
        } else {
            returned.state().in_flight.push((value.as_ptr() as usize, handed));
        }
        Ok(value)
    })
}

/// Fails if `next` has found no batch within its `limit`. A batch that arrives later is kept for the next call.
pub async fn within(
    limit: Duration,
    operation: &'static str,
    resource: String,
    next: impl Future<Output = Option<PendingDelivery>>,
) -> hstreamdb::Result<PendingDelivery> {
    next.await.ok_or_else(|| {
        Error::new(ErrorKind::Timeout, operation)
            .with_resource(resource)
            .with_message(format!("no batch came within {limit:?}"))
            .with_retryable(true)
    })
}

/// Returns the coroutine that calls the handle's `_pull` with `wanted` and confirms the result.
pub fn arrive<'py, A>(handle: &Bound<'py, PyAny>, wanted: A) -> PyResult<Bound<'py, PyAny>>
where
    A: IntoPyObject<'py>,
{
    static ARRIVE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = handle.py();
    let wanted = wanted.into_pyobject(py).map_err(Into::into)?.into_any().into_bound();
    ARRIVE.import(py, "hstreamdb._cancel_safe", "arrive")?.call1((handle, wanted))
}

/// Creates the named coroutine of `hstreamdb._cancel_safe` for an iterator.
pub fn coroutine<'py>(iterator: &Bound<'py, PyAny>, name: &str) -> PyResult<Bound<'py, PyAny>> {
    static ARRIVAL: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    let py = iterator.py();
    let arrival = ARRIVAL.get_or_try_init(py, || py.import("hstreamdb._cancel_safe").map(Bound::unbind))?;
    arrival.bind(py).call_method1(name, (iterator,))
}

/// Defines the methods that `hstreamdb._cancel_safe` calls to confirm or return the result of `_pull`.
macro_rules! arrivals {
    ($base:ident) => {
        #[pymethods]
        impl $base {
            fn _took(&self, value: &Bound<'_, PyAny>) {
                self.returned.took(value);
            }

            fn _put_back(&self, value: &Bound<'_, PyAny>) {
                self.returned.put_back(value);
            }
        }
    };
}

pub(crate) use arrivals;
