//! Batches on their way through an event loop to the coroutine that awaits them.
//!
//! The task of that coroutine can be cancelled when the future has its result already. Until the coroutine says that it has the
//! result, the core's [`Handed`] stays here: the batch then comes with the next call.

use crate::{bridge, caller::Caller, errors, fork_guard::ForkGuard, lock::lock};
use hstreamdb::{ReceivedBatch, bindings::Handed};
use pyo3::{BoundObject, exceptions::PyBaseException, prelude::*, sync::PyOnceLock};
use std::sync::{Arc, Mutex, MutexGuard};

/// What event loops were given and coroutines do not have yet.
#[derive(Default)]
pub struct PendingBatches(Mutex<State>);

#[derive(Default)]
struct State {
    /// By the address of the value that stands for it in Python.
    on_their_way: Vec<(usize, Handed)>,
    /// An error that came back. The core tells it once.
    error: Option<PyErr>,
}

impl PendingBatches {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }

    fn find(&self, value: &Bound<'_, PyAny>) -> Option<Handed> {
        let mut state = self.state();
        // The newest one: an older value of this address is gone.
        let at = state.on_their_way.iter().rposition(|(address, _)| *address == value.as_ptr() as usize)?;
        Some(state.on_their_way.remove(at).1)
    }

    /// The caller has what a future of `_pull` gave.
    pub fn took(&self, value: &Bound<'_, PyAny>) {
        if let Some(handed) = self.find(value) {
            handed.arrived();
        }
    }

    /// Takes back what a future of `_pull` gave, or the error it failed with.
    pub fn put_back(&self, value: &Bound<'_, PyAny>) {
        if value.is_instance_of::<PyBaseException>() {
            self.state().error = Some(PyErr::from_value(value.clone()));
        }
        drop(self.find(value));
    }

    /// Forgets everything, after the core's `Handout` was closed.
    pub fn close(&self) {
        let left = std::mem::take(&mut *self.state());
        drop(left);
    }
}

/// Gives what `convert` makes of the next batches, or an awaitable of it for [`arrive`]. None mean the end.
pub fn pull<'py>(
    py: Python<'py>,
    caller: &Caller,
    returned: &ForkGuard<Arc<PendingBatches>>,
    next: impl Future<Output = hstreamdb::Result<Handed>> + Send + 'static,
    convert: impl FnOnce(Python<'_>, &[ReceivedBatch]) -> PyResult<Py<PyAny>> + Send + 'static,
) -> PyResult<Bound<'py, PyAny>> {
    let blocking = caller.is_blocking();
    let error = returned.state().error.take();
    if let Some(error) = error {
        return if blocking { Err(error) } else { bridge::ready(py, Err(error)) };
    }
    let returned = Arc::clone(returned);
    caller.call(py, next, move |py, handed: Handed| {
        let (value, is_end) = match handed.result() {
            Ok(batches) => match convert(py, batches) {
                Ok(value) => (value, batches.is_empty()),
                // It would fail again and again.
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
            returned.state().on_their_way.push((value.as_ptr() as usize, handed));
        }
        Ok(value)
    })
}

/// The coroutine that a caller awaits: calls `_pull` of the handle with what was asked for, and says whether it has the result.
pub fn arrive<'py, A>(handle: &Bound<'py, PyAny>, wanted: A) -> PyResult<Bound<'py, PyAny>>
where
    A: IntoPyObject<'py>,
{
    static ARRIVE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = handle.py();
    let wanted = wanted.into_pyobject(py).map_err(Into::into)?.into_any().into_bound();
    ARRIVE.import(py, "hstreamdb._cancel_safe", "arrive")?.call1((handle, wanted))
}

/// The methods by which `hstreamdb._cancel_safe` says whether a coroutine has what `_pull` gave.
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
