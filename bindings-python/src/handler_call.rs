//! `HandlerCall`: one call of a handler, as `hstreamdb._handling` sees it.

use crate::{
    batch::ReceivedBatch,
    codec,
    errors::{self, Raised},
    fork_guard::ForkGuard,
    gate,
    handler_context::HandlerContext,
    handler_worker::{self, Call, Next, Outcome, Work, Worker},
    lock::lock,
    receipt::{Receipt, ReturnedReceipts},
    record::{ReceivedRecord, Settler},
    run_scope::RunScope,
    settlement,
};
use hstreamdb::{
    FailureAction, FailureReason, HandlerContext as CoreContext,
    bindings::{
        decide_interruption,
        handlers::{Deferral, UnendedCall, begin_call, failed_append, next_step, queue_call, timeout_error},
    },
};
use pyo3::{
    IntoPyObjectExt,
    exceptions::{PyTypeError, PyValueError},
    prelude::*,
    types::PyString,
};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// One call of a handler. Its worker waits until `finish` is called.
#[pyclass(frozen, module = "hstreamdb._native")]
pub struct HandlerCall {
    worker: ForkGuard<Arc<Worker>>,
    /// Batch or record.
    #[pyo3(get)]
    work: Py<PyAny>,
    core: ForkGuard<Arc<CoreContext>>,
    run: Arc<RunScope>,
    /// Whether this call raises the timeout of an overdue one instead of calling the handler.
    reports_timeout: bool,
    has_failed: AtomicBool,
    /// Set while the code of an overdue call runs on.
    unended: ForkGuard<Mutex<Option<UnendedCall>>>,
}

impl HandlerCall {
    /// Wraps a call of `worker`.
    pub fn new(
        py: Python<'_>,
        run: &Arc<RunScope>,
        worker: Arc<Worker>,
        (work, context): Call,
    ) -> PyResult<Self> {
        let codec = run.codec.clone();
        let work = match work {
            Work::Batch(batch) => {
                ReceivedBatch::new(batch, Some(context.acker().clone()), codec).into_py_any(py)?
            }
            Work::Record(record) => {
                let settler = Settler::Call(ForkGuard::new(context.clone()));
                ReceivedRecord::new(record, settler, codec, context.delivery_count())
                    .with_last_attempt(context.is_last_attempt())
                    .into_py_any(py)?
            }
        };
        Ok(Self::of(run, worker, work, context))
    }

    fn of(run: &Arc<RunScope>, worker: Arc<Worker>, work: Py<PyAny>, context: Arc<CoreContext>) -> Self {
        HandlerCall {
            core: ForkGuard::new(context),
            run: run.clone(),
            worker: ForkGuard::new(worker),
            work,
            reports_timeout: false,
            unended: ForkGuard::new(Mutex::default()),
            has_failed: false.into(),
        }
    }

    fn core(&self) -> &Arc<CoreContext> {
        &self.core
    }

    fn run(&self) -> &Arc<RunScope> {
        &self.run
    }

    fn timeout_report(&self, py: Python<'_>, context: Arc<CoreContext>) -> HandlerCall {
        let call = Self::of(self.run(), Arc::clone(&self.worker), self.work.clone_ref(py), context);
        HandlerCall { reports_timeout: true, ..call }
    }
}

#[pymethods]
impl HandlerCall {
    /// The handler's optional second argument.
    #[getter]
    fn context(&self) -> HandlerContext {
        HandlerContext::of_call(self.core.guarded_clone(), self.run.clone())
    }

    /// Whether the call has exceeded a time limit. Its own outcome is then ignored.
    #[getter]
    fn is_overdue(&self) -> bool {
        !self.reports_timeout && handler_worker::is_overdue(self.core())
    }

    /// Returns `work` for the handler. Raises `CodecError` if it is a record that the codec refuses, and the error that
    /// this call reports: a timeout or a failed append.
    fn decoded_work(&self, py: Python<'_>) -> PyResult<&Py<PyAny>> {
        if self.reports_timeout {
            return Err(errors::raise(py, &timeout_error(self.core())));
        }
        if let Some(error) = failed_append(self.core()) {
            return Err(errors::raise(py, error));
        }
        if let Ok(record) = self.work.bind(py).cast_exact::<ReceivedRecord>() {
            record.get().validate(py)?;
        }
        Ok(&self.work)
    }

