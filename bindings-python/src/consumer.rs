//! Consumers.

use crate::{
    arguments,
    batch::ReceivedBatch,
    caller::Caller,
    cancel_safe::{self, PendingBatches},
    errors,
    fork_guard::ForkGuard,
    gate, handle,
    lazy_handle::LazyHandle,
    listener::{Callback, Listener},
    record_id, reports,
    run::{self, DefaultActions, Run},
};
use hstreamdb::{
    Consumer as CoreConsumer, ConsumerBuilder, ConsumerEvent, Error, ErrorKind, RunOptions, StopReport,
    bindings::Handout,
};
use pyo3::{
    IntoPyObjectExt, PyTraverseError, PyVisit,
    exceptions::{PyStopAsyncIteration, PyStopIteration},
    prelude::*,
    types::{PyDict, PyTuple},
};
use std::{sync::Arc, time::Duration};

/// How long leaving the `with` block waits for acks to be sent.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How a consumer that was never started ends.
const NOTHING_TO_STOP: StopReport = StopReport { unsent_acks: 0, clean: true, unfinished_handlers: 0 };

/// What consumers of both kinds are made of.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Consumer")]
pub struct ConsumerBase {
    slot: ForkGuard<Arc<LazyHandle<ConsumerBuilder, Handout<CoreConsumer>>>>,
    returned: ForkGuard<Arc<PendingBatches>>,
    caller: Caller,
    subscription: String,
    on_event: Callback,
}

/// Receives one subscription; started by `async with`, or by awaiting it.
///
/// What was delivered and not acknowledged is delivered again. A lost connection is no error: it goes on by itself.
#[pyclass(frozen, extends = ConsumerBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Consumer;

/// Receives one subscription; started by `with`, or by `start`.
///
/// What was delivered and not acknowledged is delivered again. A lost connection is no error: it goes on by itself.
#[pyclass(frozen, extends = ConsumerBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncConsumer;

impl ConsumerBase {
    /// A consumer that has not started yet.
    pub fn make(
        py: Python<'_>,
        builder: ConsumerBuilder,
        caller: &Caller,
        subscription: &str,
        on_event: Option<Py<PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let base = ConsumerBase {
            slot: ForkGuard::new(Arc::new(LazyHandle::new("consumer", "start", caller, builder))),
            returned: ForkGuard::new(Arc::default()),
            caller: caller.clone(),
            subscription: subscription.to_owned(),
            on_event: Callback::new(on_event),
        };
        handle::make(py, base, caller, Consumer, SyncConsumer)
    }

    fn handout(&self, py: Python<'_>) -> PyResult<Handout<CoreConsumer>> {
        self.caller.check(py)?;
        self.slot.get().map_err(|error| errors::raise(py, &error))
    }

    fn core(&self, py: Python<'_>) -> PyResult<CoreConsumer> {
        Ok(self.handout(py)?.source().clone())
    }

    fn pull<'py>(
        &self,
        py: Python<'py>,
        timeout: Option<f64>,
        at_end: fn(Python<'_>) -> PyResult<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let handout = self.handout(py)?;
        let acker = handout.source().acker();
        let limit = arguments::time_limit(timeout)?;
        let subscription = self.subscription.clone();
        let next = async move {
            // What comes too late is for the next call.
            tokio::time::timeout(limit, handout.next()).await.map_err(|_| {
                Error::new(ErrorKind::Timeout, "consume")
                    .with_resource(subscription)
                    .with_message(format!("no batch came within {limit:?}"))
                    .with_retryable(true)
            })
        };
        cancel_safe::pull(py, &self.caller, &self.returned, next, move |py, batches| match batches.first() {
            Some(batch) => ReceivedBatch::new(batch.clone(), Some(acker)).into_py_any(py),
            None => at_end(py),
        })
    }

    fn stop_with<'py>(
        &self,
        py: Python<'py>,
        timeout: Duration,
        convert: impl FnOnce(Python<'_>, StopReport) -> PyResult<Py<PyAny>> + Copy + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.caller.check(py)?;
        self.caller.check_loop(py)?;
        let stop = |handler| {
            // Begun here and not in the task: no handler is called after this method has returned.
            let stopping = gate::detach(py, || {
                let handout = self.slot.closing()?;
                handout.close();
                Some(handout.source().stop(timeout))
            });
            self.returned.close();
            let stop = async move {
                let Some(stopping) = stopping else { return Ok(NOTHING_TO_STOP) };
                stopping.await
            };
            self.caller.call(py, run::within(handler, stop), convert)
        };
        let handler = run::calling_handler(py)?;
        if handler.is_none() || self.caller.is_blocking() {
            return stop(handler);
        }
        // Who awaits it decides: the handler must not wait for its own end, others may.
        let (at_the_end, at_once) = (stop(None)?, stop(handler)?);
        py.import("hstreamdb._handlers")?.getattr("Stopping")?.call1((at_the_end, at_once))
    }
}

impl ConsumerBase {
    /// Stops it at the end of a block.
    fn leave<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.stop_with(py, STOP_TIMEOUT, |py, _| Ok(py.None()))
    }
}

#[pymethods]
impl ConsumerBase {
    /// Id of the subscription.
    #[getter]
    fn subscription(&self) -> &str {
        &self.subscription
    }

    /// Name under which the server knows this consumer; may get a suffix when the name stays taken.
    #[getter]
    fn name(&self, py: Python<'_>) -> PyResult<String> {
        Ok(self.core(py)?.name())
    }

