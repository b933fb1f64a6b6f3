//! The `Rows` and `SyncRows` classes, which iterate over the result of a query.

use crate::{
    arrow::{Origin, TableExport},
    blocking,
    caller::Caller,
    cancel_safe::{self, PendingBatches, coroutine},
    codec::Codec,
    dict_decoder::DictDecoder,
    errors,
    fork_guard::ForkGuard,
    gate, handle,
    lock::lock,
    query_start::QueryStart,
    reports, row_codec, row_values,
};
use hstreamdb::{
    Client, ErrorKind, Parameters,
    bindings::{CancelToken, QueryDelivery},
};
use pyo3::{
    IntoPyObjectExt as _,
    exceptions::{PyException, PyStopAsyncIteration, PyStopIteration},
    prelude::*,
    types::{PyList, PyTuple},
};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
};

/// Base class of `Rows` and `SyncRows`.
#[pyclass(frozen, subclass, module = "hstreamdb._native", name = "_Rows")]
pub struct RowsBase {
    start: ForkGuard<Arc<QueryStart>>,
    returned: ForkGuard<Arc<PendingBatches>>,
    pub(crate) caller: Caller,
    codec: Option<Codec>,
    pub(crate) table: TableExport,
    /// The rows of the current batch that the iterator has not returned yet.
    left: Mutex<VecDeque<Py<PyAny>>>,
}

/// An async iterator over the rows of a query, returned by `Client.query` or `select`. `async with` closes it.
///
/// Each row is a `dict`, or the value of the `codec`. Rows arrive in order and exactly once, even across reconnects.
/// Prefetching is bounded.
#[pyclass(frozen, extends = RowsBase, module = "hstreamdb")]
#[derive(Debug)]
pub struct Rows;

/// An iterator over the rows of a query, returned by `SyncClient.query` or `select`. `with` closes it.
///
/// Each row is a `dict`, or the value of the `codec`. Rows arrive in order and exactly once, even across reconnects.
/// Prefetching is bounded.
#[pyclass(frozen, extends = RowsBase, module = "hstreamdb.sync")]
#[derive(Debug)]
pub struct SyncRows;

impl RowsBase {
    /// Starts the query. A blocking caller waits for the start. In both APIs, the first use raises its error.
    ///
    /// With `stored`, the query reads stored records instead of following new ones.
    pub fn make(
        py: Python<'_>,
        client: &Client,
        caller: &Caller,
        sql: &str,
        parameters: Parameters,
        codec: Option<Codec>,
        stored: bool,
    ) -> PyResult<Py<PyAny>> {
        caller.check(py)?;
        let start =
            ForkGuard::new(gate::detach(py, || QueryStart::spawn(client, caller, sql, parameters, stored)));
        start.report_at_exit(py);
        if caller.is_blocking() {
            let start = start.clone();
            drop(blocking::run(py, caller.runtime(), None, async move {
                start.finished().await;
                Ok(())
            })?);
        }
        let returned = ForkGuard::new(Arc::default());
        let table = TableExport::default();
        let left = Mutex::default();
        let base = RowsBase { start, returned, caller: caller.clone(), codec, table, left };
        handle::make(py, base, caller, Rows, SyncRows)
    }

