//! Producers.

use crate::{
    arguments,
    blocking::ResultSlot,
    bridge::Promise,
    caller::Caller,
    errors,
    fork_guard::ForkGuard,
    gate, handle,
    lazy_handle::LazyHandle,
    listener::{Callback, Listener},
    receipt::{Convert, Receipt, all_ids, only_id},
    reports,
};
use hstreamdb::{
    CloseReport, Completion, Posted, Producer as CoreProducer, ProducerBuilder, RecordBatch,
    bindings::append_now,
};
use pyo3::{
    IntoPyObjectExt, PyTraverseError, PyVisit,
    prelude::*,
    types::{PyString, PyTuple},
};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

/// How long leaving the `with` block waits for what is in flight.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// What producers of both kinds are made of.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Producer")]
pub struct ProducerBase {
    slot: ForkGuard<Arc<LazyHandle<ProducerBuilder, CoreProducer>>>,
    caller: Caller,
    stream: String,
    on_batch: Callback,
    /// What calls it, from when the producer was opened.
    listener: OnceLock<Listener>,
}

/// Appends to one stream; opened by `async with`, or by awaiting it.
#[pyclass(frozen, extends = ProducerBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Producer;

/// Appends to one stream; opened by `with`, or by `open`.
#[pyclass(frozen, extends = ProducerBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncProducer;

impl ProducerBase {
    /// A producer that is not open yet.
    pub fn make(
        py: Python<'_>,
        builder: ProducerBuilder,
        caller: &Caller,
        stream: &str,
        on_batch: Option<Py<PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let base = ProducerBase {
            slot: ForkGuard::new(Arc::new(LazyHandle::new("producer", "open", caller, builder))),
            caller: caller.clone(),
            stream: stream.to_owned(),
            on_batch: Callback::new(on_batch),
            listener: OnceLock::new(),
        };
        handle::make(py, base, caller, Producer, SyncProducer)
    }

    fn core(&self, py: Python<'_>) -> PyResult<CoreProducer> {
        self.caller.check(py)?;
        self.slot.get().map_err(|error| errors::raise(py, &error))
    }

    fn close_with<'py>(
        &self,
        py: Python<'py>,
        timeout: Duration,
        convert: impl FnOnce(Python<'_>, CloseReport) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (slot, listener) = (self.slot.clone(), self.listener.get().cloned());
        let close = async move {
            let Some(producer) = slot.closing() else { return Ok(CloseReport::default()) };
            let report = producer.close(timeout).await?;
            if let Some(listener) = listener {
                listener.end();
            }
            Ok(report)
        };
        self.caller.call(py, close, convert)
    }

    /// Closes it at the end of a block.
    fn leave<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.close_with(py, CLOSE_TIMEOUT, |py, _| Ok(py.None()))
    }

    /// What gives the caller what `convert` makes of an outcome, and what is told the outcome.
    fn answer<'py>(&self, py: Python<'py>, convert: Convert) -> PyResult<(Answer<'py>, Completion)> {
        if self.caller.is_blocking() {
            let (receipt, done) = receipt(&self.caller, convert);
            return Ok((Answer::Receipt(receipt), done));
        }
        let (promise, awaitable) = Promise::new(py)?;
        let done = Box::new(move |outcome| promise.resolve(move |py| convert(py, outcome)));
        Ok((Answer::Awaitable(awaitable), done))
    }

    /// Hands a batch over in call order and gives an awaitable of what `convert` makes of its outcome, or that itself.
    fn submit<'py>(
        &self,
        py: Python<'py>,
        batch: RecordBatch,
        convert: Convert,
    ) -> PyResult<Bound<'py, PyAny>> {
        let producer = self.core(py)?;
        let (answer, done) = self.answer(py, convert)?;
        let posted = gate::detach(py, || producer.post(batch, done));
        match answer {
            Answer::Receipt(receipt) => {
                let waited = receipt.wait(py, None);
                if waited.is_err() {
                    gate::detach(py, || posted.cancel());
                }
                match waited? {
                    Ok(value) => Ok(value.clone_ref(py).into_bound(py)),
                    Err(error) => Err(error.clone_ref(py)),
                }
            }
            Answer::Awaitable(awaitable) => {
                take_back_with(&awaitable, posted)?;
                Ok(awaitable)
            }
        }
    }

    /// For a thread that does not wait for the outcome, but for room.
    fn submit_with_receipt(&self, py: Python<'_>, batch: RecordBatch, convert: Convert) -> PyResult<Receipt> {
        let producer = self.core(py)?;
        let (receipt, done) = receipt(&self.caller, convert);
        let posted = gate::detach(py, || producer.post(batch, done));
        if posted.accepted().is_none() {
            let accepted = posted.clone();
            let waited = self.caller.call_none(py, async move {
                // The receipt tells why they were refused.
                let _ = accepted.wait().await;
                Ok(())
            });
            if waited.is_err() {
                gate::detach(py, || posted.cancel());
            }
            waited?;
        }
        Ok(receipt)
    }
}

