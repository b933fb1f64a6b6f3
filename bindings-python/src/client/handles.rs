//! Client methods that create producers, consumers, readers and queries.

use super::ClientBase;
use crate::{
    arguments,
    codec::Codec,
    consumer::ConsumerBase,
    keys::Key,
    parameters::parameters_of,
    polled_reader::PolledReaderBase,
    producer::ProducerBase,
    reader::ReaderBase,
    rows::{RowsBase, RowsOptions},
};
use hstreamdb::{ConsumerBuilder, PolledReaderBuilder, ProducerBuilder, ReaderBuilder};
use pyo3::{prelude::*, types::PyDict};

impl ClientBase {
    fn reader(
        &self,
        py: Python<'_>,
        stream: &str,
        builder: ReaderBuilder,
        codec: Option<&Bound<'_, PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let builder = arguments::apply(py, builder, options, ReaderBuilder::set)?;
        ReaderBase::make(py, builder, &self.caller, stream, Codec::of(codec)?)
    }
}

#[pymethods]
impl ClientBase {
    /// Creates a producer for a stream.
    ///
    /// Takes the options of scope `producer` in `option_table()`, such as `batch_max_records`, `batch_max_age_ms`,
    /// `compression` and `flow_control_bytes`. `on_batch` receives a `BatchReport` for every batch. It runs on the
    /// event loop, or on a callback thread with `hstreamdb.sync`.
    ///
    /// With `codec`, the producer takes values of the codec's type. See `hstreamdb.Codec` for the possible codecs.
    ///
    /// Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
    #[pyo3(signature = (stream, *, codec = None, on_batch = None, **options))]
    fn producer(
        &self,
        py: Python<'_>,
        stream: &str,
        codec: Option<&Bound<'_, PyAny>>,
        on_batch: Option<Py<PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let builder = arguments::apply(py, self.core.producer(stream), options, ProducerBuilder::set)?;
        ProducerBase::make(py, builder, &self.core, &self.caller, stream, Codec::of(codec)?, on_batch)
    }

    /// Creates a consumer for a subscription.
    ///
    /// Takes the options of scope `consumer` in `option_table()`, such as `name`, `prefetch_bytes`, `lease_ms` and
    /// `auto_extend_ms`. `on_event` receives every `ConsumerEvent`. It runs on the event loop, or on a callback thread
    /// with `hstreamdb.sync`.
    ///
    /// With `codec`, a record's `value()` is decoded and validated. See `hstreamdb.Codec` for the possible codecs.
    ///
    /// Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
    #[pyo3(signature = (subscription, *, codec = None, on_event = None, **options))]
    fn consumer(
        &self,
        py: Python<'_>,
        subscription: &str,
        codec: Option<&Bound<'_, PyAny>>,
        on_event: Option<Py<PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let builder = arguments::apply(py, self.core.consumer(subscription), options, ConsumerBuilder::set)?;
        ConsumerBase::make(py, builder, &self.caller, subscription, Codec::of(codec)?, on_event)
    }

