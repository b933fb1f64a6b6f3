//! The `Producer` and `SyncProducer` classes.

use crate::{
    annotations::Annotations,
    append_loop, arguments,
    blocking::ResultSlot,
    bridge::Promise,
    caller::Caller,
    codec::Codec,
    durations::{self, Seconds},
    errors,
    fork_guard::ForkGuard,
    gate, handle,
    keys::Key,
    lazy_handle::LazyHandle,
    listener::{Callback, Listener},
    posting::{Post, Single, withdraw_on_cancel},
    receipt::{Convert, Issuer, Receipt, all_ids, only_id},
    reports,
    sequences::{sequence_of, with_sequences},
    tracer::Append,
    unseen::Failures,
    unsent,
};
use hstreamdb::bindings::declared::{TargetLookup, target_lookup};
use hstreamdb::{
    AppendOutcome, CloseReport, Completion, ErrorKind, Posted, Producer as CoreProducer, ProducerBuilder,
    RecordBatch,
    bindings::{
        CallFailures, close_unlogged, mark_seen, post_batch, post_now, stop_if_named, try_append_view,
        unseen_failures,
    },
};
use pyo3::{IntoPyObjectExt, PyTraverseError, PyVisit, prelude::*, types::PyTuple};
use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

/// How long leaving the `with` block waits for records in flight.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Base class of `Producer` and `SyncProducer`.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Producer")]
pub struct ProducerBase {
    slot: ForkGuard<Arc<LazyHandle<ProducerBuilder, CoreProducer>>>,
    pub(crate) caller: Caller,
    pub(crate) stream: String,
    pub(crate) declaration: ForkGuard<Arc<TargetLookup>>,
    codec: Option<Codec>,
    on_batch: Callback,
    /// Calls `on_batch`. Set when the producer opens.
    listener: OnceLock<Listener>,
    issuer: Arc<Issuer>,
    /// Set on first use.
    opened: ForkGuard<OnceLock<OpenProducer>>,
    /// Whether the program has called `close`, whose report counts the failures.
    has_report: AtomicBool,
}

/// The state of an open producer, which an append reads without a lock.
struct OpenProducer {
    core: CoreProducer,
    failures: Arc<Failures>,
}

impl Drop for ProducerBase {
    fn drop(&mut self) {
        // The core logs the failures that remain unseen.
        if let Some(failures) = self.failures().filter(|_| self.opened.is_same_process()) {
            gate::attach(|py| failures.check_futures(py));
        }
    }
}

/// Appends records to one stream. Open it with `async with` or `await`.
///
/// The end of the block closes it, and raises the first failure that no awaited append, `flush` or `on_batch` has
/// reported. If another exception is leaving the block, the failure is logged instead.
#[pyclass(frozen, extends = ProducerBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Producer;

/// Appends records to one stream. Open it with `with` or `open`.
///
/// The end of the block closes it, and raises the first failure that no receipt, `flush` or `on_batch` has reported.
/// If another exception is leaving the block, the failure is logged instead.
#[pyclass(frozen, extends = ProducerBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncProducer;

impl ProducerBase {
    /// A producer that is not open yet.
    pub fn make(
        py: Python<'_>,
        builder: ProducerBuilder,
        client: &hstreamdb::Client,
        caller: &Caller,
        stream: &str,
        codec: Option<Codec>,
        on_batch: Option<Py<PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let slot = Arc::new(LazyHandle::new("producer", "open", caller, builder));
        let base = ProducerBase {
            issuer: Issuer::new(caller, &slot),
            slot: ForkGuard::new(slot),
            caller: caller.clone(),
            stream: stream.to_owned(),
            declaration: ForkGuard::new(Arc::new(target_lookup(client, stream))),
            codec,
            on_batch: Callback::new(on_batch),
            listener: OnceLock::new(),
            opened: ForkGuard::new(OnceLock::new()),
            has_report: AtomicBool::new(false),
        };
        handle::make(py, base, caller, Producer, SyncProducer)
    }

    pub(crate) fn core(&self, py: Python<'_>) -> PyResult<CoreProducer> {
        self.core_ref(py).cloned()
    }

