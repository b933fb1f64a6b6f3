//! Client methods that create producers, consumers, readers and queries.

use super::ClientBase;
use crate::{
    arguments, codec::Codec, consumer::ConsumerBase, keys::Key, parameters::parameters_of,
    polled_reader::PolledReaderBase, producer::ProducerBase, reader::ReaderBase, rows::RowsBase,
};
use hstreamdb::{Client, ConsumerBuilder, PolledReaderBuilder, ProducerBuilder, ReaderBuilder};
use pyo3::{prelude::*, types::PyDict};

impl ClientBase {
    fn reader(
        &self,
        py: Python<'_>,
        stream: &str,
        builder: impl FnOnce(&Client) -> ReaderBuilder,
        codec: Option<&Bound<'_, PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let client = self.connection.get(py)?;
        let builder = arguments::apply(py, builder(&client.core), options, ReaderBuilder::set)?;
        let follows_by_default = !builder.is_bounded() && options.is_none_or(PyDictMethods::is_empty);
        ReaderBase::make(py, builder, &client.caller, stream, Codec::of(codec)?, follows_by_default)
    }
}

#[pymethods]
impl ClientBase {
    /// Creates a producer for a stream.
    ///
    /// Takes the producer options, such as `batch_max_records`, `batch_max_age_ms`, `compression` and
    /// `flow_control_bytes`. `on_batch` receives a `BatchReport` for every batch. It runs on the event loop, or on a
    /// callback thread with `hstreamdb.sync`.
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
        let client = self.connection.get(py)?;
        let builder = self.core_for_calls(&client).producer(stream);
        let builder = arguments::apply(py, builder, options, ProducerBuilder::set)?;
        ProducerBase::make(py, builder, &client.core, &client.caller, stream, Codec::of(codec)?, on_batch)
    }

    /// Creates a consumer for a subscription.
    ///
    /// Takes the consumer options, such as `name`, `prefetch_bytes`, `lease_ms` and `auto_extend_ms`. `on_event`
    /// receives every `ConsumerEvent`. It runs on the event loop, or on a callback thread with `hstreamdb.sync`.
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
        let client = self.connection.get(py)?;
        let builder = arguments::apply(
            py,
            self.core_for_calls(&client).consumer(subscription),
            options,
            ConsumerBuilder::set,
        )?;
        ConsumerBase::make(py, builder, &client.caller, subscription, Codec::of(codec)?, on_event)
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
        self.reader(py, stream, |core| core.shard_reader(stream, shard_id), codec, options)
    }

    /// Creates a reader for all shards of a stream, ordered within each shard. This is the recommended way to
    /// replay a stream: loop over its `records()`. It follows new records, unless `until="latest"` ends it after the
    /// stored ones.
    ///
    /// Takes the reader options, such as `from_`, `until` and `max_batches`. `from_` is `"earliest"`, `"latest"`, a
    /// `datetime`, milliseconds since 1970, a `timedelta` before now, or the `StreamPosition` of an earlier reader.
    /// Only the readers of one shard or key take a `RecordId`. `codec` is as for `consumer`.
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
        self.reader(py, stream, |core| core.stream_reader(stream), codec, options)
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
        self.reader(py, stream, |core| core.single_shard_reader(stream), codec, options)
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
        self.reader(py, stream, |core| core.key_reader(stream, &key.0), codec, options)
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
        let client = self.connection.get(py)?;
        let builder = self.core_for_calls(&client).polled_reader(stream, shard_id);
        let builder = arguments::apply(py, builder, options, PolledReaderBuilder::set)?;
        PolledReaderBase::make(py, builder, &client.caller, stream, shard_id)
    }

    /// Follows a `SELECT … EMIT CHANGES` and returns an iterator over its rows. For a result that ends,
    /// prefer `execute`.
    ///
    /// A `SELECT` from a stream is a push query. It sees the records that are appended after this call, or
    /// all records with `WITH (START = EARLIEST)`. It ends at its `LIMIT`, or when the iterator is closed or
    /// garbage-collected. Without `EMIT CHANGES`, a `SELECT` from a view or without `FROM` ends after its
    /// last row.
    ///
    /// `params` and `codec` are as for `execute`. An invalid row raises `CodecError` after the rows before it. Reading
    /// issues a `QueryWarning` if rows were dropped.
    ///
    /// Raises `InvalidArgumentError` for a parameter that has no SQL type. The first use of the iterator raises the
    /// errors of the statement.
    #[pyo3(signature = (sql, params = None, *, codec = None))]
    fn query(
        &self,
        py: Python<'_>,
        sql: &str,
        params: Option<&Bound<'_, PyAny>>,
        codec: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let parameters = params.map(parameters_of).transpose()?.unwrap_or_default();
        let client = self.connection.get(py)?;
        let codec = Codec::of(codec)?;
        RowsBase::make(py, &client.core, &client.caller, sql, parameters, codec, false)
    }

    /// Runs a `SELECT` over stored data, so the rows always end. The arguments and the rows are those of `query`.
    ///
    /// Prefer `execute`. Use this call for an Arrow table, or for a result that is too large for memory.
    ///
    /// The `SELECT` reads the records that its streams hold when it starts, and the current rows of its views. Closing
    /// the iterator cancels it on the server.
    ///
    /// The iterator raises `InvalidArgumentError` if the statement has `EMIT CHANGES` or exceeds its memory limit.
    #[pyo3(signature = (sql, params = None, *, codec = None))]
    fn select(
        &self,
        py: Python<'_>,
        sql: &str,
        params: Option<&Bound<'_, PyAny>>,
        codec: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Py<PyAny>> {
        let parameters = params.map(parameters_of).transpose()?.unwrap_or_default();
        let client = self.connection.get(py)?;
        let codec = Codec::of(codec)?;
        RowsBase::make(py, &client.core, &client.caller, sql, parameters, codec, true)
    }
}
