//! `ReceivedBatch`: a lazily decoded batch, with access by column or by record.

use crate::{
    codec::Codec,
    dict_decoder::DictDecoder,
    errors, gate,
    record::{Keys, ReceivedRecord, Settler, attributes_of},
    record_id, row_values,
    settlement::Settlement,
};
use hstreamdb::{
    Acker,
    bindings::{BatchContent, RecordLocation},
};
use pyo3::{
    prelude::*,
    sync::PyOnceLock,
    types::{PyBytes, PyIterator, PyList, PyString, PyTuple},
};

/// A batch of records, decoded on first access. With batch limits, they can be from several appends and shards.
///
/// `payloads`, `keys`, `ids` and the other columns each return the values of the whole batch in one call. `records`
/// creates one object per record. If the batch cannot be decoded, all of these except `ids` raise `CodecError`. The
/// batch can still be acknowledged.
///
/// To test a handler, construct a batch from values or records. The `outcome` of each record shows its decision.
///
/// >>> batch = hstreamdb.ReceivedBatch([{"quantity": 2}, hstreamdb.ReceivedRecord(b"?", key="bob")])
/// >>> batch.records[1].reject("not an order")
/// >>> batch.ack()
/// >>> [record.outcome for record in batch]
/// [('ack', None), ('reject', 'not an order')]
#[pyclass(frozen, module = "hstreamdb")]
pub struct ReceivedBatch {
    inner: hstreamdb::ReceivedBatch,
    /// Set for a consumer's batch. It does not keep the consumer attached, because a batch can live indefinitely.
    acker: Option<Acker>,
    codec: Option<Codec>,
    records: PyOnceLock<Py<PyList>>,
    /// The records of a batch that a test constructed. Each has its own codec and outcome.
    constructed: Option<Vec<Py<ReceivedRecord>>>,
}

impl ReceivedBatch {
    /// Wraps a batch. Acks go to `acker`.
    pub fn new(inner: hstreamdb::ReceivedBatch, acker: Option<Acker>, codec: Option<Codec>) -> Self {
        ReceivedBatch { inner, acker, codec, records: PyOnceLock::new(), constructed: None }
    }

    /// Creates a batch that no server has delivered.
    pub fn constructed(py: Python<'_>, records: Vec<Bound<'_, ReceivedRecord>>) -> PyResult<Self> {
        let copies: Vec<_> = records.iter().map(|record| record.get().inner().clone()).collect();
        let count = records.first().and_then(|record| record.get().delivery_count());
        let inner = hstreamdb::ReceivedBatch::from_records(&copies, count);
        let batch = ReceivedBatch::new(inner.map_err(|error| errors::raise(py, &error))?, None, None);
        Ok(ReceivedBatch { constructed: Some(records.into_iter().map(Bound::unbind).collect()), ..batch })
    }

    fn settle(&self, py: Python<'_>, settlement: &Settlement) -> PyResult<()> {
        match &self.constructed {
            Some(records) => {
                records.iter().try_for_each(|record| record.get().settle(py, settlement.clone()))
            }
            None => settlement.send(py, self.acker.as_ref(), self.inner.ids()),
        }
    }

    /// All records.
    pub fn decoded(&self, py: Python<'_>) -> PyResult<&[hstreamdb::ReceivedRecord]> {
        gate::detach(py, || self.inner.decoded()).map_err(|error| errors::raise(py, &error))
    }

    /// Returns the offsets of the records, from which columns are built without a value per record.
    fn content(&self, py: Python<'_>) -> PyResult<&BatchContent> {
        gate::detach(py, || self.inner.content()).map_err(|error| errors::raise(py, &error))
    }
}

fn column<'py, T>(py: Python<'py>, values: impl Iterator<Item = PyResult<T>>) -> PyResult<Bound<'py, PyList>>
where
    T: IntoPyObject<'py>,
{
    PyList::new(py, values.collect::<PyResult<Vec<T>>>()?)
}