    fn core_ref(&self, py: Python<'_>) -> PyResult<&CoreProducer> {
        self.caller.check(py)?;
        if let Some(opened) = self.opened.get() {
            return Ok(&opened.core);
        }
        let core = self.slot.get().map_err(|error| errors::raise(py, &error))?;
        let opened = self
            .opened
            .get_or_init(|| OpenProducer { failures: Failures::new(py, unseen_failures(&core)), core });
        unsent::watch(py, &opened.core)?;
        Ok(&opened.core)
    }

    fn failures(&self) -> Option<&Arc<Failures>> {
        self.opened.get().map(|opened| &opened.failures)
    }

    /// Stops a named producer, because valid records were refused with `error`.
    fn stop_if_named(&self, py: Python<'_>, error: &PyErr) {
        if let Ok(producer) = self.core(py) {
            stop_if_named(&producer, error);
        }
    }

    /// Converts the sequence number of an append.
    pub(crate) fn sequence(&self, given: Option<&Bound<'_, PyAny>>) -> PyResult<Option<u64>> {
        let Some(given) = given else { return Ok(None) };
        sequence_of(given).map(Some).inspect_err(|error| self.stop_if_named(given.py(), error))
    }

    /// Adds the sequence numbers and the annotations to the converted records of a bulk append.
    fn completed(
        &self,
        batch: PyResult<RecordBatch>,
        sequences: Option<&Bound<'_, PyAny>>,
        annotations: Annotations<'_, '_>,
    ) -> PyResult<RecordBatch> {
        let batch = batch.and_then(|batch| annotations.for_many(batch));
        let Some(sequences) = sequences else { return batch };
        let numbered = batch.and_then(|batch| with_sequences(batch, sequences));
        numbered.inspect_err(|error| self.stop_if_named(sequences.py(), error))
    }

    /// Closes the producer. With `logs_unseen`, the core logs the failures that the program can no longer see.
    fn close_with<'py>(
        &self,
        py: Python<'py>,
        timeout: Duration,
        logs_unseen: bool,
        convert: impl FnOnce(Python<'_>, CloseReport) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> PyResult<Bound<'py, PyAny>> {
        let slot = self.slot.clone();
        let listener = self.listener.get().cloned();
        let close = async move {
            let Some(producer) = slot.closing() else { return Ok(CloseReport::default()) };
            let report = if logs_unseen {
                producer.close(timeout).await?
            } else {
                close_unlogged(&producer, timeout).await
            };
            if let Some(listener) = listener {
                listener.end();
            }
            Ok(report)
        };
        let closed = self.caller.call(py, close, convert);
        self.caller.flush_spans(py)?;
        closed
    }

    /// Closes the producer at the end of a `with` block, and reports the failures that the program has not seen.
    fn leave<'py>(&self, py: Python<'py>, exception: &Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyAny>> {
        let closed = self.close_with(py, CLOSE_TIMEOUT, false, |py, _| Ok(py.None()))?;
        let Some(failures) = self.failures().cloned() else { return Ok(closed) };
        let _staying = gate::stay(py);
        let may_raise = exception.iter().all(|part| part.is_none()) && !self.has_report.load(Relaxed);
        if self.caller.is_blocking() {
            return failures.report(py, may_raise).map(|()| closed);
        }
        let report = BlockEnd { failures: ForkGuard::new(failures), may_raise };
        py.import("hstreamdb._leaving")?.call_method1("leave", (closed, report))
    }

    /// Returns the caller's awaitable or receipt, and the completion that resolves it through `convert`.
    ///
    /// `waits` is whether a blocking caller waits for the receipt itself.
    fn answer<'py>(
        &self,
        py: Python<'py>,
        convert: Convert,
        waits: bool,
    ) -> PyResult<(Answer<'py>, Completion)> {
        if self.caller.is_blocking() {
            let (receipt, done) = receipt(&self.issuer, convert, waits);
            return Ok((Answer::Receipt(receipt), done));
        }
        let (promise, awaitable) = Promise::new(py)?;
        let failures = self.failures().cloned();
        let done = Box::new(move |outcome: AppendOutcome| {
            promise.resolve_with_future(move |future| {
                if let Some(failures) = failures.filter(|_| !outcome.errors.is_empty()) {
                    failures.watch(future, &outcome)?;
                }
                convert(future.py(), outcome)
            });
        });
        Ok((Answer::Awaitable(awaitable), done))
    }