    /// Creates a reader for one shard. Options and errors as for `stream_reader`.
    ///
    /// Prefer `stream_reader`, which reads all shards. Use this reader to start or end at a record id, or to
    /// divide the shards among workers.
    #[pyo3(signature = (stream, shard_id, *, codec = None, **options))]
    fn shard_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        shard_id: u64,
        codec: Option<&Bound<'_, PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        self.reader(py, stream, self.core.shard_reader(stream, shard_id), codec, options)
    }

    /// Creates a reader for all shards of a stream, ordered within each shard. This is the recommended way to
    /// replay a stream.
    ///
    /// Takes the options of scope `reader` in `option_table()`, such as `from_`, `until` and `max_batches`.
    /// `from_` is `"earliest"`, `"latest"`, a `datetime`, milliseconds since 1970, a `timedelta` before now,
    /// or the `StreamPosition` of an earlier reader. Only the readers of one shard or key take a `RecordId`.
    /// `codec` is as for `consumer`.
    ///
    /// Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
    #[pyo3(signature = (stream, *, codec = None, **options))]
    fn stream_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        codec: Option<&Bound<'_, PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        self.reader(py, stream, self.core.stream_reader(stream), codec, options)
    }

    /// Creates a reader for a stream that has exactly one shard. Options and errors as for `stream_reader`.
    ///
    /// Prefer `stream_reader`, which works with any number of shards. Use this reader to start or end at a
    /// record id, or if the program depends on one order for all records.
    #[pyo3(signature = (stream, *, codec = None, **options))]
    fn single_shard_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        codec: Option<&Bound<'_, PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        self.reader(py, stream, self.core.single_shard_reader(stream), codec, options)
    }

    /// Creates a reader for the records of one key. It ends at the record that was newest when it opened. Options and
    /// errors as for `stream_reader`.
    ///
    /// Prefer `stream_reader` to replay a stream. Use this reader for the history of one key, which the
    /// server filters.
    #[pyo3(signature = (stream, key, *, codec = None, **options))]
    fn key_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        key: Key,
        codec: Option<&Bound<'_, PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        self.reader(py, stream, self.core.key_reader(stream, &key.0), codec, options)
    }

    /// Creates a reader for one shard that polls a server-side reader.
    ///
    /// Prefer `stream_reader`, which prefetches and leaves no state on the server. Use a polled reader if
    /// each read must be a separate request.
    ///
    /// Options: `from_`, `timeout_ms` (how long a read waits) and `reader_id`.
    #[pyo3(signature = (stream, shard_id, **options))]
    fn polled_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        shard_id: u64,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let builder = self.core.polled_reader(stream, shard_id);
        let builder = arguments::apply(py, builder, options, PolledReaderBuilder::set)?;
        PolledReaderBase::make(py, builder, &self.caller, stream, shard_id)
    }

    /// Follows a `SELECT … EMIT CHANGES` and returns an iterator over its rows. For a result that ends,
    /// prefer `select`.
    ///
    /// A `SELECT` from a stream is a push query. It sees the records that are appended after this call, or
    /// all records with `WITH (START = EARLIEST)`. It ends at its `LIMIT`, or when the iterator is closed or
    /// garbage-collected. Without `EMIT CHANGES`, a `SELECT` from a view or without `FROM` ends after its
    /// last row. Use `execute_query` for other statements.
    ///
    /// `params` is a sequence for the placeholders `$1` and `?`, or a mapping for `$name` and `:name`. The server
    /// binds the values, so they need no quoting. A `datetime` without a time zone means local time.
    ///
    /// Rows have JSON values, with times as ISO 8601 strings. With `native=True` they have `datetime`, `date`,
    /// `time`, `timedelta`, `Decimal` and `bytes` values. Reading issues a `QueryWarning` if rows were dropped.
    ///
    /// With a `codec`, each row is decoded like a record, and `native` has no effect. An invalid row raises
    /// `CodecError` after the rows before it.
    ///
    /// Raises `InvalidArgumentError` for a parameter that has no SQL type. The first use of the iterator raises the
    /// errors of the statement.
    #[pyo3(signature = (sql, params = None, *, native = false, codec = None))]
    fn query(
        &self,
        py: Python<'_>,
        sql: &str,
        params: Option<&Bound<'_, PyAny>>,
        native: bool,
        codec: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let parameters = params.map(parameters_of).transpose()?.unwrap_or_default();
        let options = RowsOptions { native, stored: false, codec: Codec::of(codec)? };
        RowsBase::make(py, &self.core, &self.caller, sql, parameters, options)
    }

    /// Runs a `SELECT` over stored data, so the rows always end. This is the recommended way to query once.
    /// `all` collects the rows. The arguments and the rows are those of `query`.
    ///
    /// The `SELECT` reads the records that its streams hold when it starts, and the current rows of its views. Closing
    /// the iterator cancels it on the server.
    ///
    /// The iterator raises `InvalidArgumentError` if the statement has `EMIT CHANGES` or exceeds its memory limit.
    #[pyo3(signature = (sql, params = None, *, native = false, codec = None))]
    fn select(
        &self,
        py: Python<'_>,
        sql: &str,
        params: Option<&Bound<'_, PyAny>>,
        native: bool,
        codec: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let parameters = params.map(parameters_of).transpose()?.unwrap_or_default();
        let options = RowsOptions { native, stored: true, codec: Codec::of(codec)? };
        RowsBase::make(py, &self.core, &self.caller, sql, parameters, options)
    }
}
