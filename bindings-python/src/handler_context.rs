//! The `HandlerContext` class, and the detection of calls from inside a handler.

use crate::{bridge::Port, caller::Caller, fork_guard::ForkGuard, gate, run_scope::RunScope};
use hstreamdb::{
    HandlerContext as CoreContext,
    bindings::{CancelToken, call_token},
};
use pyo3::{exceptions::PyTypeError, prelude::*, sync::PyOnceLock};
use std::sync::Arc;

fn current(py: Python<'_>) -> PyResult<Option<(Arc<CoreContext>, Arc<RunScope>)>> {
    static CURRENT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let call = CURRENT.import(py, "hstreamdb._handling", "current_call")?.call_method0("get")?;
    if call.is_none() {
        return Ok(None);
    }
    let current = call.getattr("context")?;
    Ok(match current.cast::<HandlerContext>().map(|handler| &handler.get().0) {
        Ok(Origin::Call(core, run)) if core.is_same_process() => Some((Arc::clone(core), run.clone())),
        _ => None,
    })
}

/// Returns the context of the calling handler, if any. `stop` and `close` must not wait for that handler.
pub fn calling_handler(py: Python<'_>) -> PyResult<Option<CoreContext>> {
    Ok(current(py)?.map(|(core, _)| CoreContext::clone(&core)))
}

/// Marks the span of the calling handler as failed, if it has one.
pub fn trace_rejection(py: Python<'_>, reason: &str) -> PyResult<()> {
    let _staying = gate::stay(py);
    let handler = current(py)?;
    let Some(tracer) = handler.as_ref().and_then(|(_, run)| run.caller.tracer()) else {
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

/// The optional second argument of a handler: the number of tries and the signals to give up.
///
/// To test a handler, construct a context, and signal it with `interrupt`.
///
/// >>> context = hstreamdb.HandlerContext(tries=2)
/// >>> context.interrupt()
/// >>> context.tries, context.is_stopping, context.is_cancelled
/// (2, True, True)
#[pyclass(frozen, module = "hstreamdb")]
pub struct HandlerContext(Origin);

enum Origin {
    Call(ForkGuard<Arc<CoreContext>>, Arc<RunScope>),
    Test { tries: u32, stopping: CancelToken, cancelled: CancelToken },
}

impl HandlerContext {
    /// Wraps the core's context of a call.
    pub fn of_call(core: ForkGuard<Arc<CoreContext>>, run: Arc<RunScope>) -> Self {
        HandlerContext(Origin::Call(core, run))
    }

    /// Waits for `signal`, or for the end of the run.
    fn wait<'py>(&self, py: Python<'py>, signal: CancelToken) -> PyResult<Bound<'py, PyAny>> {
        let (caller, end) = match &self.0 {
            Origin::Call(_, run) => (run.caller.clone(), CancelToken::clone(&run.end)),
            Origin::Test { stopping, .. } => {
                (Caller::new(py, Port::of_running_loop(py).is_err(), None)?, stopping.clone())
            }
        };
        caller.call_none(py, async move {
            tokio::select! {
                () = signal.cancelled() => {}
                () = end.cancelled() => {}
            }
            Ok(())
        })
    }
}

#[pymethods]
impl HandlerContext {
    #[new]
    #[pyo3(signature = (*, tries = 1))]
    fn construct(tries: u32) -> Self {
        HandlerContext(Origin::Test { tries, stopping: CancelToken::new(), cancelled: CancelToken::new() })
    }

    /// Signals a constructed context as a stop does or, with `stopping=False`, as a lost lease does.
    ///
    /// Raises `TypeError` for the context of a consumer's handler.
    #[pyo3(signature = (*, stopping = true))]
    fn interrupt(&self, stopping: bool) -> PyResult<()> {
        let Origin::Test { stopping: stop, cancelled, .. } = &self.0 else {
            return Err(PyTypeError::new_err(
                "only a context that a test has constructed can be interrupted",
            ));
        };
        if stopping {
            stop.cancel();
        }
        cancelled.cancel();
        Ok(())
    }

    /// The number of calls in this attempt, starting at 1. For the attempt, see `delivery_count`.
    #[getter]
    fn tries(&self) -> u32 {
        match &self.0 {
            Origin::Call(core, _) => core.tries(),
            Origin::Test { tries, .. } => *tries,
        }
    }

    /// Whether the consumer is stopping or the run was cancelled, for example by Ctrl-C.
    ///
    /// A handler can then raise an exception to leave its records to the next consumer. Neither `on_error` nor
    /// `on_failure` applies to it, and the attempt does not count.
    #[getter]
    fn is_stopping(&self) -> bool {
        match &self.0 {
            Origin::Call(core, run) => core.is_stopping() || run.end.is_cancelled(),
            Origin::Test { stopping, .. } => stopping.is_cancelled(),
        }
    }

    /// Waits until `is_stopping` is true.
    fn stopping<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        match &self.0 {
            Origin::Call(core, _) => self.wait(py, core.cancel_token()),
            Origin::Test { stopping, .. } => self.wait(py, stopping.clone()),
        }
    }

    /// Whether the handler should give up: `is_stopping` is true, the consumer has lost its lease, the subscription was
    /// moved by a seek or recreated, or the handler has exceeded a time limit.
    ///
    /// An exception is then treated as after `is_stopping`. In the last case, the attempt has already failed.
    #[getter]
    fn is_cancelled(&self) -> bool {
        match &self.0 {
            Origin::Call(core, _) => core.is_cancelled(),
            Origin::Test { cancelled, .. } => cancelled.is_cancelled(),
        }
    }

    /// Waits until `is_cancelled` is true, or the run has ended. A call that has ended is never cancelled.
    fn cancelled<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        match &self.0 {
            Origin::Call(core, _) => self.wait(py, call_token(core).clone()),
            Origin::Test { cancelled, .. } => self.wait(py, cancelled.clone()),
        }
    }
}
