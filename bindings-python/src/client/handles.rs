//! Client methods that create producers, consumers, readers and push queries. The handles open later.

use super::ClientBase;
use crate::{
    arguments, consumer::ConsumerBase, polled_reader::PolledReaderBase, producer::ProducerBase,
    reader::ReaderBase, rows::RowsBase,
};
use hstreamdb::{ConsumerBuilder, PolledReaderBuilder, ProducerBuilder, ReaderBuilder};
use pyo3::{prelude::*, types::PyDict};

impl ClientBase {
    fn reader(
        &self,
        py: Python<'_>,
        stream: &str,
        builder: ReaderBuilder,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let builder = arguments::apply(py, builder, options, ReaderBuilder::set)?;
        ReaderBase::make(py, builder, &self.caller, stream)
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
    /// Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
    #[pyo3(signature = (stream, *, on_batch = None, **options))]
    fn producer(
        &self,
        py: Python<'_>,
        stream: &str,
        on_batch: Option<Py<PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let builder = arguments::apply(py, self.core.producer(stream), options, ProducerBuilder::set)?;
        ProducerBase::make(py, builder, &self.caller, stream, on_batch)
    }

    /// Creates a consumer for a subscription.
    ///
    /// Takes the options of scope `consumer` in `option_table()`, such as `name`, `ack_max_records` and
    /// `prefetch_bytes`. `on_event` receives every `ConsumerEvent`. It runs on the event loop, or on a callback thread
    /// with `hstreamdb.sync`.
    ///
    /// Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
    #[pyo3(signature = (subscription, *, on_event = None, **options))]
    fn consumer(
        &self,
        py: Python<'_>,
        subscription: &str,
        on_event: Option<Py<PyAny>>,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        let builder = arguments::apply(py, self.core.consumer(subscription), options, ConsumerBuilder::set)?;
        ConsumerBase::make(py, builder, &self.caller, subscription, on_event)
    }

    /// Creates a reader for one shard.
    ///
    /// Takes the options of scope `reader` in `option_table()`, such as `from_`, `until` and `max_batches`. `from_` is
    /// `"earliest"`, `"latest"`, a `RecordId`, a `datetime`, milliseconds since 1970, or the `StreamPosition` of an
    /// earlier reader.
    ///
    /// Raises `InvalidArgumentError` for an unknown option; the message lists the valid ones.
    #[pyo3(signature = (stream, shard_id, **options))]
    fn shard_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        shard_id: u64,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        self.reader(py, stream, self.core.shard_reader(stream, shard_id), options)
    }

    /// Creates a reader for all shards of a stream, ordered within each shard. Options and errors as for
    /// `shard_reader`.
    #[pyo3(signature = (stream, **options))]
    fn stream_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        self.reader(py, stream, self.core.stream_reader(stream), options)
    }

    /// Creates a reader for a stream that has exactly one shard. Options and errors as for `shard_reader`.
    #[pyo3(signature = (stream, **options))]
    fn single_shard_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        self.reader(py, stream, self.core.single_shard_reader(stream), options)
    }

    /// Creates a reader for the records of one key. It ends at the record that was newest when it opened. Options and
    /// errors as for `shard_reader`.
    #[pyo3(signature = (stream, key, **options))]
    fn key_reader(
        &self,
        py: Python<'_>,
        stream: &str,
        key: &str,
        options: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<Py<PyAny>> {
        self.reader(py, stream, self.core.key_reader(stream, key), options)
    }

    /// Creates a reader for one shard that polls a server-side reader.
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

    /// Creates a push query and returns an iterator over its rows.
    ///
    /// `sql` is a `SELECT` over streams, such as `SELECT line, delay FROM rides WHERE delay > 300`. The query sees
    /// records appended after it starts. Add `WITH (START = EARLIEST)` to the statement to include existing records.
    ///
    /// The query starts with `with`, `open` or the first read. It ends when the iterator is closed or
    /// garbage-collected. Use `execute_query` for other statements.
    fn query(&self, py: Python<'_>, sql: &str) -> PyResult<Py<PyAny>> {
        RowsBase::make(py, &self.core, &self.caller, sql)
    }
}
