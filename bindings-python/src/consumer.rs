//! The `Consumer` and `SyncConsumer` classes.

use crate::{
    arguments,
    batch::ReceivedBatch,
    caller::Caller,
    cancel_safe::{self, PendingBatches},
    codec::Codec,
    consumer_slot::ConsumerSlot,
    durations::{self, Seconds},
    errors, exit,
    fork_guard::ForkGuard,
    gate, handle, handler_context,
    lazy_handle::LazyHandle,
    listener::{Callback, Listener},
    record_id, reports,
    run::Run,
    settlement::Settlement,
};
use hstreamdb::{
    Consumer as CoreConsumer, ConsumerBuilder, ConsumerEvent, RunOptions, StopReport, bindings::CancelSafe,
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
/// The stop report of a consumer that was never started.
const NOTHING_TO_STOP: StopReport = StopReport { unsent_acks: 0, clean: true, unfinished_handlers: 0 };

/// A span's name, a stream's name, and a host with its port.
type Origin = (String, Option<String>, Option<(String, u16)>);

/// Base class of `Consumer` and `SyncConsumer`.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Consumer")]
pub struct ConsumerBase {
    slot: ForkGuard<Arc<ConsumerSlot>>,
    returned: ForkGuard<Arc<PendingBatches>>,
    caller: Caller,
    subscription: String,
    codec: Option<Codec>,
    on_event: Callback,
}

/// Receives the records of a subscription. Start it with `async with` or `await`.
///
/// `run_records` is the recommended way to process them. Iterate over the consumer if your own loop must
/// decide when to acknowledge each batch.
///
/// Unacknowledged records are redelivered. The consumer reconnects automatically.
#[pyclass(frozen, extends = ConsumerBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Consumer;

/// Receives the records of a subscription. Start it with `with` or `start`.
///
/// `run_records` is the recommended way to process them. Iterate over the consumer if your own loop must
/// decide when to acknowledge each batch.
///
/// Unacknowledged records are redelivered. The consumer reconnects automatically.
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
        codec: Option<Codec>,
        on_event: Option<Py<PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let base = ConsumerBase {
            slot: ForkGuard::new(Arc::new(LazyHandle::new("consumer", "start", caller, builder))),
            returned: ForkGuard::new(Arc::default()),
            caller: caller.clone(),
            subscription: subscription.to_owned(),
            codec,
            on_event: Callback::new(on_event),
        };
        handle::make(py, base, caller, Consumer, SyncConsumer)
    }

    fn delivery_source(&self, py: Python<'_>) -> PyResult<CancelSafe<CoreConsumer>> {
        self.caller.check(py)?;
        self.slot.get().map_err(|error| errors::raise(py, &error))
    }

    fn core(&self, py: Python<'_>) -> PyResult<CoreConsumer> {
        Ok(self.delivery_source(py)?.source().clone())
    }

    fn pull<'py>(
        &self,
        py: Python<'py>,
        timeout: Option<Seconds>,
        at_end: fn(Python<'_>) -> PyResult<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let delivery_source = self.delivery_source(py)?;
        let acker = delivery_source.source().acker();
        let limit = durations::time_limit(timeout)?;
        let subscription = self.subscription.clone();
        let codec = self.codec.clone();
        let next = async move {
            cancel_safe::within(limit, "consume", subscription, delivery_source.next_within(limit)).await
        };
        cancel_safe::pull(py, &self.caller, &self.returned, next, move |py, batches| match batches.first() {
            Some(batch) => {
                ReceivedBatch::new(batch.clone(), Some(acker.for_batch(batch)), codec).into_py_any(py)
            }
            None => at_end(py),
        })
    }

    fn settle(&self, py: Python<'_>, ids: &Bound<'_, PyAny>, settlement: &Settlement) -> PyResult<()> {
        settlement.send(py, Some(&self.core(py)?.acker()), &record_id::list_argument(ids)?)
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
            // Start here, not in the task, so that no handler is called after this method returns.
            let stopping = gate::detach(py, || {
                let delivery_source = self.slot.closing()?;
                delivery_source.close();
                Some(delivery_source.source().stop(timeout))
            });
            self.returned.close();
            let stop = async move {
                let Some(stopping) = stopping else { return Ok(NOTHING_TO_STOP) };
                stopping.await
            };
            self.caller.call(py, handler_context::within(handler, stop), convert)
        };
        let handler = handler_context::calling_handler(py)?;
        if handler.is_none() || self.caller.is_blocking() {
            return stop(handler);
        }
        // The handler must not wait for itself, but other tasks may. `Stopping` chooses by the awaiting task.
        let at_the_end = stop(None)?;
        let at_once = stop(handler)?;
        py.import("hstreamdb._handlers")?.getattr("Stopping")?.call1((at_the_end, at_once))
    }
}