    /// Posts records to the core, in a span if tracing is on.
    fn send<R: Post>(
        &self,
        py: Python<'_>,
        producer: &CoreProducer,
        records: R,
        done: Completion,
    ) -> PyResult<Posted> {
        if self.caller.tracer().is_none() {
            return Ok(gate::detach(py, || records.post(producer, done)));
        }
        let (batch, done) = self.traced(py, records.into_batch(), R::APPEND, done)?;
        Ok(gate::detach(py, || post_batch(producer, batch, done)))
    }

    /// If tracing is on, starts a span that the returned completion ends.
    fn traced(
        &self,
        py: Python<'_>,
        batch: RecordBatch,
        append: Append,
        done: Completion,
    ) -> PyResult<(RecordBatch, Completion)> {
        let Some(tracer) = self.caller.tracer() else { return Ok((batch, done)) };
        let (traced, span) = tracer.start_send(py, &self.stream, &batch, append)?;
        let batch = traced.with_sequences(batch.sequences().iter().copied());
        let done = move |outcome| {
            span.end(Ok(&outcome));
            done(outcome);
        };
        Ok((batch, Box::new(done)))
    }

    /// Submits a batch in call order. Returns an awaitable, or the converted outcome if blocking.
    fn submit<'py>(
        &self,
        py: Python<'py>,
        records: impl Post,
        producer: &CoreProducer,
        convert: Convert,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (answer, done) = self.answer(py, convert, true)?;
        let posted = self.send(py, producer, records, done)?;
        match answer {
            Answer::Receipt(receipt) => {
                let waited = receipt.wait(py, None);
                if waited.is_err() {
                    gate::detach(py, || posted.withdraw());
                }
                let result = waited?;
                self.caller.flush_spans(py)?;
                match result {
                    Ok(value) => Ok(value.clone_ref(py).into_bound(py)),
                    Err(error) => Err(error.clone_ref(py)),
                }
            }
            Answer::Awaitable(awaitable) => {
                withdraw_on_cancel(&awaitable, posted)?;
                Ok(awaitable)
            }
        }
    }

    /// Submits a batch and blocks for buffer space, but not for the outcome.
    fn submit_with_receipt(&self, py: Python<'_>, records: impl Post, convert: Convert) -> PyResult<Receipt> {
        let producer = self.core(py)?;
        let (receipt, done) = receipt(&self.issuer, convert, false);
        let posted = self.send(py, &producer, records, done)?;
        if posted.accepted().is_none() {
            let accepted = posted.clone();
            let waited = self.caller.call_none(py, async move {
                // The receipt reports a rejection.
                let _ = accepted.wait().await;
                Ok(())
            });
            if waited.is_err() {
                gate::detach(py, || posted.withdraw());
            }
            waited?;
        }
        Ok(receipt.with_posted(posted))
    }
}

/// The pending outcome of an append, for a blocking or an asyncio caller.
enum Answer<'py> {
    Receipt(Receipt),
    Awaitable(Bound<'py, PyAny>),
}

/// Reports the unseen failures at the end of an `async with` block.
#[pyclass(frozen, module = "hstreamdb._native")]
struct BlockEnd {
    failures: ForkGuard<Arc<Failures>>,
    may_raise: bool,
}

#[pymethods]
impl BlockEnd {
    fn __call__(&self, py: Python<'_>) -> PyResult<()> {
        let _staying = gate::stay(py);
        self.failures.report(py, self.may_raise)
    }
}

/// If the receipt `is_awaited`, its failures count as seen at once: another thread may leave the block first.
fn receipt(issuer: &Arc<Issuer>, convert: Convert, is_awaited: bool) -> (Receipt, Completion) {
    let outcome = Arc::new(ResultSlot::default());
    let receipt = Receipt::new(issuer, outcome.clone(), convert);
    let done = move |resolved| {
        if is_awaited {
            mark_seen(&resolved);
        }
        outcome.put(resolved);
    };
    (receipt, Box::new(done))
}

#[allow(clippy::too_many_arguments)]
#[pymethods]
impl ProducerBase {
    /// Name of the stream.
    #[getter]
    fn stream(&self) -> &str {
        &self.stream
    }

    /// Looks up the stream's shards and returns the open producer.
    ///
    /// Raises `NotFoundError` for an unknown stream, `UnavailableError`, `TimeoutError` or `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        let this = slf.get();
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