    fn left(&self) -> MutexGuard<'_, VecDeque<Py<PyAny>>> {
        lock(&self.left)
    }

    /// The source of this query's table. Fails if the table would lack the rows that the iterator has buffered.
    pub(crate) fn origin(&self, py: Python<'_>) -> PyResult<Origin> {
        let origin = Origin::Query(self.start.clone());
        if self.left().is_empty() {
            return Ok(origin);
        }
        let message = "a loop has begun to read the rows; run the query again for a table";
        Err(errors::raise(py, &origin.error(ErrorKind::FailedPrecondition, message)))
    }

    fn started(&self, py: Python<'_>) -> PyResult<QueryDelivery> {
        self.caller.check(py)?;
        self.start.get().map_err(|error| errors::raise(py, &error))
    }

    /// Returns the next batch of rows as a list. The list is empty if there is a warning to report first.
    fn pull<'py>(
        &self,
        py: Python<'py>,
        at_end: fn(Python<'_>) -> PyResult<Py<PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.caller.check(py)?;
        self.table.check_unused(py)?;
        let start = self.start.clone();
        let has_codec = self.codec.is_some();
        let next = async move { Ok(start.wait().await?.read().await) };
        cancel_safe::pull(py, &self.caller, &self.returned, next, move |py, batches| match batches {
            [] => at_end(py),
            batches if has_codec => row_codec::encoded_rows(py, batches),
            batches => row_values::list_of(py, batches).map(Bound::unbind),
        })
    }

    /// Blocks until there are rows. Returns `None` at the end.
    fn wait_for_rows<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyList>>> {
        if let Some(left) = self._rest(py)? {
            return Ok(Some(left));
        }
        loop {
            match self.pull(py, |py| Ok(py.None()))?.cast_into::<PyList>() {
                Ok(rows) if rows.is_empty() => self._warn(py, 1)?,
                rows => return Ok(rows.ok()),
            }
        }
    }

    fn collect<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        self._check_finite(py)?;
        let all = PyList::empty(py);
        while let Some(rows) = self.wait_for_rows(py)? {
            all.call_method1("extend", (self._values(rows)?,))?;
        }
        Ok(all)
    }

    /// Discards the buffered rows, and returns the call that closes the query.
    fn closing(&self) -> impl Future<Output = hstreamdb::Result<()>> + Send + use<> {
        let left = std::mem::take(&mut *self.left());
        drop(left);
        let start = self.start.clone();
        let returned = self.returned.clone();
        async move {
            let Some(query) = start.closing() else { return Ok(()) };
            let closed = query.close().await;
            returned.close();
            closed
        }
    }
}

#[pymethods]
impl RowsBase {
    /// Waits until the query has started and returns this iterator. `with` and the first read also wait for that.
    ///
    /// Raises `InvalidArgumentError` if the statement is not a `SELECT` or the server rejects it (the message has the
    /// position), `NotFoundError` for an unknown stream or view, `UnimplementedError` if the server does not support
    /// queries or parameters, `UnavailableError`, `TimeoutError` or `ClosedError`.
    fn open(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        let this = slf.get();
        this.caller.check(py)?;
        this.start.release_writes();
        let start = this.start.clone();
        let opened = slf.clone().into_any().unbind();
        this.caller.call(py, async move { start.wait().await }, move |_, _| Ok(opened))
    }

    /// Waits for at least one row and returns all available rows as a list. Returns `None` after the last row or
    /// `close`.
    ///
    /// Cancel-safe: a cancellation or timeout loses no row.
    ///
    /// Raises the errors of `open`. An error that ends the query is raised by every read until `close`:
    /// `FailedPreconditionError` or `NotFoundError` if it has ended on the server, or `UnavailableError` after the
    /// cluster has been unreachable for `max_outage_ms`.
    fn next_batch(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        let this = slf.get();
        if !this.caller.is_blocking() {
            return coroutine(slf.as_any(), "next_rows");
        }
        this.wait_for_rows(py)?.map(|rows| this._values(rows)).transpose()?.into_bound_py_any(py)
    }

    /// Returns all remaining rows as a list. An error or a cancellation closes the query.
    ///
    /// Raises the errors of `next_batch`, and `InvalidArgumentError` for a push query without `LIMIT`.
    fn all(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let py = slf.py();
        let this = slf.get();
        if !this.caller.is_blocking() {
            return coroutine(slf.as_any(), "all_rows");
        }
        this.collect(py).map(Bound::into_any).inspect_err(|_| this._abandon())
    }