    /// Where it is in its life: `"connecting"`, `"connected"`, `"reconnecting"`, `"stopping"` or `"closed"`.
    #[getter]
    fn state(&self, py: Python<'_>) -> PyResult<&'static str> {
        Ok(self.core(py)?.state().name())
    }

    /// Its counters: a `ConsumerStats`.
    #[getter]
    fn stats(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let consumer = self.core(py)?;
        reports::consumer_stats(py, gate::detach(py, || consumer.stats()))
    }

    /// Starts receiving and gives the consumer back, when it is attached or after the request timeout; it goes on trying then.
    ///
    /// Raises `NotFoundError` for an unknown subscription, `InvalidArgumentError` for a name that is none,
    /// `UnauthenticatedError`, `ClosedError`.
    fn start(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let (py, this) = (slf.py(), slf.get());
        handle::open(&slf, &this.caller, &this.slot, |mut builder| {
            if this.on_event.get(py).is_some() {
                let listener = Listener::new(py, &this.on_event, "on_event", &this.caller)?;
                builder = builder.on_event(move |event| {
                    let event = event.clone();
                    let is_last = matches!(event, ConsumerEvent::Closed { .. });
                    listener.notify(move |py| reports::consumer_event(py, &event));
                    if is_last {
                        listener.end();
                    }
                });
            }
            Ok(async move { builder.start().await.map(Handout::new) })
        })
    }

    /// The next batch, or `None` after `stop`. Cancelling it, or a timeout around it, loses nothing.
    ///
    /// With `timeout` it raises `TimeoutError` if no batch comes within so many seconds. The consumer goes on.
    ///
    /// Raises, once and after what had been received, what ended the consumer: `NotFoundError`, `FailedPreconditionError` when the
    /// subscription is deleted, `UnauthenticatedError`, `InvalidArgumentError`.
    #[pyo3(signature = (timeout = None))]
    fn next_batch(slf: Bound<'_, Self>, timeout: Option<f64>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        if slf.get().caller.is_blocking() {
            return slf.get().pull(py, timeout, |py| Ok(py.None()));
        }
        cancel_safe::arrive(slf.as_any(), (false, timeout))
    }

    fn _pull<'py>(&self, py: Python<'py>, wanted: (bool, Option<f64>)) -> PyResult<Bound<'py, PyAny>> {
        let (iterating, timeout) = wanted;
        let at_end: fn(Python<'_>) -> PyResult<Py<PyAny>> =
            if iterating { |_| Err(PyStopAsyncIteration::new_err(())) } else { |py| Ok(py.None()) };
        self.pull(py, timeout, at_end)
    }

    /// Begins what `run` and `run_records` of `hstreamdb._handlers` do: those call handlers, and have no frame of ours below
    /// them, which a daemon thread that is ended with the interpreter could not leave.
    fn _start_run(
        &self,
        py: Python<'_>,
        records: bool,
        asks: bool,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Run> {
        let consumer = self.core(py)?;
        let run_options = arguments::apply(py, RunOptions::new(), options, RunOptions::set)?;
        let asked = if asks { Some(DefaultActions::new(options)?) } else { None };
        Run::start(py, consumer, run_options, records, asked, &self.caller)
    }

    /// Acknowledges records by id: one, or any iterable. Never waits.
    ///
    /// Raises `ClosedError` after the consumer has stopped, `OverloadedError` when about 100 000 ranges wait for a connection;
    /// none is taken then.
    fn ack(&self, py: Python<'_>, ids: &Bound<'_, PyAny>) -> PyResult<()> {
        let consumer = self.core(py)?;
        let ids = record_id::list_argument(ids)?;
        gate::detach(py, || consumer.ack(&ids)).map_err(|error| errors::raise(py, &error))
    }

    /// Waits until every ack made so far was sent. The wire has no answer to an ack; only a clean `stop` tells that the server
    /// has read them.
    ///
    /// Raises `ClosedError` when the consumer ends before that.
    fn flush_acks<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let consumer = self.core(py)?;
        self.caller.call_none(py, async move { consumer.flush_acks().await })
    }

    /// Ends delivery: nothing more is received, while acks still go out. For handlers to finish before `stop`.
    fn stop_delivery(&self, py: Python<'_>) -> PyResult<()> {
        let handout = self.handout(py)?;
        gate::detach(py, || {
            handout.close();
            handout.source().stop_delivery();
        });
        self.returned.close();
        Ok(())
    }

    /// Ends delivery, waits at most `timeout` seconds (30; `None`: without limit) until handlers have ended and the acks are sent, and gives a `StopReport`.
    /// No handler is called after this call, even if it is not awaited. May be called again. A handler does not wait for itself: it is told at once that it is unfinished.
    #[pyo3(signature = (timeout = Some(30.0)))]
    fn stop<'py>(&self, py: Python<'py>, timeout: Option<f64>) -> PyResult<Bound<'py, PyAny>> {
        self.stop_with(py, arguments::time_limit(timeout)?, reports::stop)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.on_event.show(&visit)
    }

    fn __clear__(&self) {
        self.on_event.clear();
    }

    fn __repr__(&self) -> String {
        format!("<Consumer of subscription {:?}>", self.subscription)
    }
}

#[pymethods]
impl Consumer {
    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        cancel_safe::arrive(slf.as_any(), (true, None::<f64>))
    }
}

#[pymethods]
impl SyncConsumer {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        slf.as_super().get().pull(slf.py(), None, |_| Err(PyStopIteration::new_err(())))
    }
}

handle::blocks!(ConsumerBase, start, leave: Consumer, SyncConsumer);
cancel_safe::arrivals!(ConsumerBase);