#[pymethods]
impl ReceivedBatch {
    /// One `ReceivedRecord` per record, created on first access.
    #[getter]
    fn records<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let records = self.records.get_or_try_init(py, || {
            if let Some(records) = &self.constructed {
                return Ok(PyList::new(py, records)?.unbind());
            }
            let decoded =
                gate::detach(py, || self.inner.records()).map_err(|error| errors::raise(py, &error))?;
            let settler = || self.acker.clone().map_or(Settler::None, Settler::Consumer);
            let count = self.inner.delivery_count();
            let is_last = self.is_last_attempt();
            let records: Vec<_> = decoded
                .into_iter()
                .map(|record| {
                    let record = ReceivedRecord::new(record, settler(), self.codec.clone(), count);
                    Py::new(py, record.with_last_attempt(is_last))
                })
                .collect::<PyResult<_>>()?;
            PyResult::Ok(PyList::new(py, records)?.unbind())
        })?;
        Ok(records.bind(py).clone())
    }

    /// The ids of all records. Does not decode the batch.
    #[getter]
    fn ids<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        record_id::tuple(py, self.inner.ids())
    }

    /// The keys of all records; `""` for a record without one.
    #[getter]
    fn keys<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let mut keys = Keys::default();
        let content = self.content(py)?;
        column(py, content.records().iter().map(|record| Ok(keys.make(py, content.key_of(record)))))
    }

    /// The payloads of all records as bytes. Structured records are in their encoded form.
    #[getter]
    fn payloads<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let content = self.content(py)?;
        PyList::new(py, content.records().iter().map(|record| PyBytes::new(py, content.payload_of(record))))
    }

    /// The attributes of all records, one dict per record.
    #[getter]
    fn attributes<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        column(py, self.decoded(py)?.iter().map(|record| attributes_of(py, record)))
    }

    /// `"raw"` or `"hrecord"` for each record.
    #[getter]
    fn kinds<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let records = self.content(py)?.records();
        column(py, records.iter().map(|record| Ok(PyString::intern(py, record.kind().name()))))
    }

    /// Returns `ReceivedRecord.value` of every record.
    fn values<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        if let Some(records) = &self.constructed {
            return column(py, records.iter().map(|record| record.get().value(py)));
        }
        let content = self.content(py)?;
        let mut decoder = DictDecoder::new(py);
        let value = |(record, id): (&RecordLocation, &hstreamdb::RecordId)| {
            let payload = content.payload_of(record);
            match &self.codec {
                Some(codec) => codec.decode(&mut decoder, *id, record.kind(), payload),
                None => decoder.value(*id, record.kind(), payload),
            }
        };
        column(py, content.records().iter().zip(self.inner.ids()).map(value))
    }

    /// Returns `ReceivedRecord.row` of every record.
    fn rows<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        row_values::list_of(py, std::slice::from_ref(&self.inner))
    }

    /// Id of the shard that holds the first record. Without batch limits, it holds all of them.
    #[getter]
    fn shard_id(&self) -> u64 {
        self.inner.shard_id()
    }

    /// Time of the first record's append in milliseconds since 1970, set by the server.
    #[getter]
    fn publish_time_ms(&self) -> i64 {
        self.inner.publish_time_ms()
    }

    /// Returns `ReceivedRecord.publish_time_ms` of every record.
    fn _publish_times_ms(&self) -> Vec<i64> {
        (0..self.inner.len()).map(|position| self.inner.publish_time_ms_at(position)).collect()
    }

    /// Size as received, in bytes, possibly compressed.
    #[getter]
    fn encoded_bytes(&self) -> usize {
        self.inner.encoded_bytes()
    }

    /// Whether this consumer has received any of these records before. Deliveries to other consumers are not detected.
    #[getter]
    fn is_redelivered(&self) -> bool {
        self.inner.is_redelivered()
    }

    /// `ReceivedRecord.delivery_count`, which is the same for all records of a batch.
    #[getter]
    fn delivery_count(&self) -> Option<u32> {
        self.inner.delivery_count()
    }

    /// `ReceivedRecord.is_last_attempt`, which is the same for all records of a batch.
    #[getter]
    fn is_last_attempt(&self) -> bool {
        match &self.constructed {
            Some(records) => records.first().is_some_and(|record| record.get().is_last_attempt()),
            None => self.inner.is_last_attempt(),
        }
    }

    /// Acknowledges the records of the batch that were not nacked or rejected. Never blocks: acks are sent in groups.
    ///
    /// Raises `InvalidArgumentError` if the batch came from a reader, and `ClosedError` if the consumer has stopped.
    fn ack(&self, py: Python<'_>) -> PyResult<()> {
        self.settle(py, &Settlement::Ack)
    }

    /// Like `ReceivedRecord.nack`, for every record of the batch.
    #[pyo3(signature = (delay = None))]
    fn nack(&self, py: Python<'_>, delay: Option<&Bound<'_, PyAny>>) -> PyResult<()> {
        self.settle(py, &Settlement::nack(delay)?)
    }

    /// Like `ReceivedRecord.postpone`, for every record of the batch.
    fn postpone(&self, py: Python<'_>, delay: &Bound<'_, PyAny>) -> PyResult<()> {
        self.settle(py, &Settlement::postpone(delay)?)
    }

    /// Like `ReceivedRecord.extend`, for every record of the batch.
    fn extend(&self, py: Python<'_>) -> PyResult<()> {
        self.settle(py, &Settlement::Extend)
    }

    /// Like `ReceivedRecord.reject`, for every record of the batch.
    fn reject(&self, py: Python<'_>, reason: String) -> PyResult<()> {
        self.settle(py, &Settlement::Reject(reason))
    }

    fn __len__(&self) -> usize {
        self.inner.len()
    }

    fn __iter__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyIterator>> {
        self.records(py)?.try_iter()
    }

    fn __repr__(&self) -> String {
        format!("<ReceivedBatch of shard {}: {} records>", self.inner.shard_id(), self.inner.len())
    }
}