    /// The names of the columns, in order. Empty if they are not known, as for a push query with `*`.
    /// For `*` over stored records, the list grows as rows with further fields arrive.
    ///
    /// Raises `ClosedError` until the query has started.
    #[getter]
    fn columns(&self, py: Python<'_>) -> PyResult<Vec<String>> {
        Ok(self.started(py)?.query().columns())
    }

    /// One `QueryWarning` for each reason why the result may be incomplete, with its current count of rows.
    ///
    /// Raises `ClosedError` until the query has started.
    #[getter]
    fn warnings(&self, py: Python<'_>) -> PyResult<Vec<Py<PyAny>>> {
        let warnings = self.started(py)?.query().warnings();
        warnings.into_iter().map(|warning| reports::query_warning(py, warning)).collect()
    }

    /// How much the server has read, as `ScanProgress`. `None` unless the statement reads stored records.
    ///
    /// Raises `ClosedError` until the query has started.
    #[getter]
    fn progress(&self, py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
        self.started(py)?.query().progress().map(|progress| reports::scan_progress(py, progress)).transpose()
    }

    /// Passes the new warnings to `warnings.warn`.
    fn _warn(&self, py: Python<'_>, stack_level: u32) -> PyResult<()> {
        let _staying = gate::stay(py);
        for warning in self.started(py)?.take_warnings() {
            let arguments = (reports::query_warning(py, warning)?, py.None(), stack_level);
            py.import("warnings")?.call_method1("warn", arguments)?;
        }
        Ok(())
    }

    fn _check_finite(&self, py: Python<'_>) -> PyResult<()> {
        self.started(py)?.check_finite().map_err(|error| errors::raise(py, &error))
    }

    /// Closes the query in the background.
    fn _abandon(&self) {
        if self.start.is_same_process() {
            // If the removal fails, the core retries it when the handle is dropped.
            self.caller.runtime().spawn(&CancelToken::new(), self.closing(), drop);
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

    /// Applies the codec to a row.
    fn _value<'py>(&self, row: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let Some(codec) = &self.codec else { return Ok(row) };
        row_codec::decode(codec, &mut DictDecoder::new(row.py()), &row)
    }

    /// Applies the codec to the rows before the first invalid one, or else raises its error. Buffers the others.
    fn _values<'py>(&self, rows: Bound<'py, PyList>) -> PyResult<Bound<'py, PyList>> {
        let Some(codec) = &self.codec else { return Ok(rows) };
        let py = rows.py();
        let values = PyList::empty(py);
        let mut decoder = DictDecoder::new(py);
        for row in &rows {
            match row_codec::decode(codec, &mut decoder, &row) {
                Ok(value) => values.append(value)?,
                // An interrupt, such as Ctrl-C, consumes no row.
                Err(error) if !error.is_instance_of::<PyException>(py) => {
                    self._keep(rows.iter().map(Bound::unbind).collect());
                    return Err(error);
                }
                Err(error) => {
                    self._keep(rows.iter().skip(values.len().max(1)).map(Bound::unbind).collect());
                    return if values.is_empty() { Err(error) } else { Ok(values) };
                }
            }
        }
        Ok(values)
    }

    fn _rest<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyList>>> {
        let left = std::mem::take(&mut *self.left());
        if left.is_empty() { Ok(None) } else { PyList::new(py, left).map(Some) }
    }

    /// Ends the query and deletes its resources on the server. Can be called again, also after an error.
    ///
    /// If the deletion fails, the error names what remains on the server.
    fn close<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.caller.call_none(py, self.closing())
    }

    fn __repr__(&self) -> &'static str {
        "<Rows of a query>"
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
        let py = slf.py();
        let this = slf.as_super().get();
        loop {
            if let Some(row) = this._next() {
                return this._value(row.into_bound(py)).map(Bound::unbind);
            }
            this._keep(this.wait_for_rows(py)?.ok_or_else(|| PyStopIteration::new_err(()))?.extract()?);
        }
    }
}

handle::blocks!(RowsBase, open, close: Rows, SyncRows);
cancel_safe::arrivals!(RowsBase);
