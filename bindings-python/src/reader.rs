//! Readers: records from a position, without a subscription and without acks.

use crate::{
    batch::ReceivedBatch,
    caller::Caller,
    cancel_safe::{self, PendingBatches},
    errors,
    fork_guard::ForkGuard,
    handle,
    lazy_handle::LazyHandle,
    position::StreamPosition,
    resources,
};
use hstreamdb::{Reader as CoreReader, ReaderBuilder, bindings::Handout};
use pyo3::{
    IntoPyObjectExt,
    exceptions::{PyStopAsyncIteration, PyStopIteration},
    prelude::*,
    types::{PyList, PyTuple},
};
use std::sync::Arc;

/// What readers of both kinds are made of.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Reader")]
pub struct ReaderBase {
    slot: ForkGuard<Arc<LazyHandle<ReaderBuilder, Handout<CoreReader>>>>,
    returned: ForkGuard<Arc<PendingBatches>>,
    caller: Caller,
    stream: String,
}

/// Reads a shard, a stream or a key from a position, without a subscription; opened by `async with`, or by awaiting it.
///
/// It goes on by itself after a lost connection, without a repeat and without a hole.
#[pyclass(frozen, extends = ReaderBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Reader;

/// Reads a shard, a stream or a key from a position, without a subscription; opened by `with`, or by `open`.
///
/// It goes on by itself after a lost connection, without a repeat and without a hole.
#[pyclass(frozen, extends = ReaderBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncReader;

impl ReaderBase {
    /// A reader that is not open yet.
    pub fn make(
        py: Python<'_>,
        builder: ReaderBuilder,
        caller: &Caller,
        stream: &str,
    ) -> PyResult<Py<PyAny>> {
        let base = ReaderBase {
            slot: ForkGuard::new(Arc::new(LazyHandle::new("reader", "open", caller, builder))),
            returned: ForkGuard::new(Arc::default()),
            caller: caller.clone(),
            stream: stream.to_owned(),
        };
        handle::make(py, base, caller, Reader, SyncReader)
    }

    fn handout(&self, py: Python<'_>) -> PyResult<Handout<CoreReader>> {
        self.caller.check(py)?;
        self.slot.get().map_err(|error| errors::raise(py, &error))
    }

    fn pull<'py>(
        &self,
        py: Python<'py>,
        at_end: fn(Python<'_>) -> PyResult<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let handout = self.handout(py)?;
        let next = async move { Ok(handout.next().await) };
        cancel_safe::pull(py, &self.caller, &self.returned, next, move |py, batches| match batches.first() {
            Some(batch) => ReceivedBatch::new(batch.clone(), None).into_py_any(py),
            None => at_end(py),
        })
    }
}

#[pymethods]
impl ReaderBase {
    /// Name of the stream.
    #[getter]
    fn stream(&self) -> &str {
        &self.stream
    }

    /// Opens the reader and gives it back. What "latest" means, and where a time ends the read, is fixed here.
    ///
    /// Raises `NotFoundError` for an unknown stream or shard, `InvalidArgumentError` for a position or record id of other
    /// shards and bounds that contradict each other, `UnavailableError`, `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let this = slf.get();
        handle::open(&slf, &this.caller, &this.slot, |builder| {
            Ok(async move { builder.open().await.map(Handout::new) })
        })
    }

    /// The next batch, or `None` at the end (`until` or `max_batches` reached) and after `close`. Cancelling it, or a timeout
    /// around it, loses nothing.
    ///
    /// Raises `NotFoundError`, `InvalidArgumentError`, or `UnavailableError` after a minute without the cluster, once;
    /// `TimeoutError` when `timeout_ms` is set and nothing came in time: the reader goes on then.
    fn next_batch(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        if slf.get().caller.is_blocking() {
            return slf.get().pull(py, |py| Ok(py.None()));
        }
        cancel_safe::arrive(slf.as_any(), false)
    }

    fn _pull<'py>(&self, py: Python<'py>, iterating: bool) -> PyResult<Bound<'py, PyAny>> {
        self.pull(py, if iterating { |_| Err(PyStopAsyncIteration::new_err(())) } else { |py| Ok(py.None()) })
    }

    /// Where this reader is: behind every batch that `next_batch` or the iteration gave. A reader opened `from_` it gives what
    /// follows. A batch whose caller stopped waiting counts as not given: it comes with the next call.
    #[getter]
    fn position(&self, py: Python<'_>) -> PyResult<StreamPosition> {
        Ok(StreamPosition::from_core(self.handout(py)?.position()))
    }

    /// What was missing so far and was passed over: the newest 100 `ReadGap`, oldest first.
    #[getter]
    fn gaps<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        resources::gaps(py, &self.handout(py)?.source().gaps())
    }

    /// How many gaps there were so far.
    #[getter]
    fn gap_count(&self, py: Python<'_>) -> PyResult<u64> {
        Ok(self.handout(py)?.source().gap_count())
    }

    /// Ends reading. May be called again.
    fn close<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (slot, returned) = (self.slot.clone(), self.returned.clone());
        self.caller.call_none(py, async move {
            if let Some(handout) = slot.closing() {
                handout.close();
                returned.close();
                handout.source().close();
            }
            Ok(())
        })
    }

    fn __repr__(&self) -> String {
        format!("<Reader of stream {:?}>", self.stream)
    }
}

#[pymethods]
impl Reader {
    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        cancel_safe::arrive(slf.as_any(), true)
    }
}

#[pymethods]
impl SyncReader {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        slf.as_super().get().pull(slf.py(), |_| Err(PyStopIteration::new_err(())))
    }
}

handle::blocks!(ReaderBase, open, close: Reader, SyncReader);
cancel_safe::arrivals!(ReaderBase);