/// Gives the outcome of an append, as its caller waits.
enum Answer<'py> {
    Receipt(Receipt),
    Awaitable(Bound<'py, PyAny>),
}

/// Done-callback of a future: cancelling the future takes back what waits for room.
#[pyclass(frozen, module = "hstreamdb._native")]
struct TakeBack(ForkGuard<Posted>);

#[pymethods]
impl TakeBack {
    fn __call__(&self, future: &Bound<'_, PyAny>) -> PyResult<()> {
        if self.0.is_same_process() && future.call_method0("cancelled")?.is_truthy()? {
            gate::detach(future.py(), || self.0.cancel());
        }
        Ok(())
    }
}

fn take_back_with(future: &Bound<'_, PyAny>, posted: Posted) -> PyResult<()> {
    if posted.accepted().is_none() {
        future.call_method1("add_done_callback", (TakeBack(ForkGuard::new(posted)),))?;
    }
    Ok(())
}

fn receipt(caller: &Caller, convert: Convert) -> (Receipt, Completion) {
    let outcome = Arc::new(ResultSlot::default());
    let receipt = Receipt::new(caller, outcome.clone(), convert);
    (receipt, Box::new(move |resolved| outcome.put(resolved)))
}

#[pymethods]
impl ProducerBase {
    /// Name of the stream.
    #[getter]
    fn stream(&self) -> &str {
        &self.stream
    }

