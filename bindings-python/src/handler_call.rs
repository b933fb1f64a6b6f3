//! `HandlerCall`: one call of a handler, as `hstreamdb._handling` sees it.

use crate::{
    batch::ReceivedBatch,
    codec,
    errors::{self, Raised},
    fork_guard::ForkGuard,
    gate,
    handler_context::HandlerContext,
    handler_worker::{Call, Outcome, Work, Worker},
    record::{ReceivedRecord, Settler},
    run_scope::RunScope,
    settlement,
};
use hstreamdb::{
    Error, ErrorKind, FailureAction, HandlerContext as CoreContext,
    bindings::{admit_handler, decide_interruption, is_timed_out},
};
use pyo3::{
    IntoPyObjectExt,
    exceptions::{PyTypeError, PyValueError},
    prelude::*,
    types::PyString,
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// One call of a handler. Its worker waits until `finish` is called.
#[pyclass(frozen, module = "hstreamdb._native")]
pub struct HandlerCall {
    worker: ForkGuard<Arc<Worker>>,
    /// Batch or record.
    #[pyo3(get)]
    work: Py<PyAny>,
    #[pyo3(get)]
    context: Py<HandlerContext>,
    /// Whether this is the result of `expire`.
    is_expired: bool,
    has_failed: AtomicBool,
}

impl HandlerCall {
    /// Wraps a call of `worker`.
    pub fn new(
        py: Python<'_>,
        run: &Arc<RunScope>,
        worker: Arc<Worker>,
        (work, context): Call,
    ) -> PyResult<Self> {
        let (acker, codec) = (context.acker().clone(), run.codec.clone());
        let work = match work {
            Work::Batch(batch) => ReceivedBatch::new(batch, Some(acker)).with_codec(codec).into_py_any(py)?,
            Work::Record(record) => {
                ReceivedRecord::new(record, Settler::Consumer(acker), codec, context.delivery_count())
                    .into_py_any(py)?
            }
        };
        Self::of(py, run, worker, work, context)
    }

    fn of(
        py: Python<'_>,
        run: &Arc<RunScope>,
        worker: Arc<Worker>,
        work: Py<PyAny>,
        context: Arc<CoreContext>,
    ) -> PyResult<Self> {
        let context = Py::new(py, HandlerContext { inner: ForkGuard::new(context), run: run.clone() })?;
        Ok(HandlerCall {
            worker: ForkGuard::new(worker),
            work,
            context,
            is_expired: false,
            has_failed: false.into(),
        })
    }

    fn core(&self) -> &Arc<CoreContext> {
        &self.context.get().inner
    }

    fn run(&self) -> &Arc<RunScope> {
        &self.context.get().run
    }

    /// Whether the call has exceeded `max_ack_extension_ms`, so that `expire` decides its outcome.
    fn is_overdue(&self) -> bool {
        !self.is_expired && is_timed_out(self.core())
    }

    /// Raises in a forked child, where the worker belongs to the parent.
    fn is_run_cancelled(&self, py: Python<'_>) -> PyResult<bool> {
        let run = self.run();
        run.caller.check(py)?;
        Ok(run.token.is_cancelled())
    }

    fn finish_with(&self, py: Python<'_>, outcome: Outcome) -> PyResult<Option<HandlerCall>> {
        let (worker, call): (&Arc<Worker>, _) = (&self.worker, self.core());
        let next = if self.has_failed.load(Relaxed) {
            gate::detach(py, || worker.finish(call, outcome))
        } else {
            worker.finish(call, outcome)
        };
        next.map(|next| HandlerCall::new(py, self.run(), worker.clone(), next)).transpose()
    }
}

#[pymethods]
impl HandlerCall {
    /// Returns `work` for the handler. Raises `CodecError` if it is a record that the codec refuses, and `TimeoutError`
    /// for the result of `expire`.
    fn decoded_work(&self, py: Python<'_>) -> PyResult<&Py<PyAny>> {
        if self.is_expired {
            let error = Error::new(ErrorKind::Timeout, "handle records")
                .with_resource(self.core().subscription())
                .with_message("the handler exceeded max_ack_extension_ms and was cancelled");
            return Err(errors::raise(py, &error));
        }
        if let Ok(record) = self.work.bind(py).cast_exact::<ReceivedRecord>() {
            record.get().validate(py)?;
        }
        Ok(&self.work)
    }

    /// Returns this call if it may still start after a wait. After a stop or a pause, it acts like `finish` instead.
    fn admit(slf: Bound<'_, Self>) -> PyResult<Option<Bound<'_, Self>>> {
        let (py, this) = (slf.py(), slf.get());
        let _staying = gate::stay(py);
        if this.is_run_cancelled(py)? {
            return Ok(None);
        }
        if this.is_expired || (!this.is_overdue() && admit_handler(this.core())) {
            return Ok(Some(slf));
        }
        this.finish_with(py, Outcome::Declined)?.map(|next| Bound::new(py, next)).transpose()
    }

    /// Ends this call, which has succeeded unless `fail` was called. Returns the worker's next call if there is one
    /// now. Otherwise the run passes it on later.
    fn finish(&self, py: Python<'_>) -> PyResult<Option<HandlerCall>> {
        let _staying = gate::stay(py);
        if self.is_run_cancelled(py)? {
            return Ok(None);
        }
        if self.is_overdue() { self.expire(py) } else { self.finish_with(py, Outcome::Success) }
    }

    /// Replaces a call that has exceeded `max_ack_extension_ms` with one that raises `TimeoutError` instead of calling the
    /// handler. Returns `None` for any other call, and the second time.
    fn expire(&self, py: Python<'_>) -> PyResult<Option<HandlerCall>> {
        if !self.is_overdue() {
            return Ok(None);
        }
        let (worker, call): (&Worker, _) = (&self.worker, self.core());
        let Some(context) = gate::detach(py, || worker.replace(call)) else { return Ok(None) };
        let call = Self::of(py, self.run(), Arc::clone(&self.worker), self.work.clone_ref(py), context)?;
        Ok(Some(HandlerCall { is_expired: true, ..call }))
    }

    /// Returns whether the handler's `exception` follows the signal to give up, or `is_shutdown` is set. The first answer
    /// stands.
    #[pyo3(signature = (exception, is_shutdown = false))]
    fn is_interrupted_by(&self, exception: &Bound<'_, PyAny>, is_shutdown: bool) -> bool {
        if !self.worker.is_same_process() || self.is_overdue() {
            return true;
        }
        let is_cancelled = is_shutdown || self.context.get().is_cancelled();
        decide_interruption(self.core(), is_cancelled && !codec::is_refusal(exception))
    }

    /// Reports a failure. `action` is the result of `on_failure`.
    #[pyo3(signature = (exception, action = None))]
    fn fail(
        &self,
        py: Python<'_>,
        exception: &Bound<'_, PyAny>,
        action: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<()> {
        let _staying = gate::stay(py);
        let action = action.map(failure_action).transpose()?;
        self.is_interrupted_by(exception, false);
        let raised = Raised::new(py, PyErr::from_value(exception.clone()), action);
        let failure =
            if codec::is_refusal(exception) { Outcome::Invalid(raised) } else { Outcome::Failure(raised) };
        if self.worker.is_same_process() && !self.is_overdue() {
            self.has_failed.store(true, Relaxed);
            self.worker.fail(self.core(), failure);
        }
        Ok(())
    }
}

/// Converts the result of `on_failure`: an action name, or a retry delay.
fn failure_action(value: &Bound<'_, PyAny>) -> PyResult<FailureAction> {
    const WANTED: &str = "on_failure must return \"skip\", \"acknowledge\", \"nack\", \"reject\", \"stop\", a retry delay or None";
    if let Ok(text) = value.cast::<PyString>() {
        let name = text.to_cow()?;
        return FailureAction::from_name(&name)
            .ok_or_else(|| PyValueError::new_err(format!("{WANTED}, not {name:?}")));
    }
    let delay = settlement::delay_of(value);
    delay.map(FailureAction::Retry).map_err(|_| PyTypeError::new_err(format!("{WANTED}, not {value}")))
}