impl ConsumerBase {
    /// Stops the consumer at the end of a `with` block.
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

    /// The consumer's name on the server. It may get a suffix if the requested name remains in use.
    #[getter]
    fn name(&self, py: Python<'_>) -> PyResult<String> {
        Ok(self.core(py)?.name())
    }

    /// The state: `"connecting"`, `"connected"`, `"reconnecting"`, `"stopping"` or `"closed"`.
    #[getter]
    fn state(&self, py: Python<'_>) -> PyResult<&'static str> {
        Ok(self.core(py)?.state().name())
    }

    /// The consumer's counters, as `ConsumerStats`.
    #[getter]
    fn stats(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let consumer = self.core(py)?;
        reports::consumer_stats(py, gate::detach(py, || consumer.stats()))
    }

    /// Starts the consumer and returns it.
    ///
    /// Returns once the consumer is attached, or after the request timeout. In the second case it keeps trying in the
    /// background.
    ///
    /// Raises `NotFoundError` for an unknown subscription, `InvalidArgumentError` for an invalid name,
    /// `UnauthenticatedError` or `ClosedError`.
    fn start(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        let this = slf.get();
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
            Ok(async move { builder.start().await.map(CancelSafe::new) })
        })
    }

    /// Returns the next batch, or `None` after `stop`. Cancel-safe: a cancellation or timeout loses no batch.
    ///
    /// Prefer `run_records`, which acknowledges, retries and extends the ack timeout for you. Pull batches if
    /// your own loop must decide when to acknowledge, or ends once it has caught up.
    ///
    /// With `timeout`, it raises `TimeoutError` if no batch arrives within that many seconds. The consumer keeps
    /// running.
    ///
    /// An error that ends the consumer is raised once, after the batches already received: `NotFoundError`,
    /// `FailedPreconditionError` if the subscription is deleted, `UnauthenticatedError` or `InvalidArgumentError`.
    #[pyo3(signature = (timeout = None))]
    fn next_batch(slf: Bound<'_, Self>, timeout: Option<Seconds>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        if slf.get().caller.is_blocking() {
            return slf.get().pull(py, timeout, |py| Ok(py.None()));
        }
        cancel_safe::arrive(slf.as_any(), (false, timeout))
    }

    fn _pull<'py>(&self, py: Python<'py>, wanted: (bool, Option<Seconds>)) -> PyResult<Bound<'py, PyAny>> {
        let (iterating, timeout) = wanted;
        let at_end: fn(Python<'_>) -> PyResult<Py<PyAny>> =
            if iterating { |_| Err(PyStopAsyncIteration::new_err(())) } else { |py| Ok(py.None()) };
        self.pull(py, timeout, at_end)
    }

    /// Gives back records of one batch that the application has not seen. They do not count as an attempt.
    fn _return_unseen(&self, py: Python<'_>, ids: &Bound<'_, PyAny>) -> PyResult<()> {
        let consumer = self.core(py)?;
        let ids = record_id::list_argument(ids)?;
        gate::detach(py, || hstreamdb::bindings::return_unseen(&consumer, &ids));
        Ok(())
    }

    /// Prepares a run for `run` and `run_records` in `hstreamdb._handlers`. These call the handlers from Python,
    /// because a daemon thread that is terminated at exit cannot unwind Rust frames.
    fn _new_run(&self, py: Python<'_>, records: bool, options: Option<&Bound<'_, PyDict>>) -> PyResult<Run> {
        let consumer = self.core(py)?;
        let run_options = arguments::apply(py, RunOptions::new(), options, RunOptions::set)?;
        exit::detach_at_exit(py, &self.slot);
        Run::new(py, consumer, run_options, records, self.codec.clone(), &self.caller)
    }

    #[getter]
    fn _tracer(&self) -> Option<&Py<PyAny>> {
        self.caller.tracer().map(crate::tracer::Tracer::object)
    }

    /// Returns the name of a handler's span, and its stream, host and port as far as they are known.
    fn _origin(&self, py: Python<'_>) -> PyResult<Origin> {
        let consumer = self.core(py)?;
        let (name, stream, node) =
            gate::detach(py, || (consumer.span_name(), consumer.stream_name(), consumer.server_address()));
        Ok((name, stream, node.map(|node| (node.host().to_owned(), node.port()))))
    }

    /// Acknowledges one record id or an iterable of ids. Never blocks.
    ///
    /// It skips records that were nacked or rejected, until the program receives them again.
    ///
    /// Raises `ClosedError` if the consumer has stopped, and `OverloadedError` if about 100,000 ranges are waiting for
    /// a connection. None of the ids is acknowledged in that case.
    fn ack(&self, py: Python<'_>, ids: &Bound<'_, PyAny>) -> PyResult<()> {
        self.settle(py, ids, &Settlement::Ack)
    }

    /// Like `ReceivedRecord.nack`, for one record id or an iterable of ids.
    #[pyo3(signature = (ids, delay = None))]
    fn nack(&self, py: Python<'_>, ids: &Bound<'_, PyAny>, delay: Option<&Bound<'_, PyAny>>) -> PyResult<()> {
        self.settle(py, ids, &Settlement::nack(delay)?)
    }

    /// Like `ReceivedRecord.postpone`, for one record id or an iterable of ids.
    fn postpone(&self, py: Python<'_>, ids: &Bound<'_, PyAny>, delay: &Bound<'_, PyAny>) -> PyResult<()> {
        self.settle(py, ids, &Settlement::postpone(delay)?)
    }

    /// Like `ReceivedRecord.extend`, for one record id or an iterable of ids.
    fn extend(&self, py: Python<'_>, ids: &Bound<'_, PyAny>) -> PyResult<()> {
        self.settle(py, ids, &Settlement::Extend)
    }

    /// Like `ReceivedRecord.reject`, for one record id or an iterable of ids.
    fn reject(&self, py: Python<'_>, ids: &Bound<'_, PyAny>, reason: String) -> PyResult<()> {
        self.settle(py, ids, &Settlement::Reject(reason))
    }

    /// Pauses delivery until `resume`: no further handler or retry starts, and `next_batch` waits. Never blocks.
    ///
    /// The consumer stays attached, prefetches and sends acks.
    fn pause(&self, py: Python<'_>) -> PyResult<()> {
        let consumer = self.core(py)?;
        gate::detach(py, || consumer.pause());
        Ok(())
    }

    /// Resumes delivery after `pause`. Never blocks.
    fn resume(&self, py: Python<'_>) -> PyResult<()> {
        let consumer = self.core(py)?;
        gate::detach(py, || consumer.resume());
        Ok(())
    }

    /// Whether delivery is paused.
    #[getter]
    fn is_paused(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.core(py)?.is_paused())
    }

    /// Waits until all earlier acks have been sent.
    ///
    /// The protocol does not confirm acks. Only a clean `stop` proves that the server has read them.
    ///
    /// Raises `ClosedError` if the consumer ends first.
    fn flush_acks<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let consumer = self.core(py)?;
        self.caller.call_none(py, async move { consumer.flush_acks().await })
    }

    /// Stops delivery but keeps sending acks, so that handlers can finish before `stop`.
    fn stop_delivery(&self, py: Python<'_>) -> PyResult<()> {
        let delivery_source = self.delivery_source(py)?;
        gate::detach(py, || {
            delivery_source.close();
            delivery_source.source().stop_delivery();
        });
        self.returned.close();
        Ok(())
    }

    /// Makes SIGTERM and SIGINT shut the consumer down gracefully. Call it after `start`. Outside the main thread,
    /// which alone can handle signals, it logs a warning instead.
    ///
    /// On a signal, `run` returns once the running handlers have finished, and a loop over the consumer ends after its
    /// current batch. Acks and appends keep working meanwhile, for at most `timeout` seconds (default 30; `None`:
    /// unlimited). Earlier signal handlers are called too. A second signal has its usual effect.
    ///
    /// A handler that blocks cannot be interrupted. At the timeout the consumer logs a warning and leaves its records
    /// to the next consumer, but `run` returns only after the handler.
    #[pyo3(signature = (timeout = Some(Seconds(30.0))))]
    fn stop_on_signal(slf: &Bound<'_, Self>, timeout: Option<Seconds>) -> PyResult<()> {
        let py = slf.py();
        slf.get().core(py)?;
        durations::time_limit(timeout)?;
        let _staying = gate::stay(py);
        py.import("hstreamdb._signals")?.call_method1("watch", (slf, timeout)).map(|_| ())
    }

    /// Begins the shutdown for `hstreamdb._signals`.
    fn _drain(&self, py: Python<'_>, timeout: Option<Seconds>) -> PyResult<()> {
        let consumer = self.core(py)?;
        let timeout = durations::time_limit(timeout)?;
        gate::detach(py, || consumer.drain(timeout));
        Ok(())
    }

    /// Stops the consumer and returns a `StopReport`. Idempotent.
    ///
    /// Waits at most `timeout` seconds (default 30; `None`: unlimited) for handlers to finish and acks to be sent. No
    /// handler starts after this call, even if it is not awaited. Inside a handler it returns immediately and reports
    /// that handler as unfinished.
    #[pyo3(signature = (timeout = Some(Seconds(30.0))))]
    fn stop<'py>(&self, py: Python<'py>, timeout: Option<Seconds>) -> PyResult<Bound<'py, PyAny>> {
        self.stop_with(py, durations::time_limit(timeout)?, reports::stop)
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
    /// Returns an iterator over single records. A loop over the consumer itself gives batches.
    ///
    /// Prefer `run_records`, which acknowledges, retries and extends the ack timeout for you. Here you acknowledge each
    /// record yourself, and its ack timeout begins with its batch. If you leave the loop, the rest of the batch returns
    /// to the server. Raises the errors of `next_batch`.
    fn records(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        slf.py().import("hstreamdb._consumer_records")?.call_method1("asynchronous", (slf,))
    }

    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        cancel_safe::arrive(slf.as_any(), (true, None::<Seconds>))
    }
}

#[pymethods]
impl SyncConsumer {
    /// Returns an iterator over single records. A loop over the consumer itself gives batches.
    ///
    /// Prefer `run_records`, which acknowledges, retries and extends the ack timeout for you. Here you acknowledge each
    /// record yourself, and its ack timeout begins with its batch. If you leave the loop, the rest of the batch returns
    /// to the server. Raises the errors of `next_batch`.
    fn records(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        slf.py().import("hstreamdb._consumer_records")?.call_method1("blocking", (slf,))
    }

    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        slf.as_super().get().pull(slf.py(), None, |_| Err(PyStopIteration::new_err(())))
    }
}

handle::blocks!(ConsumerBase, start, leave: Consumer, SyncConsumer);
cancel_safe::arrivals!(ConsumerBase);
