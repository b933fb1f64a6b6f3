//! Binds and calls the asyncio methods without a Python frame. `hstreamdb._coroutine_methods` adds their attributes.

use crate::{exact::exact, gate, utf8};
use pyo3::{
    ffi, intern,
    prelude::*,
    sync::PyOnceLock,
    types::{PyDict, PyString, PyTuple},
};

/// Wraps a method that needs a running event loop.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_CoroutineMethod")]
pub struct CoroutineMethod {
    #[pyo3(get, name = "_method")]
    method: Py<PyAny>,
}

#[pymethods]
impl CoroutineMethod {
    #[new]
    fn new(method: Py<PyAny>) -> Self {
        CoroutineMethod { method }
    }

    fn __get__<'py>(
        slf: Bound<'py, Self>,
        instance: &Bound<'py, PyAny>,
        _owner: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        static BOUND_METHOD: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        if instance.is_none() {
            return Ok(slf.into_any());
        }
        let _staying = gate::stay(slf.py());
        BOUND_METHOD.import(slf.py(), "types", "MethodType")?.call1((slf, instance))
    }

    #[pyo3(signature = (*args, **kwargs))]
    fn __call__<'py>(
        slf: &Bound<'py, Self>,
        args: &Bound<'py, PyTuple>,
        kwargs: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = slf.py();
        let _staying = gate::stay(py);
        // Django's `async_to_sync` calls a method first, and then starts the loop. Any other call without a loop
        // raises, because the program may never await its result.
        if calling_module(py).is_some_and(|name| utf8::of(&name).is_ok_and(|name| name == "asgiref.sync")) {
            return slf.call_method("_call_on_loop", args, kwargs);
        }
        slf.get().method.bind(py).call(args, kwargs)
    }
}

/// Returns the name of the module of the innermost Python frame.
fn calling_module(py: Python<'_>) -> Option<Bound<'_, PyString>> {
    // SAFETY: the result is null, or a reference that is borrowed from the running frame.
    let globals = unsafe { Borrowed::from_ptr_or_opt(py, ffi::PyEval_GetGlobals()) }?;
    exact::<PyDict>(&globals)?.get_item(intern!(py, "__name__")).ok()??.cast_into().ok()
}
