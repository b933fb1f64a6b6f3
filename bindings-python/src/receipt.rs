//! `Receipt`: the pending result of an append in the blocking API.

use crate::{
    blocking::ResultSlot,
    caller::Caller,
    durations::{self, Seconds},
    errors,
    fork_guard::ForkGuard,
    gate,
    lazy_handle::LazyHandle,
};
use hstreamdb::{
    AppendOutcome, Posted, Producer, ProducerBuilder, Receipt as CoreReceipt,
    bindings::{
        end_linger, handlers::PendingAppends, mark_seen, poll_receipt, receipt_result, share_receipt,
    },
};
use pyo3::{exceptions::PyTimeoutError, prelude::*, sync::PyOnceLock};
use std::{
    sync::{Arc, OnceLock, Weak},
    task::{Poll, Waker},
    time::Duration,
};

/// Converts an append outcome to a Python value.
pub type Convert = fn(Python<'_>, AppendOutcome) -> PyResult<Py<PyAny>>;

type ProducerSlot = LazyHandle<ProducerBuilder, Producer>;

/// The part that all receipts of a producer share. It does not keep the producer alive.
pub struct Issuer {
    caller: Caller,
    producer: Weak<ProducerSlot>,
}

impl Issuer {
    pub fn new(caller: &Caller, producer: &Arc<ProducerSlot>) -> Arc<Self> {
        Arc::new(Issuer { caller: caller.clone(), producer: Arc::downgrade(producer) })
    }

    fn producer(&self) -> Option<Producer> {
        self.producer.upgrade()?.get().ok()
    }
}

/// The pending result of `SyncProducer.submit`, `submit_many` or `append_nowait`. `result()` waits for it.
///
/// Dropping a receipt does not cancel the append. Threads can share it.
#[pyclass(frozen, module = "hstreamdb.sync")]
pub struct Receipt {
    issuer: Arc<Issuer>,
    source: ForkGuard<Source>,
    /// The handle for withdrawing a [`Source::Call`].
    posted: Option<Box<ForkGuard<Posted>>>,
    convert: Convert,
    /// The value or exception, converted on first access.
    result: PyOnceLock<Result<Py<PyAny>, Box<PyErr>>>,
}

/// Where the outcome arrives.
enum Source {
    /// The completion of a call fills this slot.
    Call(Arc<ResultSlot<AppendOutcome>>),
    /// One record shares the result of its batch. The slot is created when the first thread waits.
    Record(CoreReceipt, OnceLock<Arc<ResultSlot<()>>>),
}

impl Source {
    /// Waits for the outcome; returns `false` on timeout.
    fn wait(&self, py: Python<'_>, timeout: Option<Duration>) -> PyResult<bool> {
        match self {
            Source::Call(slot) => slot.wait(py, timeout),
            Source::Record(receipt, slot) => {
                let slot = slot.get_or_init(Arc::default);
                Ok(poll_receipt(receipt, &slot.clone().into()).is_ready() || slot.wait(py, timeout)?)
            }
        }
    }

    fn share(&self) -> Source {
        match self {
            Source::Call(slot) => Source::Call(slot.clone()),
            Source::Record(receipt, slot) => {
                Source::Record(share_receipt(receipt), slot.get_or_init(Arc::default).clone().into())
            }
        }
    }

    /// Returns the errors of the append, without its ids, if it is resolved.
    fn poll(&self, waker: Option<&Waker>) -> Option<AppendOutcome> {
        let errors = match self {
            Source::Call(slot) => {
                waker.into_iter().for_each(|waker| slot.register(waker));
                slot.value().as_ref()?.errors.clone()
            }
            Source::Record(receipt, slot) => {
                if let Some(waker) = waker {
                    let slot = slot.get_or_init(Arc::default);
                    slot.register(waker);
                    let _ = poll_receipt(receipt, &slot.clone().into());
                }
                receipt_result(receipt)?.err().map(|error| (0..1, error)).into_iter().collect()
            }
        };
        Some(AppendOutcome { ids: Vec::new(), errors })
    }

    fn take(&self) -> AppendOutcome {
        match self {
            // An outcome without ids stays in the slot, where it marks the append as done.
            Source::Call(slot) => slot.value().as_mut().map_or_else(AppendOutcome::default, |outcome| {
                AppendOutcome { ids: std::mem::take(&mut outcome.ids), errors: outcome.errors.clone() }
            }),
            Source::Record(receipt, _) => match receipt_result(receipt) {
                Some(Ok(id)) => AppendOutcome { ids: vec![Some(id)], errors: Vec::new() },
                Some(Err(error)) => AppendOutcome { ids: vec![None], errors: vec![(0..1, error)] },
                None => AppendOutcome::default(),
            },
        }
    }
}

/// The receipts that a handler has returned, for the core to wait on. It holds no Python object.
pub struct ReturnedReceipts {
    /// The first one is last.
    pending: Vec<(Source, Weak<ProducerSlot>)>,
    error: Option<hstreamdb::Error>,
}

impl ReturnedReceipts {
    /// Fails for a receipt of the parent process.
    pub fn new(receipts: &[Bound<'_, Receipt>]) -> PyResult<Self> {
        let pending = receipts.iter().rev().map(|receipt| {
            let Receipt { issuer, source, .. } = receipt.get();
            issuer.caller.check(receipt.py()).map(|()| (source.share(), issuer.producer.clone()))
        });
        Ok(ReturnedReceipts { pending: pending.collect::<PyResult<_>>()?, error: None })
    }
}

impl PendingAppends for ReturnedReceipts {
    fn poll(&mut self, waker: Option<&Waker>) -> Poll<hstreamdb::Result<()>> {
        while let Some((source, producer)) = self.pending.last() {
            let Some(outcome) = source.poll(waker) else {
                if let Some(slot) = waker.and_then(|_| producer.upgrade()) {
                    // This thread may hold the GIL, so it must not wait for the producer's locks.
                    tokio::spawn(async move { slot.get().iter().for_each(end_linger) });
                }
                return Poll::Pending;
            };
            mark_seen(&outcome);
            self.error = self.error.take().or(outcome.errors.into_iter().next().map(|(_, error)| error));
            self.pending.pop();
        }
        Poll::Ready(self.error.take().map_or(Ok(()), Err))
    }
}

impl Receipt {
    /// Creates a receipt for the pending outcome of a call.
    pub fn new(issuer: &Arc<Issuer>, outcome: Arc<ResultSlot<AppendOutcome>>, convert: Convert) -> Self {
        Receipt::of(issuer, Source::Call(outcome), convert)
    }

    /// Wraps the core's receipt for one record.
    pub fn of_record(issuer: &Arc<Issuer>, receipt: CoreReceipt) -> Self {
        Receipt::of(issuer, Source::Record(receipt, OnceLock::new()), only_id)
    }

    fn of(issuer: &Arc<Issuer>, source: Source, convert: Convert) -> Self {
        Receipt {
            issuer: issuer.clone(),
            source: ForkGuard::new(source),
            posted: None,
            convert,
            result: PyOnceLock::new(),
        }
    }

    /// Lets the application withdraw the call.
    pub fn with_posted(self, posted: Posted) -> Self {
        Receipt { posted: Some(Box::new(ForkGuard::new(posted))), ..self }
    }

    /// Waits for the outcome and converts it.
    pub fn wait(
        &self,
        py: Python<'_>,
        timeout: Option<Duration>,
    ) -> PyResult<&Result<Py<PyAny>, Box<PyErr>>> {
        if let Some(result) = self.result.get(py) {
            return Ok(result);
        }
        if !self.done() {
            // In a forked child the outcome would never arrive.
            self.issuer.caller.check(py)?;
            if !self.source.wait(py, timeout)? {
                return Err(PyTimeoutError::new_err("the append is not resolved yet"));
            }
        }
        let _staying = gate::stay(py);
        Ok(self.result.get_or_init(py, || {
            let outcome = self.source.take();
            mark_seen(&outcome);
            (self.convert)(py, outcome).map_err(Box::new)
        }))
    }
}

#[pymethods]
impl Receipt {
    /// Waits for the append and returns the id (a list of ids for `submit_many`), or raises the append's error.
    ///
    /// Raises the built-in `TimeoutError` after `timeout` seconds. The append continues until `withdraw`. `done` tells
    /// this from an append that has failed with `hstreamdb.TimeoutError`.
    #[pyo3(signature = (timeout = None))]
    fn result(&self, py: Python<'_>, timeout: Option<Seconds>) -> PyResult<Py<PyAny>> {
        let timeout = durations::timeout(timeout)?;
        // Creating an id is cheaper than caching it, which releases the GIL.
        if let Source::Record(receipt, _) = &*self.source
            && let Some(Ok(id)) = receipt_result(receipt)
        {
            let _staying = gate::stay(py);
            return crate::record_id::make(py, id);
        }
        match self.wait(py, timeout)? {
            Ok(value) => Ok(value.clone_ref(py)),
            Err(error) => Err(error.clone_ref(py)),
        }
    }

    /// Waits for the append and returns its error, or `None`. Times out like `result`.
    #[pyo3(signature = (timeout = None))]
    fn exception(&self, py: Python<'_>, timeout: Option<Seconds>) -> PyResult<Option<Py<PyAny>>> {
        Ok(match self.wait(py, durations::timeout(timeout)?)? {
            Ok(_) => None,
            Err(error) => Some(error.clone_ref(py).into_value(py).into_any()),
        })
    }

    /// Returns whether the append is stored or has failed. Never blocks.
    fn done(&self) -> bool {
        match &*self.source {
            Source::Call(slot) if self.source.is_same_process() => slot.value().is_some(),
            Source::Call(slot) => slot.was_there(),
            Source::Record(receipt, _) => receipt_result(receipt).is_some(),
        }
    }

    /// Withdraws the append unless it was already sent. Never blocks.
    ///
    /// If it returns `True`, none of the records is or will be stored, and `result` raises `hstreamdb.CancelledError`.
    /// A named producer then stops.
    fn withdraw(&self, py: Python<'_>) -> PyResult<bool> {
        self.issuer.caller.check(py)?;
        Ok(match &*self.source {
            Source::Call(_) => {
                self.posted.as_ref().is_some_and(|posted| gate::detach(py, || posted.withdraw()))
            }
            Source::Record(receipt, _) => {
                let producer = self.issuer.producer();
                producer.is_some_and(|producer| gate::detach(py, || producer.withdraw(receipt)))
            }
        })
    }

    /// Sends the append without waiting for `batch_max_age_ms`.
    fn _end_linger(&self, py: Python<'_>) -> PyResult<()> {
        self.issuer.caller.check(py)?;
        if let Some(producer) = self.issuer.producer() {
            gate::detach(py, || end_linger(&producer));
        }
        Ok(())
    }

    fn __repr__(&self) -> &'static str {
        if self.done() { "<Receipt: resolved>" } else { "<Receipt: pending>" }
    }
}

/// The id of a single record.
pub fn only_id(py: Python<'_>, outcome: AppendOutcome) -> PyResult<Py<PyAny>> {
    if let Some(Some(id)) = outcome.ids.first() {
        return crate::record_id::make(py, *id);
    }
    match outcome.into_result() {
        Err(error) => Err(errors::raise(py, &error)),
        Ok(_) => Err(no_outcome(py)),
    }
}

/// Returns the list of ids, or the first error. The error's `ids` has `None` for each failed record, and its `errors`
/// lists every failed range.
pub fn all_ids(py: Python<'_>, outcome: AppendOutcome) -> PyResult<Py<PyAny>> {
    let mut maker = crate::record_id::TupleFactory::new(py)?;
    let mut ids = Vec::with_capacity(outcome.ids.len());
    for id in &outcome.ids {
        ids.push(id.map(|id| maker.make(py, id)).transpose()?);
    }
    let Some(error) = bulk_error(py, &outcome.errors, outcome.may_have_been_applied())? else {
        if ids.iter().any(Option::is_none) {
            return Err(no_outcome(py));
        }
        return Ok(pyo3::types::PyList::new(py, ids)?.into_any().unbind());
    };
    error.value(py).setattr("ids", pyo3::types::PyList::new(py, ids)?)?;
    Err(error)
}

/// Returns the error of a whole call, if records have failed. Each of its `errors` describes only its own range.
pub fn bulk_error(
    py: Python<'_>,
    failures: &[(std::ops::Range<usize>, hstreamdb::Error)],
    may_have_been_applied: bool,
) -> PyResult<Option<PyErr>> {
    let Some((_, first)) = failures.first() else { return Ok(None) };
    let ranges = pyo3::types::PyList::empty(py);
    for (range, error) in failures {
        ranges.append((range.start, range.end, errors::raise(py, error).into_value(py)))?;
    }
    let error = errors::raise(py, &first.clone().with_may_have_been_applied(may_have_been_applied));
    error.value(py).setattr("errors", ranges)?;
    Ok(Some(error))
}

fn no_outcome(py: Python<'_>) -> PyErr {
    let error = hstreamdb::Error::new(hstreamdb::ErrorKind::Internal, "append")
        .with_message("a record ended without an id and without an error")
        .with_may_have_been_applied(true);
    errors::raise(py, &error)
}
