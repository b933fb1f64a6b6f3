//! The `HandlerContext` class, and the detection of calls from inside a handler.

use crate::{fork_guard::ForkGuard, gate, run_scope::RunScope};
use hstreamdb::{
    HandlerContext as CoreContext,
    bindings::{CancelToken, call_token},
};
use pyo3::{prelude::*, sync::PyOnceLock};
use std::sync::Arc;

fn current(py: Python<'_>) -> PyResult<Option<Bound<'_, HandlerContext>>> {
    static CURRENT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let current = CURRENT.import(py, "hstreamdb._handling", "current_handler")?.call_method0("get")?;
    Ok(current.cast_into::<HandlerContext>().ok().filter(|handler| handler.get().inner.is_same_process()))
}

/// Returns the context of the calling handler, if any. `stop` and `close` must not wait for that handler.
pub fn calling_handler(py: Python<'_>) -> PyResult<Option<CoreContext>> {
    Ok(current(py)?.map(|handler| CoreContext::clone(&handler.get().inner)))
}

/// Marks the span of the calling handler as failed, if it has one.
pub fn trace_rejection(py: Python<'_>, reason: &str) -> PyResult<()> {
    let _staying = gate::stay(py);
    let handler = current(py)?;
    let Some(tracer) = handler.as_ref().and_then(|handler| handler.get().run.caller.tracer()) else {
        return Ok(());
    };
    tracer.object().call_method1(py, "rejected", (reason,)).map(drop)
}

/// Runs a call of the core as part of a handler, if there is one.
pub async fn within<F: Future>(handler: Option<CoreContext>, call: F) -> F::Output {
    match handler {
        Some(handler) => handler.scope(call).await,
        None => call.await,
    }
}

/// The optional second argument of a handler: the attempt number and the signals to give up.
#[pyclass(frozen, module = "hstreamdb")]
pub struct HandlerContext {
    pub inner: ForkGuard<Arc<CoreContext>>,
    pub run: Arc<RunScope>,
}

impl HandlerContext {
    /// Waits for `signal`, or for the end of the run.
    fn wait<'py>(&self, py: Python<'py>, signal: CancelToken) -> PyResult<Bound<'py, PyAny>> {
        let RunScope { caller, end, .. } = &*self.run;
        let run = CancelToken::clone(end);
        caller.call_none(py, async move {
            tokio::select! {
                () = signal.cancelled() => {}
                () = run.cancelled() => {}
            }
            Ok(())
        })
    }
}

#[pymethods]
impl HandlerContext {
    /// The attempt number for this batch or record, starting at 1. Redeliveries by the server are not counted.
    #[getter]
    fn tries(&self) -> u32 {
        self.inner.tries()
    }

    /// Whether the consumer is stopping or the run was cancelled, for example by Ctrl-C.
    ///
    /// A handler can then raise an exception to leave its records to the next consumer. Neither `on_error` nor
    /// `on_failure` applies to it, and the attempt does not count.
    #[getter]
    fn is_stopping(&self) -> bool {
        self.inner.is_stopping() || self.run.end.is_cancelled()
    }

    /// Waits until `is_stopping` is true.
    fn stopping<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.wait(py, self.inner.cancel_token())
    }

    /// Whether the handler should give up: `is_stopping` is true, the consumer has lost its lease, the subscription was
    /// moved by a seek or recreated, or the handler has exceeded a time limit.
    ///
    /// An exception is then treated as after `is_stopping`. In the last case, the attempt has already failed.
    #[getter]
    pub fn is_cancelled(&self) -> bool {
        self.inner.is_cancelled()
    }

    /// Waits until `is_cancelled` is true, or the run has ended. A call that has ended is never cancelled.
    fn cancelled<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.wait(py, call_token(&self.inner).clone())
    }
}
