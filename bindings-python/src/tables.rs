//! The methods with which readers, queries and producers exchange Arrow tables.

use crate::{
    arrow::{FitRequest, SampleSize, TableAppend, TableOptions},
    caller::Caller,
    fork_guard::ForkGuard,
    gate,
    producer::ProducerBase,
    reader::ReaderBase,
    rows::RowsBase,
};
use hstreamdb::bindings::declared::OnMisfit;
use pyo3::{prelude::*, types::PyCapsule};
use std::borrow::Cow;

fn frame_of<'py>(source: &Bound<'py, PyAny>, caller: &Caller) -> PyResult<Bound<'py, PyAny>> {
    let _staying = gate::stay(source.py());
    let function = if caller.is_blocking() { "read_frame" } else { "to_pandas" };
    source.py().import("hstreamdb._tables")?.call_method1(function, (source,))
}

#[pymethods]
impl ReaderBase {
    /// Sets how records become the columns of a table, and returns this reader.
    ///
    /// `schema` is a `pyarrow.Schema`, a `polars.Schema` or another Arrow schema. Without one, the first
    /// `infer_records` records (`None`: all) determine it. By default these are 10,000, and those of the first million
    /// that need other types. A field that is not in the schema is an error, unless
    /// `ignore_extra` is set. `metadata` adds the columns `@id`, `@key` and `@time`.
    ///
    /// With `exact`, declared columns keep their SQL values: `TIMESTAMP` has no zone, and `JSON` is `arrow.json`.
    ///
    /// Raises `InvalidArgumentError` for a type as which records cannot be read.
    #[pyo3(
        signature = (schema = None, *, infer_records = SampleSize::Adaptive, ignore_extra = false, metadata = false, exact = false),
        text_signature = "($self, schema=None, *, infer_records=..., ignore_extra=False, metadata=False, exact=False)"
    )]
    fn as_table<'py>(
        slf: Bound<'py, Self>,
        schema: Option<&Bound<'py, PyAny>>,
        infer_records: SampleSize,
        ignore_extra: bool,
        metadata: bool,
        exact: bool,
    ) -> PyResult<Bound<'py, Self>> {
        let this = slf.get();
        let options = TableOptions { infer_records, ignore_extra, metadata, exact };
        this.table.configure(slf.py(), &this.caller, schema, options)?;
        Ok(slf)
    }

    /// Returns the remaining records as a pandas frame. Needs pandas and pyarrow. `as_table` sets the columns.
    ///
    /// Raises `InvalidArgumentError` unless the reader has an end, such as `until="latest"`.
    fn to_pandas<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        frame_of(slf.as_any(), &slf.get().caller)
    }

    /// Exports the remaining records as an Arrow stream, for `polars.DataFrame(reader)`, `pyarrow.table(reader)` or
    /// DuckDB. It opens the reader if necessary. It blocks the calling thread, also with asyncio.
    ///
    /// Raises `InvalidArgumentError` unless the reader has an end, `CodecError` if no schema can be inferred,
    /// `FailedPreconditionError` for a second read, and the errors of `open` and `next_batch`.
    #[pyo3(signature = (requested_schema = None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        self.table.stream(py, &self.caller, self.origin(py)?, requested_schema)
    }
}