    /// Opens the producer and gives it back: looks the shards up.
    ///
    /// Raises `NotFoundError` for an unknown stream, `UnavailableError`, `TimeoutError`, `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let (py, this) = (slf.py(), slf.get());
        handle::open(&slf, &this.caller, &this.slot, |mut builder| {
            if this.on_batch.get(py).is_some() {
                let listener = Listener::lossless(py, &this.on_batch, "on_batch", &this.caller)?;
                let _ = this.listener.set(listener.clone());
                builder = builder.on_batch(move |report| {
                    let report = reports::Batch::of(report);
                    listener.notify(move |py| report.to_python(py));
                });
            }
            Ok(async move { builder.build().await })
        })
    }

    /// Appends one record and gives its id once it is stored. `payload`: bytes-like and text are raw, a dict is a structured
    /// record. `attributes`: texts stored beside it, as a mapping or pairs. A `ReceivedRecord` keeps its kind, and its key and
    /// attributes unless others are given.
    ///
    /// To be fast, call it many times before awaiting: records that come while others are on the way share a batch.
    ///
    /// The order of calls is the order within a shard. Cancelling takes back what still waits for room; what was sent is stored
    /// all the same.
    ///
    /// Raises `InvalidArgumentError` (code 207) for a record that is too large, `OverloadedError` when there is no room,
    /// `OutcomeUnknownError` when it may be stored and nobody can say, `NotFoundError` when the stream is gone, `TimeoutError`
    /// after `delivery_timeout_ms`, `ClosedError`.
    #[pyo3(signature = (payload, key = None, attributes = None))]
    fn append<'py>(
        &self,
        py: Python<'py>,
        payload: &Bound<'py, PyAny>,
        key: Option<&Bound<'py, PyString>>,
        attributes: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.submit(py, arguments::single(payload, key, attributes)?, only_id)
    }

    /// Like `append`, but raises `OverloadedError` at once where that would wait for room. With `hstreamdb.sync` it does not wait for
    /// the outcome either: it gives a `Receipt`.
    #[pyo3(signature = (payload, key = None, attributes = None))]
    fn append_nowait<'py>(
        &self,
        py: Python<'py>,
        payload: &Bound<'py, PyAny>,
        key: Option<&Bound<'py, PyString>>,
        attributes: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let batch = arguments::single(payload, key, attributes)?;
        let producer = self.core(py)?;
        let (answer, done) = self.answer(py, only_id)?;
        if let Err((error, done)) = gate::detach(py, || append_now(&producer, &batch, done)) {
            if let Answer::Awaitable(awaitable) = answer {
                // The caller never gets this future: cancelled, it takes whatever the completion reports silently.
                awaitable.call_method0("cancel")?;
            }
            drop(done);
            return Err(errors::raise(py, &error));
        }
        match answer {
            Answer::Receipt(receipt) => receipt.into_bound_py_any(py),
            Answer::Awaitable(awaitable) => Ok(awaitable),
        }
    }

    /// Appends many records in order and gives the list of their ids once all are stored. `keys`: one per payload, one text for
    /// all, or none; `attributes`: one mapping per payload, one for all, or none.
    ///
    /// The fast way: one call for all of them. If some records fail, the error of the first carries `ids` (what was stored all the
    /// same, else `None`) and `errors`, a list of `(start, end, error)`; otherwise raises as `append` does.
    #[pyo3(signature = (payloads, keys = None, attributes = None))]
    fn append_many<'py>(
        &self,
        py: Python<'py>,
        payloads: &Bound<'py, PyAny>,
        keys: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.submit(py, arguments::batch(payloads, keys, attributes)?, all_ids)
    }

    /// Sends what waits in open batches, and waits until everything appended before is stored or has failed; raises the first
    /// failure.
    fn flush<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let producer = self.core(py)?;
        self.caller.call_none(py, async move { producer.flush().await })
    }

    /// The same for the shard of one key; other shards go on collecting.
    ///
    /// Raises the first failure, or `RoutingError` when no shard takes the key.
    fn flush_key<'py>(&self, py: Python<'py>, key: String) -> PyResult<Bound<'py, PyAny>> {
        let producer = self.core(py)?;
        self.caller.call_none(py, async move { producer.flush_key(&key).await })
    }

    /// The same for one shard.
    ///
    /// Raises the first failure, or `RoutingError` when the stream has no such shard.
    fn flush_shard<'py>(&self, py: Python<'py>, shard_id: u64) -> PyResult<Bound<'py, PyAny>> {
        let producer = self.core(py)?;
        self.caller.call_none(py, async move { producer.flush_shard(shard_id).await })
    }

    /// Appends many records whose outcome only `on_batch` tells: waits until they are *accepted*, which is for room. `tag` is a
    /// number other than 0 by which `on_batch` names them again, in `BatchReport.parts`; a record that gets into no batch is told
    /// alone. Otherwise as `append_many`.
    ///
    /// Raises `OverloadedError`, `ClosedError`, and `InvalidArgumentError` for a record larger than flow control ever allows. Only
    /// of a call larger than that a part may have been appended then: `on_batch` tells of it.
    #[pyo3(signature = (payloads, keys = None, attributes = None, *, tag = 0))]
    fn post<'py>(
        &self,
        py: Python<'py>,
        payloads: &Bound<'py, PyAny>,
        keys: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        tag: u64,
    ) -> PyResult<Bound<'py, PyAny>> {
        let batch = arguments::batch(payloads, keys, attributes)?.with_tag(tag);
        let producer = self.core(py)?;
        self.caller.check_loop(py)?;
        // In the order of calls, whenever it is awaited. The outcome is told by `on_batch`.
        let posted = gate::detach(py, || producer.post(batch, Box::new(|_| {})));
        if let Some(accepted) = posted.accepted() {
            return self.caller.ready_none(py, accepted);
        }
        let waiting = posted.clone();
        let accepted = self.caller.call_none(py, async move { waiting.wait().await });
        match &accepted {
            Ok(awaitable) if !self.caller.is_blocking() => take_back_with(awaitable, posted)?,
            Ok(_) => {}
            Err(_) => gate::detach(py, || posted.cancel()),
        }
        accepted
    }

    /// Takes nothing more, waits at most `timeout` seconds (30; `None`: without limit) for what is in flight, gives up the rest, and
    /// gives a `CloseReport`. May be called again.
    #[pyo3(signature = (timeout = Some(30.0)))]
    fn close<'py>(&self, py: Python<'py>, timeout: Option<f64>) -> PyResult<Bound<'py, PyAny>> {
        self.close_with(py, arguments::time_limit(timeout)?, reports::close)
    }

    /// Records and payload bytes that are not resolved yet: a `Pending`.
    #[getter]
    fn pending(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let producer = self.core(py)?;
        let pending = gate::detach(py, || producer.pending());
        reports::pending(py, pending.records, pending.bytes)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        // From then on records may be under way, and they are to be sent and told of even if nobody else knows the producer.
        if self.listener.get().is_some() { Ok(()) } else { self.on_batch.show(&visit) }
    }

    fn __clear__(&self) {
        if self.listener.get().is_none() {
            self.on_batch.clear();
        }
    }

    fn __repr__(&self) -> String {
        format!("<Producer of stream {:?}>", self.stream)
    }
}

#[pymethods]
impl SyncProducer {
    /// Appends one record without waiting for its outcome, but for room: gives a `Receipt`. Many of them share a batch.
    #[pyo3(signature = (payload, key = None, attributes = None))]
    fn submit<'py>(
        slf: Bound<'py, Self>,
        payload: &Bound<'py, PyAny>,
        key: Option<&Bound<'py, PyString>>,
        attributes: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Receipt> {
        let batch = arguments::single(payload, key, attributes)?;
        slf.as_super().get().submit_with_receipt(slf.py(), batch, only_id)
    }

    /// The same for many records; the receipt's result is the list of their ids.
    #[pyo3(signature = (payloads, keys = None, attributes = None))]
    fn submit_many<'py>(
        slf: Bound<'py, Self>,
        payloads: &Bound<'py, PyAny>,
        keys: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Receipt> {
        let batch = arguments::batch(payloads, keys, attributes)?;
        slf.as_super().get().submit_with_receipt(slf.py(), batch, all_ids)
    }
}

handle::blocks!(ProducerBase, open, leave: Producer, SyncProducer);