    /// Appends one record and returns its id once it is stored.
    ///
    /// A bytes-like or `str` payload is a raw record, and a dict is a structured record. `key` is a string, an integer
    /// or a UUID. `attributes` is a mapping or pairs of strings.
    ///
    /// A `ReceivedRecord` keeps its kind, and also its key and attributes unless you override them.
    /// A producer with a codec encodes every other value with it. A producer with a `name` needs an increasing
    /// `sequence` number for each record.
    ///
    /// Records with the same `key` and `idempotency_key` are stored once within the stream's window, which is two
    /// minutes unless set. The id of a repeat has `is_duplicate`. Subscriptions deliver the record no earlier than the
    /// `datetime` in `deliver_at`, or than `delay` seconds after it is stored.
    ///
    /// For throughput, use `append_many`, or append many times before awaiting: records in flight share batches.
    ///
    /// Within a shard, records are stored in call order. Cancellation withdraws the record unless it was already
    /// sent.
    ///
    /// Raises `InvalidArgumentError` (code 207) if the record is too large, `OverloadedError` if the buffer is full,
    /// `OutcomeUnknownError` if the record may or may not be stored, `NotFoundError` if the stream was deleted,
    /// `TimeoutError` after `delivery_timeout_ms`, or `ClosedError`.
    #[pyo3(signature = (payload, key = None, attributes = None, *, sequence = None, idempotency_key = None, deliver_at = None, delay = None))]
    fn append<'py>(
        &self,
        py: Python<'py>,
        payload: &Bound<'py, PyAny>,
        key: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        sequence: Option<&Bound<'py, PyAny>>,
        idempotency_key: Option<&Bound<'py, PyAny>>,
        deliver_at: Option<&Bound<'py, PyAny>>,
        delay: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let sequence = self.sequence(sequence)?;
        let annotations = Annotations { idempotency_key, deliver_at, delay };
        arguments::with_single(self.codec.as_ref(), payload, key, attributes, |record| {
            append_loop::begin(py);
            self.submit(py, Single::new(record, sequence, annotations)?, self.core_ref(py)?, append_loop::end)
        })
    }

    /// Like `append`, but raises `OverloadedError` instead of waiting for buffer space.
    ///
    /// Prefer `append`. Use this call if the program drops records under overload.
    ///
    /// With `hstreamdb.sync` it returns a `Receipt` instead of waiting for the outcome.
    #[pyo3(signature = (payload, key = None, attributes = None, *, sequence = None, idempotency_key = None, deliver_at = None, delay = None))]
    fn append_nowait<'py>(
        &self,
        py: Python<'py>,
        payload: &Bound<'py, PyAny>,
        key: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        sequence: Option<&Bound<'py, PyAny>>,
        idempotency_key: Option<&Bound<'py, PyAny>>,
        deliver_at: Option<&Bound<'py, PyAny>>,
        delay: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let batch = arguments::single(self.codec.as_ref(), payload, key, attributes)?;
        let batch = Annotations { idempotency_key, deliver_at, delay }.for_one(batch)?;
        let batch = batch.with_sequences(self.sequence(sequence)?);
        let producer = self.core(py)?;
        let (answer, done) = self.answer(py, only_id, false)?;
        let (batch, done) = self.traced(py, batch, Append::Single, done)?;
        match (gate::detach(py, || post_now(&producer, &batch, done)), answer) {
            (Ok(posted), Answer::Receipt(receipt)) => receipt.with_posted(posted).into_bound_py_any(py),
            (Ok(posted), Answer::Awaitable(awaitable)) => {
                withdraw_on_cancel(&awaitable, posted).map(|()| awaitable)
            }
            (Err((error, done)), answer) => {
                if error.kind() == ErrorKind::Overloaded {
                    stop_if_named(&producer, &error);
                }
                if let Answer::Awaitable(awaitable) = answer {
                    // The caller never gets this future: cancelled, it takes whatever the completion reports silently.
                    awaitable.call_method0("cancel")?;
                }
                done(AppendOutcome { ids: vec![None], errors: vec![(0..1, error.clone())] });
                Err(errors::raise(py, &error))
            }
        }
    }

    /// Appends records in order and returns their ids once all are stored. This is the fastest way to append.
    ///
    /// `keys` is one key per payload, one key for all, or `None`. `attributes` is one mapping per payload, one for
    /// all, or `None`. `sequences` is one number per payload, such as a `range`, for a producer with a `name`.
    /// `idempotency_keys` has a key or `None` for each payload. `deliver_at` and `delay` are one per payload, or one
    /// for all.
    ///
    /// Raises the errors of `append`. If only some records fail, it raises the error of the first. Its `ids` has the id
    /// of each stored record and `None` for the others. Its `errors` is a list of `(start, end, error)`.
    #[pyo3(signature = (payloads, keys = None, attributes = None, *, sequences = None, idempotency_keys = None, deliver_at = None, delay = None))]
    fn append_many<'py>(
        &self,
        py: Python<'py>,
        payloads: &Bound<'py, PyAny>,
        keys: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        sequences: Option<&Bound<'py, PyAny>>,
        idempotency_keys: Option<&Bound<'py, PyAny>>,
        deliver_at: Option<&Bound<'py, PyAny>>,
        delay: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let batch = arguments::batch(self.codec.as_ref(), payloads, keys, attributes);
        let annotations = Annotations { idempotency_key: idempotency_keys, deliver_at, delay };
        let batch = self.completed(batch, sequences, annotations)?;
        self.submit(py, batch, &self.core(py)?, all_ids)
    }

    /// Sends all open batches and waits until every earlier record is stored or has failed.
    ///
    /// Raises the first failure.
    fn flush<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let producer = self.core(py)?;
        self.caller.call_none(py, async move { producer.flush().await })
    }

    /// Like `flush`, but only for the shard of `key`.
    ///
    /// Raises the first failure, or `RoutingError` if no shard covers the key.
    fn flush_key<'py>(&self, py: Python<'py>, key: Key) -> PyResult<Bound<'py, PyAny>> {
        let producer = self.core(py)?;
        self.caller.call_none(py, async move { producer.flush_key(&key.0).await })
    }

    /// Like `flush`, but only for one shard.
    ///
    /// Raises the first failure, or `RoutingError` if the stream has no such shard.
    fn flush_shard<'py>(&self, py: Python<'py>, shard_id: u64) -> PyResult<Bound<'py, PyAny>> {
        let producer = self.core(py)?;
        self.caller.call_none(py, async move { producer.flush_shard(shard_id).await })
    }

    /// Internal: whether `_post` can take the records of several calls. Otherwise one misfit would fail all of them.
    fn _merges_calls(&self, py: Python<'_>) -> PyResult<bool> {
        let producer = self.core(py)?;
        Ok(gate::detach(py, || producer.for_merged_calls().is_some()))
    }

    /// Internal: appends records and waits only until the buffer accepts them. `on_batch` reports the outcome.
    ///
    /// `tag` is a non-zero number that identifies these records in `BatchReport.parts`. A record that joins no batch
    /// gets its own report.
    ///
    /// Raises `OverloadedError`, `ClosedError`, or `InvalidArgumentError` for a record that exceeds the flow-control
    /// limit. A failed call is partly appended only if its total size exceeds that limit; `on_batch` reports that part.
    #[pyo3(signature = (payloads, keys = None, *, tag))]
    fn _post<'py>(
        &self,
        py: Python<'py>,
        payloads: &Bound<'py, PyAny>,
        keys: Option<&Bound<'py, PyAny>>,
        tag: u64,
    ) -> PyResult<Bound<'py, PyAny>> {
        let batch = arguments::batch(self.codec.as_ref(), payloads, keys, None)?.with_tag(tag);
        let producer = self.core(py)?;
        self.caller.check_loop(py)?;
        let failures = Arc::new(CallFailures::default());
        let noted = failures.clone();
        // Submit now, so that the order of calls counts and not the order of awaits.
        let posted = self.send(py, &producer, batch, Box::new(move |outcome| noted.note(&outcome.errors)))?;
        if let Some(accepted) = posted.accepted() {
            return self.caller.ready_none(py, accepted.inspect_err(|_| failures.mark_seen()));
        }
        let waiting = posted.clone();
        let accepted = self
            .caller
            .call_none(py, async move { waiting.wait().await.inspect_err(|_| failures.mark_seen()) });
        match &accepted {
            Ok(awaitable) if !self.caller.is_blocking() => withdraw_on_cancel(awaitable, posted)?,
            Ok(_) => {}
            Err(_) => _ = gate::detach(py, || posted.withdraw()),
        }
        accepted
    }

    /// Stops accepting records and returns a `CloseReport`. Idempotent.
    ///
    /// Waits at most `timeout` seconds (default 30; `None`: unlimited) for records in flight, then abandons the rest.
    /// It does not raise for failed records: the report counts them, and those that the program never sees are logged.
    #[pyo3(signature = (timeout = Some(Seconds(30.0))))]
    fn close<'py>(&self, py: Python<'py>, timeout: Option<Seconds>) -> PyResult<Bound<'py, PyAny>> {
        let timeout = durations::time_limit(timeout)?;
        self.has_report.store(true, Relaxed);
        self.close_with(py, timeout, true, reports::close)
    }

    /// The number of unresolved records and their payload bytes, as `Pending`.
    #[getter]
    fn pending(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let producer = self.core(py)?;
        let pending = gate::detach(py, || producer.pending());
        reports::pending(py, pending.records, pending.bytes)
    }

    /// The highest sequence number that any shard has stored for the producer's name, or `None`.
    ///
    /// With several shards, lower numbers can be missing after an interrupted run.
    #[getter]
    fn last_sequence(&self, py: Python<'_>) -> PyResult<Option<u64>> {
        let producer = self.core(py)?;
        Ok(gate::detach(py, || producer.last_sequence()))
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        // An open producer must send and report its records even if it is unreachable from Python.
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

#[allow(clippy::too_many_arguments)]
#[pymethods]
impl SyncProducer {
    /// Appends one record and returns a `Receipt`. Waits for buffer space but not for the outcome, so consecutive
    /// records share a batch.
    ///
    /// Prefer `append`, or `append_many` for a list. Use `submit` if records arrive one at a time and a wait
    /// for each is too slow.
    #[pyo3(signature = (payload, key = None, attributes = None, *, sequence = None, idempotency_key = None, deliver_at = None, delay = None))]
    fn submit<'py>(
        slf: Bound<'py, Self>,
        payload: &Bound<'py, PyAny>,
        key: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        sequence: Option<&Bound<'py, PyAny>>,
        idempotency_key: Option<&Bound<'py, PyAny>>,
        deliver_at: Option<&Bound<'py, PyAny>>,
        delay: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Receipt> {
        let py = slf.py();
        let this = slf.as_super().get();
        let sequence = this.sequence(sequence)?;
        let annotations = Annotations { idempotency_key, deliver_at, delay };
        arguments::with_single(this.codec.as_ref(), payload, key, attributes, |record| {
            if this.caller.tracer().is_some() || sequence.is_some() || !annotations.is_empty() {
                return this.submit_with_receipt(py, Single::new(record, sequence, annotations)?, only_id);
            }
            // This short call keeps the GIL. A record that must wait or is rejected takes the general path.
            match try_append_view(this.core_ref(py)?, &record) {
                Ok(receipt) => Ok(Receipt::of_record(&this.issuer, receipt)),
                Err(_) => this.submit_with_receipt(py, Single::Plain(record), only_id),
            }
        })
    }

    /// Like `submit`, for many records. The receipt's result is the list of their ids.
    ///
    /// Prefer `append_many`. Use `submit_many` to prepare the next list while this one is stored.
    #[pyo3(signature = (payloads, keys = None, attributes = None, *, sequences = None, idempotency_keys = None, deliver_at = None, delay = None))]
    fn submit_many<'py>(
        slf: Bound<'py, Self>,
        payloads: &Bound<'py, PyAny>,
        keys: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        sequences: Option<&Bound<'py, PyAny>>,
        idempotency_keys: Option<&Bound<'py, PyAny>>,
        deliver_at: Option<&Bound<'py, PyAny>>,
        delay: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Receipt> {
        let this = slf.as_super().get();
        let batch = arguments::batch(this.codec.as_ref(), payloads, keys, attributes);
        let annotations = Annotations { idempotency_key: idempotency_keys, deliver_at, delay };
        this.submit_with_receipt(slf.py(), this.completed(batch, sequences, annotations)?, all_ids)
    }
}

handle::blocks!(ProducerBase, open, leave(exception): Producer, SyncProducer);
