//! Push queries: the rows of a `SELECT` over streams as they come.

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
    bindings::{Handout, PushQuery, rows_of},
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

/// A query that has not begun.
struct Statement {
    client: Client,
    sql: String,
}

impl Statement {
    async fn begin(self) -> hstreamdb::Result<Handout<PushQuery>> {
        PushQuery::start(&self.client, &self.sql).await.map(Handout::new)
    }
}

/// What rows of both kinds are made of.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Rows")]
pub struct RowsBase {
    slot: ForkGuard<Arc<LazyHandle<Statement, Handout<PushQuery>>>>,
    returned: ForkGuard<Arc<PendingBatches>>,
    caller: Caller,
    /// Of a batch, those that the iteration has not given yet.
    left: Mutex<VecDeque<Py<PyAny>>>,
}

/// The rows of a push query, for `async for`; made by `Client.query`. `async with` closes it.
///
/// Each row is a `dict` and comes once, in the order of the results, also over lost connections. A bounded number is received ahead.
#[pyclass(frozen, extends = RowsBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Rows;

/// The rows of a push query, for `for`; made by `SyncClient.query`. `with` closes it.
///
/// Each row is a `dict` and comes once, in the order of the results, also over lost connections. A bounded number is received ahead.
#[pyclass(frozen, extends = RowsBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncRows;

impl RowsBase {
    /// The rows of a query that has not begun yet.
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

    /// The next batch of rows as a list. The first call begins the query, unless `open` has.
    fn pull<'py>(
        &self,
        py: Python<'py>,
        at_end: fn(Python<'_>) -> PyResult<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.caller.check(py)?;
        let slot = self.slot.clone();
        let next = async move {
            let handout = match slot.begin() {
                Ok(statement) => {
                    let handout = statement.begin().await?;
                    slot.opened(handout.clone())?;
                    handout
                }
                // It has begun, or says why not.
                Err(_) => slot.get()?,
            };
            Ok(handout.read(u32::MAX).await)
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

/// A coroutine of `hstreamdb._cancel_safe` that takes the rows.
fn coroutine<'py>(rows: &Bound<'py, PyAny>, name: &str) -> PyResult<Bound<'py, PyAny>> {
    static ARRIVAL: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    let py = rows.py();
    let arrival = ARRIVAL.get_or_try_init(py, || py.import("hstreamdb._cancel_safe").map(Bound::unbind))?;
    arrival.bind(py).call_method1(name, (rows,))
}

#[pymethods]
impl RowsBase {
    /// Begins the query and gives the rows back. Without it the first row begins the query.
    ///
    /// Raises `InvalidArgumentError` for a statement that the server refuses, with the place, and for one that is no `SELECT`;
    /// `NotFoundError` for an unknown stream, `UnimplementedError` where the server has no queries, `UnavailableError`, `TimeoutError`,
    /// `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let this = slf.get();
        handle::open(&slf, &this.caller, &this.slot, |statement| Ok(statement.begin()))
    }

    /// Waits for the next row and gives it in a list with those that are there already; `None` after `close`. Cancelling it, or a
    /// timeout around it, loses nothing.
    ///
    /// Raises, once: `FailedPreconditionError` or `NotFoundError` when the query has ended on the server, `UnavailableError` after a
    /// minute without the cluster.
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

    /// Puts a batch where the iteration takes its rows from.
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

    /// Ends the query and removes what the server has for it. May be called again, also after an error.
    ///
    /// Raises when it could not be removed: the text names what is left on the server.
    fn close<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let left = std::mem::take(&mut *self.left());
        drop(left);
        let (slot, returned) = (self.slot.clone(), self.returned.clone());
        self.caller.call_none(py, async move {
            let Some(handout) = slot.closing() else { return Ok(()) };
            handout.close();
            returned.close();
            handout.source().close().await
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
