//! Encoding and decoding of structured records.

use crate::{
    errors,
    fields::{self, Texts},
    gate,
};
use hstreamdb::{PayloadKind, Record};
use pyo3::{
    prelude::*,
    sync::PyOnceLock,
    types::{PyBytes, PyDict},
};
use std::borrow::Cow;

/// An encoded structured record, which can be appended like a dict.
///
/// Create it from a dict, from the result of `hrecord_encode`, or from the payload of a received structured record.
/// `len()` is its size in bytes.
///
/// >>> from hstreamdb import HRecord, hrecord_encode
/// >>> record = HRecord({"a": 1})
/// >>> bytes(record) == hrecord_encode({"a": 1})
/// True
/// >>> len(HRecord(bytes(record))) == len(record)
/// True
#[pyclass(frozen, module = "hstreamdb")]
pub struct HRecord(Record);

impl HRecord {
    /// The core's record, without a key.
    pub fn record(&self) -> Record {
        self.0.clone()
    }
}

#[pymethods]
impl HRecord {
    /// Raises `InvalidArgumentError` if the dict cannot be encoded.
    #[new]
    fn new(value: &Bound<'_, PyAny>) -> PyResult<Self> {
        if let Ok(encoded) = value.cast::<PyBytes>() {
            let mut record = Record::raw(encoded.as_bytes().to_vec());
            record.kind = PayloadKind::HRecord;
            return Ok(HRecord(record));
        }
        structured(value.cast::<PyDict>()?.as_any()).map(HRecord)
    }

    fn __bytes__<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.0.payload)
    }

    fn __len__(&self) -> usize {
        self.0.payload.len()
    }

    fn __repr__(&self) -> String {
        format!("<HRecord of {} bytes>", self.0.payload.len())
    }
}

/// Encodes a dict as a structured record. Numbers become floats.
///
/// Raises `InvalidArgumentError` if the dict cannot be stored. This includes integers beyond 2**53 that a float cannot
/// represent exactly; store those as strings.
#[pyfunction]
pub fn hrecord_encode<'py>(py: Python<'py>, value: &Bound<'py, PyDict>) -> PyResult<Bound<'py, PyBytes>> {
    Ok(PyBytes::new(py, &structured(value.as_any())?.payload))
}

/// Decodes the result of `hrecord_encode`, or the payload of a received structured record, to a dict.
///
/// Raises `CodecError` if the bytes are not a structured record.
#[pyfunction]
pub fn hrecord_decode<'py>(py: Python<'py>, encoded: &[u8]) -> PyResult<Bound<'py, PyAny>> {
    let record = hstreamdb::ReceivedRecord {
        id: hstreamdb::RecordId { shard_id: 0, batch_id: 0, batch_index: 0 },
        key: String::new(),
        attributes: Vec::new(),
        publish_time_ms: 0,
        kind: PayloadKind::HRecord,
        payload: encoded.to_vec().into(),
    };
    let text = record.to_json().map_err(|error| errors::raise(py, &error))?;
    let _staying = gate::stay(py);
    py.import("json")?.call_method1("loads", (text,))
}

/// Returns the canonical partition key of a number: `7.0` becomes `7`.
#[pyfunction]
pub fn _number_key(number: &str) -> Cow<'_, str> {
    hstreamdb::bindings::number_key(number)
}

/// The structured record of a dict.
pub fn structured(payload: &Bound<'_, PyAny>) -> PyResult<Record> {
    static DUMPS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = payload.py();
    let _staying = gate::stay(py);
    let dumps = DUMPS.import(py, "json", "dumps")?;
    fields::check(payload, Texts::Skip)?;
    let json: String = dumps.call1((payload,))?.extract()?;
    Record::hrecord_json(&json).or_else(|error| {
        fields::check(payload, Texts::Check)?;
        Err(errors::raise(py, &error))
    })
}
