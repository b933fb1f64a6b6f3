//! The `Rows` and `SyncRows` classes, which iterate over the results of a push query.

use crate::{
    caller::Caller,
    cancel_safe::{self, PendingBatches},
    errors,
    fork_guard::ForkGuard,
    gate, handle,
    lazy_handle::LazyHandle,
    lock::lock,
};
use hstreamdb::{
    Client, ReceivedBatch,
    bindings::{CancelSafe, PushQuery, rows_of},
};
use pyo3::{
    exceptions::{PyStopAsyncIteration, PyStopIteration, PyValueError},
    prelude::*,
    sync::PyOnceLock,
    types::{PyList, PyTuple},
};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
};

/// A query that has not started.
struct Statement {
    client: Client,
    sql: String,
}

impl Statement {
    async fn begin(self) -> hstreamdb::Result<CancelSafe<PushQuery>> {
        PushQuery::start(&self.client, &self.sql).await.map(CancelSafe::new)
    }
}

/// Base class of `Rows` and `SyncRows`.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Rows")]
pub struct RowsBase {
    slot: ForkGuard<Arc<LazyHandle<Statement, CancelSafe<PushQuery>>>>,
    returned: ForkGuard<Arc<PendingBatches>>,
    caller: Caller,
    /// The rows of the current batch that the iterator has not returned yet.
    left: Mutex<VecDeque<Py<PyAny>>>,
}

/// An async iterator over the rows of a push query, returned by `Client.query`. `async with` closes it.
///
/// Each row is a `dict`. Rows arrive in order and exactly once, even across reconnects. Prefetching is bounded.
#[pyclass(frozen, extends = RowsBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Rows;

/// An iterator over the rows of a push query, returned by `SyncClient.query`. `with` closes it.
///
/// Each row is a `dict`. Rows arrive in order and exactly once, even across reconnects. Prefetching is bounded.
#[pyclass(frozen, extends = RowsBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncRows;

impl RowsBase {
    /// Creates the iterator without starting the query.
    pub fn make(py: Python<'_>, client: &Client, caller: &Caller, sql: &str) -> PyResult<Py<PyAny>> {
        let statement = Statement { client: client.clone(), sql: sql.to_owned() };
        let base = RowsBase {
            slot: ForkGuard::new(Arc::new(LazyHandle::new("rows", "open", caller, statement))),
            returned: ForkGuard::new(Arc::default()),
            caller: caller.clone(),
            left: Mutex::default(),
        };
        handle::make(py, base, caller, Rows, SyncRows)
    }

    fn left(&self) -> MutexGuard<'_, VecDeque<Py<PyAny>>> {
        lock(&self.left)
    }

    /// Returns the next batch of rows as a list. Starts the query if `open` has not.
    fn pull<'py>(
        &self,
        py: Python<'py>,
        at_end: fn(Python<'_>) -> PyResult<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.caller.check(py)?;
        let slot = self.slot.clone();
        let next = async move {
            let delivery_source = match slot.begin() {
                Ok(statement) => {
                    let delivery_source = statement.begin().await?;
                    slot.opened(delivery_source.clone())?;
                    delivery_source
                }
                // The query has started, or `get` returns the reason why it cannot.
                Err(_) => slot.get()?,
            };
            Ok(delivery_source.read(u32::MAX).await)
        };
        cancel_safe::pull(py, &self.caller, &self.returned, next, move |py, batches| match batches {
            [] => at_end(py),
            batches => list_of(py, batches),
        })
    }
}

fn list_of(py: Python<'_>, batches: &[ReceivedBatch]) -> PyResult<Py<PyAny>> {
    let text = gate::detach(py, || rows_of(batches).map(|rows| serde_json::to_string(&rows)));
    let text = text.map_err(|error| errors::raise(py, &error))?;
    let text = text.map_err(|error| PyValueError::new_err(error.to_string()))?;
    Ok(py.import("json")?.call_method1("loads", (text,))?.unbind())
}

/// Creates the named coroutine of `hstreamdb._cancel_safe` for these rows.
fn coroutine<'py>(rows: &Bound<'py, PyAny>, name: &str) -> PyResult<Bound<'py, PyAny>> {
    static ARRIVAL: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    let py = rows.py();
    let arrival = ARRIVAL.get_or_try_init(py, || py.import("hstreamdb._cancel_safe").map(Bound::unbind))?;
    arrival.bind(py).call_method1(name, (rows,))
}

#[pymethods]
impl RowsBase {
    /// Starts the query and returns this iterator. Otherwise the first read starts it.
    ///
    /// Raises `InvalidArgumentError` if the statement is not a `SELECT` or the server rejects it (the message has the
    /// position), `NotFoundError` for an unknown stream, `UnimplementedError` if the server does not support queries,
    /// `UnavailableError`, `TimeoutError` or `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let this = slf.get();
        handle::open(&slf, &this.caller, &this.slot, |statement| Ok(statement.begin()))
    }

    /// Waits for at least one row and returns all available rows as a list, or `None` after `close`.
    ///
    /// Cancel-safe: a cancellation or timeout loses no row.
    ///
    /// An error that ends the query is raised once: `FailedPreconditionError` or `NotFoundError` if it has ended on the
    /// server, or `UnavailableError` after the cluster has been unreachable for a minute.
    fn next_batch(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let (py, this) = (slf.py(), slf.get());
        if !this.caller.is_blocking() {
            return coroutine(slf.as_any(), "next_rows");
        }
        match this._rest(py)? {
            Some(left) => Ok(left.into_any()),
            None => this.pull(py, |py| Ok(py.None())),
        }
    }

    fn _pull<'py>(&self, py: Python<'py>, iterating: bool) -> PyResult<Bound<'py, PyAny>> {
        self.pull(py, if iterating { |_| Err(PyStopAsyncIteration::new_err(())) } else { |py| Ok(py.None()) })
    }

    /// Buffers a batch for the iterator.
    fn _keep(&self, batch: Vec<Py<PyAny>>) {
        self.left().extend(batch);
    }

    fn _next(&self) -> Option<Py<PyAny>> {
        self.left().pop_front()
    }

    fn _rest<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyList>>> {
        let left = std::mem::take(&mut *self.left());
        if left.is_empty() { Ok(None) } else { PyList::new(py, left).map(Some) }
    }

    /// Ends the query and deletes its resources on the server. Can be called again, also after an error.
    ///
    /// If the deletion fails, the error names what remains on the server.
    fn close<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let left = std::mem::take(&mut *self.left());
        drop(left);
        let (slot, returned) = (self.slot.clone(), self.returned.clone());
        self.caller.call_none(py, async move {
            let Some(delivery_source) = slot.closing() else { return Ok(()) };
            delivery_source.close();
            returned.close();
            delivery_source.source().close().await
        })
    }

    fn __repr__(&self) -> &'static str {
        "<Rows of a push query>"
    }
}

#[pymethods]
impl Rows {
    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        coroutine(slf.as_any(), "next_row")
    }
}

#[pymethods]
impl SyncRows {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(slf: Bound<'_, Self>) -> PyResult<Py<PyAny>> {
        let (py, this) = (slf.py(), slf.as_super().get());
        loop {
            if let Some(row) = this._next() {
                return Ok(row);
            }
            this._keep(this.pull(py, |_| Err(PyStopIteration::new_err(())))?.extract()?);
        }
    }
}

handle::blocks!(RowsBase, open, close: Rows, SyncRows);
cancel_safe::arrivals!(RowsBase);
