//! Readers that the server keeps and that are polled.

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
use hstreamdb::{PolledReader as CoreReader, PolledReaderBuilder, bindings::Handout};
use pyo3::{
    IntoPyObjectExt,
    prelude::*,
    types::{PyList, PyTuple},
};
use std::sync::Arc;

/// What polled readers of both kinds are made of.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_PolledReader")]
pub struct PolledReaderBase {
    slot: ForkGuard<Arc<LazyHandle<PolledReaderBuilder, Handout<CoreReader>>>>,
    returned: ForkGuard<Arc<PendingBatches>>,
    caller: Caller,
    stream: String,
    shard_id: u64,
}

/// Reads one shard through a reader that the server keeps, one question at a time; opened by `async with`, or by awaiting it.
///
/// Nothing is read ahead. For everything else `Client.shard_reader` is faster and leaves nothing on the server.
#[pyclass(frozen, extends = PolledReaderBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct PolledReader;

/// Reads one shard through a reader that the server keeps, one question at a time; opened by `with`, or by `open`.
///
/// Nothing is read ahead. For everything else `SyncClient.shard_reader` is faster and leaves nothing on the server.
#[pyclass(frozen, extends = PolledReaderBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncPolledReader;

impl PolledReaderBase {
    /// A reader that is not open yet.
    pub fn make(
        py: Python<'_>,
        builder: PolledReaderBuilder,
        caller: &Caller,
        stream: &str,
        shard_id: u64,
    ) -> PyResult<Py<PyAny>> {
        let base = PolledReaderBase {
            slot: ForkGuard::new(Arc::new(LazyHandle::new("reader", "open", caller, builder))),
            returned: ForkGuard::new(Arc::default()),
            caller: caller.clone(),
            stream: stream.to_owned(),
            shard_id,
        };
        handle::make(py, base, caller, PolledReader, SyncPolledReader)
    }

    fn handout(&self, py: Python<'_>) -> PyResult<Handout<CoreReader>> {
        self.caller.check(py)?;
        self.slot.get().map_err(|error| errors::raise(py, &error))
    }

    fn pull<'py>(&self, py: Python<'py>, max_batches: u32) -> PyResult<Bound<'py, PyAny>> {
        let handout = self.handout(py)?;
        let some = async move { Ok(handout.read(max_batches).await) };
        cancel_safe::pull(py, &self.caller, &self.returned, some, |py, batches| {
            let batches = batches.iter().map(|batch| Py::new(py, ReceivedBatch::new(batch.clone(), None)));
            PyList::new(py, batches.collect::<PyResult<Vec<_>>>()?)?.into_py_any(py)
        })
    }
}

#[pymethods]
impl PolledReaderBase {
    /// Name of the stream.
    #[getter]
    fn stream(&self) -> &str {
        &self.stream
    }

    /// The shard that is read.
    #[getter]
    fn shard_id(&self) -> u64 {
        self.shard_id
    }

    /// Creates the reader on the server and gives it back. What "latest" means is fixed here.
    ///
    /// Raises `AlreadyExistsError` for a reader id that is taken, `NotFoundError` for an unknown shard,
    /// `InvalidArgumentError`, `UnavailableError`, `TimeoutError`, `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let this = slf.get();
        handle::open(&slf, &this.caller, &this.slot, |builder| {
            Ok(async move { builder.open().await.map(Handout::new) })
        })
    }

    /// A list of up to `max_batches` batches that follow what was given last; empty when nothing came within `timeout_ms`.
    /// Cancelling it, or a timeout around it, loses nothing.
    ///
    /// Raises `InvalidArgumentError` for 0 batches, `NotFoundError` when the shard is gone, `UnavailableError`,
    /// `TimeoutError`, `ClosedError`. The reader goes on where it was when it is read again.
    #[pyo3(signature = (max_batches = 1))]
    fn read(slf: Bound<'_, Self>, max_batches: u32) -> PyResult<Bound<'_, PyAny>> {
        let (py, this) = (slf.py(), slf.get());
        if this.caller.is_blocking() {
            return this.pull(py, max_batches);
        }
        cancel_safe::arrive(slf.as_any(), max_batches)
    }

    fn _pull<'py>(&self, py: Python<'py>, max_batches: u32) -> PyResult<Bound<'py, PyAny>> {
        self.pull(py, max_batches)
    }

    /// Where this reader is: behind every batch that `read` gave. Other readers can go on from there, too.
    #[getter]
    fn position(&self, py: Python<'_>) -> PyResult<StreamPosition> {
        Ok(StreamPosition::from_core(self.handout(py)?.position()))
    }

    /// The id the server knows the reader by now; another one whenever it had to be created anew. `None` while it has none.
    #[getter]
    fn reader_id(&self, py: Python<'_>) -> PyResult<Option<String>> {
        Ok(self.handout(py)?.source().reader_id())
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

    /// Ends reading and deletes the reader on the server. May be called again, also after an error.
    ///
    /// Raises when it could not be deleted: the text names the id that is left on the server.
    fn close<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (slot, returned) = (self.slot.clone(), self.returned.clone());
        self.caller.call_none(py, async move {
            let Some(handout) = slot.closing() else { return Ok(()) };
            handout.close();
            returned.close();
            handout.source().close().await
        })
    }

    fn __repr__(&self) -> String {
        format!("<PolledReader of stream {:?} shard {}>", self.stream, self.shard_id)
    }
}

handle::blocks!(PolledReaderBase, open, close: PolledReader, SyncPolledReader);
cancel_safe::arrivals!(PolledReaderBase);
