//! Shared code for handles, each of which is an asyncio class and a blocking class over one base class.

use crate::{caller::Caller, errors, lazy_handle::LazyHandle};
use pyo3::{PyClass, PyClassInitializer, prelude::*};
use std::sync::Arc;

/// Instantiates the asyncio or the blocking class, depending on the caller.
pub fn make<B, A, S>(
    py: Python<'_>,
    base: B,
    caller: &Caller,
    async_class: A,
    sync_class: S,
) -> PyResult<Py<PyAny>>
where
    A: PyClass,
    S: PyClass,
    (A, B): Into<PyClassInitializer<A>>,
    (S, B): Into<PyClassInitializer<S>>,
{
    if caller.is_blocking() {
        Ok(Py::new(py, (sync_class, base))?.into_any())
    } else {
        Ok(Py::new(py, (async_class, base))?.into_any())
    }
}

/// Opens a handle by running `open` on its builder, and returns the handle.
pub fn open<'py, H, B, T, F>(
    handle: &Bound<'py, H>,
    caller: &Caller,
    slot: &Arc<LazyHandle<B, T>>,
    open: impl FnOnce(B) -> PyResult<F>,
) -> PyResult<Bound<'py, PyAny>>
where
    B: Send + 'static,
    T: Clone + Send + 'static,
    F: Future<Output = hstreamdb::Result<T>> + Send + 'static,
{
    let py = handle.py();
    caller.check(py)?;
    caller.check_loop(py)?;
    let opening = open(slot.begin().map_err(|error| errors::raise(py, &error))?)?;
    let slot = Arc::clone(slot);
    let opened = handle.clone().into_any().unbind();
    caller.call(py, opening, move |py, core| {
        slot.opened(core).map_err(|error| errors::raise(py, &error))?;
        Ok(opened)
    })
}

/// Defines `async with` and `await` for the asyncio class, and `with` for the blocking class. `$leave` runs at the end
/// of the block. With `(exception)`, it also receives the arguments of `__exit__`.
macro_rules! blocks {
    ($base:ident, $open:ident, $leave:ident $(($exception:ident))?: $async_class:ident, $sync_class:ident) => {
        #[pymethods]
        impl $async_class {
            fn __await__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
                $base::$open(slf.into_super())?.call_method0("__await__")
            }

            fn __aenter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
                $base::$open(slf.into_super())
            }

            #[pyo3(signature = (*_exception))]
            fn __aexit__<'py>(
                slf: Bound<'py, Self>,
                _exception: &Bound<'py, PyTuple>,
            ) -> PyResult<Bound<'py, PyAny>> {
                $(let $exception = _exception;)?
                slf.as_super().get().$leave(slf.py() $(, $exception)?)
            }
        }

        #[pymethods]
        impl $sync_class {
            fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
                $base::$open(slf.into_super())
            }

            #[pyo3(signature = (*_exception))]
            fn __exit__<'py>(
                slf: Bound<'py, Self>,
                _exception: &Bound<'py, PyTuple>,
            ) -> PyResult<Bound<'py, PyAny>> {
                $(let $exception = _exception;)?
                slf.as_super().get().$leave(slf.py() $(, $exception)?)
            }
        }
    };
}

pub(crate) use blocks;
