//! The `Reader` and `SyncReader` classes, which read from a position without a subscription or acks.

use crate::{
    arrow::{Origin, TableExport},
    batch::ReceivedBatch,
    caller::Caller,
    cancel_safe::{self, PendingBatches},
    codec::Codec,
    durations::{self, Seconds},
    errors,
    fork_guard::ForkGuard,
    handle,
    lazy_handle::LazyHandle,
    lock::lock,
    position::StreamPosition,
    reader_records::UnreadRecords,
    resources,
};
use hstreamdb::{
    Client, Error, ErrorKind, Reader as CoreReader, ReaderBuilder,
    bindings::{CancelSafe, client_of},
};
use pyo3::{
    IntoPyObjectExt,
    exceptions::{PyStopAsyncIteration, PyStopIteration},
    prelude::*,
    types::{PyList, PyTuple},
};
use std::sync::{Arc, Mutex};

/// Base class of `Reader` and `SyncReader`.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Reader")]
pub struct ReaderBase {
    pub(crate) slot: ForkGuard<Arc<LazyHandle<ReaderBuilder, CancelSafe<CoreReader>>>>,
    /// Looks up the declared columns for a table.
    client: ForkGuard<Client>,
    returned: ForkGuard<Arc<PendingBatches>>,
    pub(crate) caller: Caller,
    stream: String,
    pub(crate) codec: Option<Codec>,
    pub(crate) unread: ForkGuard<Arc<Mutex<UnreadRecords>>>,
    /// Whether the reader has no end, and no option that shows this to be intended.
    pub(crate) follows_by_default: bool,
    is_bounded: bool,
    pub(crate) table: TableExport,
}

/// Reads a shard, stream or key from a position, without a subscription. Open it with `async with` or `await`.
///
/// Loop over `records()`, or over the reader itself for whole batches.
/// After a lost connection it resumes automatically, without duplicates or gaps.
#[pyclass(frozen, extends = ReaderBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Reader;

/// Reads a shard, stream or key from a position, without a subscription. Open it with `with` or `open`.
///
/// Loop over `records()`, or over the reader itself for whole batches.
/// After a lost connection it resumes automatically, without duplicates or gaps.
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
        codec: Option<Codec>,
        follows_by_default: bool,
    ) -> PyResult<Py<PyAny>> {
        let base = ReaderBase {
            is_bounded: builder.is_bounded(),
            table: TableExport::default(),
            client: ForkGuard::new(client_of(&builder)),
            slot: ForkGuard::new(Arc::new(LazyHandle::new("reader", "open", caller, builder))),
            returned: ForkGuard::new(Arc::default()),
            caller: caller.clone(),
            stream: stream.to_owned(),
            codec,
            unread: ForkGuard::new(Arc::default()),
            follows_by_default,
        };
        handle::make(py, base, caller, Reader, SyncReader)
    }

    /// The source of this reader's table.
    pub(crate) fn origin(&self, py: Python<'_>) -> PyResult<Origin> {
        self.check_between_batches(py)?;
        let slot = self.slot.clone();
        let client = self.client.clone();
        Ok(Origin::Reader { slot, client, stream: self.stream.clone(), is_bounded: self.is_bounded })
    }

    /// Fails if a read would skip the records that `records` has buffered.
    fn check_between_batches(&self, py: Python<'_>) -> PyResult<()> {
        self.caller.check(py)?;
        if lock(&self.unread).position().is_none() {
            return Ok(());
        }
        let message =
            "a loop over records() has begun a batch; continue it, or create a reader from this position";
        Err(errors::raise(py, &Error::new(ErrorKind::FailedPrecondition, "read").with_message(message)))
    }

    fn delivery_source(&self, py: Python<'_>) -> PyResult<CancelSafe<CoreReader>> {
        self.caller.check(py)?;
        self.slot.get().map_err(|error| errors::raise(py, &error))
    }

    fn pull<'py>(
        &self,
        py: Python<'py>,
        timeout: Option<Seconds>,
        at_end: fn(Python<'_>) -> PyResult<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.check_between_batches(py)?;
        self.table.check_unused(py)?;
        let limit = durations::time_limit(timeout)?;
        let slot = Arc::clone(&self.slot);
        let stream = self.stream.clone();
        let codec = self.codec.clone();
        let next = async move {
            let delivery_source = slot.get_or_open(open).await?;
            cancel_safe::within(limit, "read", stream, delivery_source.next_within(limit)).await
        };
        cancel_safe::pull(py, &self.caller, &self.returned, next, move |py, batches| match batches.first() {
            Some(batch) => ReceivedBatch::new(batch.clone(), None, codec).into_py_any(py),
            None => at_end(py),
        })
    }
}

pub async fn open(builder: ReaderBuilder) -> hstreamdb::Result<CancelSafe<CoreReader>> {
    builder.open().await.map(CancelSafe::new)
}

#[pymethods]
impl ReaderBase {
    /// Name of the stream.
    #[getter]
    fn stream(&self) -> &str {
        &self.stream
    }

    /// Opens the reader and returns it. `"latest"` and an end time are resolved at this point.
    ///
    /// Raises `NotFoundError` for an unknown stream or shard, `InvalidArgumentError` for contradictory bounds or a
    /// position or record id of other shards, `UnavailableError` or `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let this = slf.get();
        handle::open(&slf, &this.caller, &this.slot, |builder| Ok(open(builder)))
    }

    /// Returns the next batch, or `None` once `until` or `max_batches` is reached or the reader is closed.
    ///
    /// Opens the reader if necessary. Cancel-safe: a cancellation or timeout loses no batch.
    ///
    /// An error that ends the reader is raised by every read until `close`: `NotFoundError`, `InvalidArgumentError`,
    /// or `UnavailableError` after the cluster has been unreachable for `max_outage_ms`. If no batch arrives within
    /// `timeout` or the option `timeout_ms`, it raises `TimeoutError` and the reader stays usable.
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
        self.pull(
            py,
            timeout,
            if iterating { |_| Err(PyStopAsyncIteration::new_err(())) } else { |py| Ok(py.None()) },
        )
    }

    /// The position after the last batch or record returned. Pass it as `from_` to resume with another reader.
    ///
    /// The batch of a cancelled call does not count: the next call returns it.
    #[getter]
    fn position(&self, py: Python<'_>) -> PyResult<StreamPosition> {
        let (reader, unread) = (self.delivery_source(py)?, lock(&self.unread));
        Ok(StreamPosition::from_core(unread.position().cloned().unwrap_or_else(|| reader.position())))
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

    /// Stops reading. Idempotent.
    fn close<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let slot = self.slot.clone();
        let returned = self.returned.clone();
        self.caller.call_none(py, async move {
            if let Some(delivery_source) = slot.closing() {
                delivery_source.close();
                returned.close();
                delivery_source.source().close();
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
        cancel_safe::arrive(slf.as_any(), (true, None::<Seconds>))
    }
}

#[pymethods]
impl SyncReader {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        slf.as_super().get().pull(slf.py(), None, |_| Err(PyStopIteration::new_err(())))
    }
}

handle::blocks!(ReaderBase, open, close: Reader, SyncReader);
cancel_safe::arrivals!(ReaderBase);
