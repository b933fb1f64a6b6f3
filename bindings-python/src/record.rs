//! The `ReceivedRecord` class and conversions of received records.

use crate::{dict_decoder::DictDecoder, errors, gate, record_id, row_values};
use hstreamdb::{Acker, PayloadKind, bindings::RecordView};
use pyo3::{
    exceptions::PyValueError,
    prelude::*,
    sync::PyOnceLock,
    types::{PyBytes, PyDict, PyString},
};

/// One received record.
#[pyclass(frozen, module = "hstreamdb")]
pub struct ReceivedRecord {
    inner: hstreamdb::ReceivedRecord,
    /// Set for a consumer's record. It does not keep the consumer attached.
    acker: Option<Acker>,
    id: PyOnceLock<Py<PyAny>>,
    payload: PyOnceLock<Py<PyBytes>>,
}

impl ReceivedRecord {
    /// Wraps a record. Its ack goes to `acker`.
    pub fn new(inner: hstreamdb::ReceivedRecord, acker: Option<Acker>) -> Self {
        ReceivedRecord { inner, acker, id: PyOnceLock::new(), payload: PyOnceLock::new() }
    }

    /// The same payload, kind, key and attributes, for another append.
    pub fn view(&self) -> RecordView<'_> {
        let hstreamdb::ReceivedRecord { key, payload, kind, attributes, .. } = &self.inner;
        RecordView { key, payload, kind: *kind, attributes }
    }
}

#[pymethods]
impl ReceivedRecord {
    /// The record's `RecordId`.
    #[getter]
    fn id<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let id = self.id.get_or_try_init(py, || record_id::make(py, self.inner.id))?;
        Ok(id.bind(py).clone())
    }

    /// The partition key; `""` if the record has none.
    #[getter]
    fn key(&self) -> &str {
        &self.inner.key
    }

    /// Returns the payload: bytes for a raw record, a dict for a structured record.
    ///
    /// Raises `CodecError` if a structured record is malformed.
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        match self.inner.kind {
            PayloadKind::HRecord => DictDecoder::new(py).dict(self.inner.id, &self.inner.payload),
            _ => Ok(self.payload(py).into_any()),
        }
    }

    /// The payload as bytes, copied on first access. A structured record is in its encoded form; see `value`.
    #[getter]
    fn payload<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        self.payload.get_or_init(py, || PyBytes::new(py, &self.inner.payload).unbind()).bind(py).clone()
    }

    /// `"raw"` or `"hrecord"`.
    #[getter]
    fn kind(&self) -> &'static str {
        self.inner.kind.name()
    }

    /// Time of the append in milliseconds since 1970, set by the server.
    #[getter]
    fn publish_time_ms(&self) -> i64 {
        self.inner.publish_time_ms
    }

    /// The record's attributes, as a dict of strings.
    #[getter]
    fn attributes<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        attributes_of(py, &self.inner)
    }

    /// Returns the dict of a structured record, or parses a raw record as JSON.
    ///
    /// Raises `InvalidArgumentError` for a raw record that is not JSON, `CodecError` for a damaged structured record.
    fn json<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        if self.inner.kind == PayloadKind::HRecord {
            return DictDecoder::new(py).dict(self.inner.id, &self.inner.payload);
        }
        let _staying = gate::stay(py);
        py.import("json")?.call_method1("loads", (self.payload(py),)).map_err(|cause| {
            if !cause.is_instance_of::<PyValueError>(py) {
                return cause;
            }
            let error = hstreamdb::Error::new(hstreamdb::ErrorKind::InvalidArgument, "decode json")
                .with_resource(format!("record {}", self.inner.id))
                .with_message(format!("the raw payload is not JSON text: {}", cause.value(py)));
            errors::raise(py, &error)
        })
    }

    /// Returns the fields as a row of `query`, without the type labels that SQL writes, such as `$numberLong`.
    ///
    /// Raises `CodecError` unless the record is structured or a JSON object.
    #[pyo3(signature = (*, native = false))]
    fn row<'py>(&self, py: Python<'py>, native: bool) -> PyResult<Bound<'py, PyAny>> {
        row_values::row_of(py, &self.inner, native)
    }

    /// Acknowledges this record. Never blocks.
    ///
    /// Raises `InvalidArgumentError` if the record came from a reader, and `ClosedError` if the consumer has stopped.
    fn ack(&self, py: Python<'_>) -> PyResult<()> {
        let acker = self.acker.as_ref().ok_or_else(|| not_from_consumer(py))?;
        gate::detach(py, || acker.ack(&[self.inner.id])).map_err(|error| errors::raise(py, &error))
    }

    fn __repr__(&self) -> String {
        let hstreamdb::ReceivedRecord { id, key, payload, .. } = &self.inner;
        format!("<ReceivedRecord {id} key={key:?} {} bytes>", payload.len())
    }
}

/// Creates Python strings for keys. Consecutive records with the same key share one object.
#[derive(Debug, Default)]
pub struct Keys<'py>(Option<(String, Bound<'py, PyString>)>);

impl<'py> Keys<'py> {
    /// One key.
    pub fn make(&mut self, py: Python<'py>, key: &str) -> Bound<'py, PyString> {
        match &self.0 {
            Some((known, made)) if known == key => made.clone(),
            _ => {
                let made = PyString::new(py, key);
                self.0 = Some((key.to_owned(), made.clone()));
                made
            }
        }
    }
}

/// The attributes as a dict.
pub fn attributes_of<'py>(
    py: Python<'py>,
    record: &hstreamdb::ReceivedRecord,
) -> PyResult<Bound<'py, PyDict>> {
    let attributes = PyDict::new(py);
    for (name, value) in &record.attributes {
        attributes.set_item(name, value)?;
    }
    Ok(attributes)
}

/// Returns the error for acknowledging a reader's record.
pub fn not_from_consumer(py: Python<'_>) -> PyErr {
    let error = hstreamdb::Error::new(hstreamdb::ErrorKind::InvalidArgument, "ack")
        .with_message("it came from a reader; only what a consumer delivered can be acknowledged");
    errors::raise(py, &error)
}