    /// Begins a queued call and returns it. If the core no longer allows that, it acts like `finish` instead.
    fn begin(slf: Bound<'_, Self>) -> PyResult<Option<Bound<'_, Self>>> {
        let py = slf.py();
        let this = slf.get();
        let _staying = gate::stay(py);
        this.run().caller.check(py)?;
        if this.reports_timeout || failed_append(this.core()).is_some() || begin_call(this.core()) {
            return Ok(Some(slf));
        }
        this.finish(py, false)?.map(|next| Bound::new(py, next)).transpose()
    }

    /// Ends this call, which has succeeded unless `fail` was called. Returns the worker's next call if there is one
    /// now. Otherwise the run passes it on later. The next call has begun, unless `queues_next` is set.
    #[pyo3(signature = (queues_next = false))]
    fn finish(&self, py: Python<'_>, queues_next: bool) -> PyResult<Option<HandlerCall>> {
        let _staying = gate::stay(py);
        // In a forked child, the worker belongs to the parent.
        self.run().caller.check(py)?;
        let worker: &Arc<Worker> = &self.worker;
        let call = self.core();
        let next = if self.has_failed.load(Relaxed) {
            gate::detach(py, || worker.finish(call))
        } else {
            worker.finish(call)
        };
        match next {
            Some(Next::Call(next)) => {
                if queues_next {
                    queue_call(&next.1);
                }
                HandlerCall::new(py, self.run(), worker.clone(), next).map(Some)
            }
            Some(Next::Timeout(context)) => Ok(Some(self.timeout_report(py, context))),
            None => {
                *lock(&self.unended) = None;
                Ok(None)
            }
        }
    }

    /// Returns the call that reports the timeout of this one, which still needs its `finish`. Returns `None` if this
    /// call is not overdue, and the second time.
    fn expire(&self, py: Python<'_>) -> Option<HandlerCall> {
        if !self.is_overdue() {
            return None;
        }
        let context = gate::detach(py, || self.worker.expire(self.core(), &self.unended));
        context.map(|context| self.timeout_report(py, context))
    }

    /// Returns whether the handler's `exception` follows the signal to give up, or `is_shutdown` is set. The first
    /// answer stands.
    #[pyo3(signature = (exception, is_shutdown = false))]
    fn is_interrupted_by(&self, exception: &Bound<'_, PyAny>, is_shutdown: bool) -> bool {
        if !self.worker.is_same_process() || self.is_overdue() {
            return true;
        }
        let is_cancelled = is_shutdown || self.core().is_cancelled();
        decide_interruption(self.core(), is_cancelled && !codec::is_refusal(exception))
    }

    /// Says what follows if the call fails with these arguments of `fail`. Returns `None` if no failure action applies.
    fn next_step(
        &self,
        exception: &Bound<'_, PyAny>,
        action: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Option<String>> {
        let _staying = gate::stay(exception.py());
        if !self.worker.is_same_process() || self.is_overdue() || self.core().is_stopping() {
            return Ok(None);
        }
        let reason = match self.reports_timeout {
            true => FailureReason::Timeout,
            false if codec::is_refusal(exception) => FailureReason::Invalid,
            false => FailureReason::Error,
        };
        let action = action.map_or(Ok(FailureAction::Default), failure_action)?;
        Ok(gate::detach(exception.py(), || next_step(self.core(), reason, action)))
    }

    /// Leaves the outcome to these receipts. The worker's next call does not wait for them.
    fn defer(&self, py: Python<'_>, receipts: Vec<Bound<'_, Receipt>>) -> PyResult<()> {
        self.run().caller.check(py)?;
        let appends = Deferral(Box::new(ReturnedReceipts::new(&receipts)?));
        self.worker.set_outcome(self.core(), Outcome::Deferred(appends));
        Ok(())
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
            self.worker.set_outcome(self.core(), failure);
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
