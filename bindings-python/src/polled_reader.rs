//! The `PolledReader` and `SyncPolledReader` classes.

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
use hstreamdb::{PolledReader as CoreReader, PolledReaderBuilder, bindings::CancelSafe};
use pyo3::{
    IntoPyObjectExt,
    prelude::*,
    types::{PyList, PyTuple},
};
use std::sync::Arc;

/// Base class of `PolledReader` and `SyncPolledReader`.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_PolledReader")]
pub struct PolledReaderBase {
    slot: ForkGuard<Arc<LazyHandle<PolledReaderBuilder, CancelSafe<CoreReader>>>>,
    returned: ForkGuard<Arc<PendingBatches>>,
    caller: Caller,
    stream: String,
    shard_id: u64,
}

/// Reads one shard by polling a server-side reader. Open it with `async with` or `await`.
///
/// It never prefetches. Otherwise prefer `Client.shard_reader`, which is faster and leaves no state on the server.
#[pyclass(frozen, extends = PolledReaderBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct PolledReader;

/// Reads one shard by polling a server-side reader. Open it with `with` or `open`.
///
/// It never prefetches. Otherwise prefer `SyncClient.shard_reader`, which is faster and leaves no state on the server.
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

    fn delivery_source(&self, py: Python<'_>) -> PyResult<CancelSafe<CoreReader>> {
        self.caller.check(py)?;
        self.slot.get().map_err(|error| errors::raise(py, &error))
    }

    fn pull<'py>(&self, py: Python<'py>, max_batches: u32) -> PyResult<Bound<'py, PyAny>> {
        let delivery_source = self.delivery_source(py)?;
        let some = async move { Ok(delivery_source.read(max_batches).await) };
        cancel_safe::pull(py, &self.caller, &self.returned, some, move |py, batches| {
            let batches =
                batches.iter().map(|batch| Py::new(py, ReceivedBatch::new(batch.clone(), None, None)));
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

    /// Id of the shard.
    #[getter]
    fn shard_id(&self) -> u64 {
        self.shard_id
    }

    /// Creates the reader on the server and returns this object. `"latest"` is resolved at this point.
    ///
    /// Raises `AlreadyExistsError` if the reader id is in use, `NotFoundError` for an unknown shard,
    /// `InvalidArgumentError`, `UnavailableError`, `TimeoutError` or `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let this = slf.get();
        handle::open(&slf, &this.caller, &this.slot, |builder| {
            Ok(async move { builder.open().await.map(CancelSafe::new) })
        })
    }

    /// Returns the next batches, at most `max_batches`, or an empty list if none arrives within `timeout_ms`.
    ///
    /// Cancel-safe: a cancellation or timeout loses no batch.
    ///
    /// Raises `InvalidArgumentError` if `max_batches` is 0, `NotFoundError` if the shard was deleted,
    /// `UnavailableError`, `TimeoutError` or `ClosedError`. The next read resumes at the same position.
    #[pyo3(signature = (max_batches = 1))]
    fn read(slf: Bound<'_, Self>, max_batches: u32) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        let this = slf.get();
        if this.caller.is_blocking() {
            return this.pull(py, max_batches);
        }
        cancel_safe::arrive(slf.as_any(), max_batches)
    }

    fn _pull<'py>(&self, py: Python<'py>, max_batches: u32) -> PyResult<Bound<'py, PyAny>> {
        self.pull(py, max_batches)
    }

    /// The position after the last batch that `read` returned. Another reader can resume from it.
    #[getter]
    fn position(&self, py: Python<'_>) -> PyResult<StreamPosition> {
        Ok(StreamPosition::from_core(self.delivery_source(py)?.position()))
    }

    /// The reader's current id on the server, or `None` if it has none. The id changes when the reader is recreated.
    #[getter]
    fn reader_id(&self, py: Python<'_>) -> PyResult<Option<String>> {
        Ok(self.delivery_source(py)?.source().reader_id())
    }

    /// The last 100 gaps that the reader skipped, as `ReadGap`, oldest first.
    #[getter]
    fn gaps<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        resources::gaps(py, &self.delivery_source(py)?.source().gaps())
    }

    /// Total number of gaps so far.
    #[getter]
    fn gap_count(&self, py: Python<'_>) -> PyResult<u64> {
        Ok(self.delivery_source(py)?.source().gap_count())
    }

    /// Stops reading and deletes the reader on the server. Can be called again, also after an error.
    ///
    /// If the deletion fails, the error names the reader id that remains on the server.
    fn close<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let slot = self.slot.clone();
        let returned = self.returned.clone();
        self.caller.call_none(py, async move {
            let Some(delivery_source) = slot.closing() else { return Ok(()) };
            delivery_source.close();
            returned.close();
            delivery_source.source().close().await
        })
    }

    fn __repr__(&self) -> String {
        format!("<PolledReader of stream {:?} shard {}>", self.stream, self.shard_id)
    }
}

handle::blocks!(PolledReaderBase, open, close: PolledReader, SyncPolledReader);
cancel_safe::arrivals!(PolledReaderBase);