#[pymethods]
impl RowsBase {
    /// Sets how rows become the columns of a table, and returns this iterator. The arguments are as for a reader.
    ///
    /// Raises `InvalidArgumentError` for a type as which rows cannot be read.
    #[pyo3(
        signature = (schema = None, *, infer_records = SampleSize::Adaptive, ignore_extra = false, exact = false),
        text_signature = "($self, schema=None, *, infer_records=..., ignore_extra=False, exact=False)"
    )]
    fn as_table<'py>(
        slf: Bound<'py, Self>,
        schema: Option<&Bound<'py, PyAny>>,
        infer_records: SampleSize,
        ignore_extra: bool,
        exact: bool,
    ) -> PyResult<Bound<'py, Self>> {
        let this = slf.get();
        let options = TableOptions { infer_records, ignore_extra, metadata: false, exact };
        this.table.configure(slf.py(), &this.caller, schema, options)?;
        Ok(slf)
    }

    /// Returns the remaining rows as a pandas frame. Needs pandas and pyarrow. `as_table` sets the columns.
    ///
    /// Raises `InvalidArgumentError` unless the result has an end.
    fn to_pandas<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        frame_of(slf.as_any(), &slf.get().caller)
    }

    /// Exports the remaining rows as an Arrow stream, for `polars.DataFrame(rows)`, `pyarrow.table(rows)` or DuckDB.
    /// It blocks the calling thread, also with asyncio.
    ///
    /// Raises `CodecError` if no schema can be inferred, `FailedPreconditionError` for a second read or in the middle
    /// of a loop over the rows, and the errors of `all`.
    #[pyo3(signature = (requested_schema = None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        self.table.stream(py, &self.caller, self.origin(py)?, requested_schema)
    }
}

impl ProducerBase {
    /// Returns the check of a frame against the declared columns.
    fn fit_request(&self, py: Python<'_>, convert: bool, on_misfit: Option<String>) -> PyResult<FitRequest> {
        let producer = self.core(py)?;
        let lookup = ForkGuard::new(self.declaration.clone());
        let on_misfit = on_misfit.as_deref().map(str::parse::<OnMisfit>).transpose();
        let options = on_misfit
            .map(|on_misfit| producer.fit_options(convert, on_misfit))
            .map_err(|why| format!("on_misfit: {why}"));
        Ok(FitRequest { lookup, caller: self.caller.clone(), stream: self.stream.clone(), options })
    }
}

#[pymethods]
impl ProducerBase {
    /// Appends each row of a table as a structured record, and returns the number of rows once all are stored.
    ///
    /// Use it for data that is already in a table. For Python objects, prefer `append_many`.
    ///
    /// `table` is any object with `__arrow_c_stream__`: a table or stream of pyarrow, polars, pandas or DuckDB, or a
    /// reader. `key` names the partition key column, which stays in the record. Times, decimals, bytes and large
    /// integers keep their types. NaN and infinities are an error, unless `nan` is `"keep"` or `"null"`.
    ///
    /// The call stops at a value that does not fit its declared column, unless `on_misfit` is `"warn"` or `"ignore"`.
    /// `convert` converts the values to those columns. Both default to the producer's options.
    ///
    /// A producer with a `name` numbers the rows from `first_sequence`. The result is then a `TableReport`: the number
    /// of rows, with `stored`, `skipped` and `last_sequence`. With `return_ids`, the result is the list of the
    /// records' ids.
    ///
    /// Raises `InvalidArgumentError` for a column or value that cannot be stored, and the errors of `append`. The
    /// error's `errors` lists the failed and the unsent rows as `(start, end, error)`. All other rows are stored.
    #[pyo3(signature = (table, *, key = None, first_sequence = None, nan = Cow::Borrowed("error"), convert = false, on_misfit = None, return_ids = false),
        text_signature = "($self, table, *, key=None, first_sequence=None, nan='error', convert=False, on_misfit=None, return_ids=False)")]
    #[expect(clippy::too_many_arguments, reason = "they are the keyword arguments")]
    fn append_table<'py>(
        &self,
        table: &Bound<'py, PyAny>,
        key: Option<String>,
        first_sequence: Option<&Bound<'py, PyAny>>,
        nan: Cow<'_, str>,
        convert: bool,
        on_misfit: Option<String>,
        return_ids: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = table.py();
        self.caller.check_loop(py)?;
        let first_sequence = self.sequence(first_sequence)?;
        let nan = nan.into_owned();
        let fit = self.fit_request(py, convert, on_misfit)?;
        let append =
            TableAppend::new(py, self.core(py)?.unchecked(), &self.caller, fit, key, nan, first_sequence)?;
        let append = append.returning_ids(return_ids);
        if self.caller.is_blocking() {
            return append.run(py, table);
        }
        py.import("hstreamdb._tables")?.call_method1("append_table", (append, table))
    }
}
