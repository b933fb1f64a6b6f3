//! Encoding and decoding of structured records.

use crate::{dict_decoder::DictDecoder, dict_encoder::with_payload};
use hstreamdb::RecordId;
use pyo3::{
    prelude::*,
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
pub struct HRecord(Vec<u8>);

impl HRecord {
    /// The encoded fields.
    pub fn payload(&self) -> &[u8] {
        &self.0
    }
}

#[pymethods]
impl HRecord {
    /// Raises `InvalidArgumentError` if the dict cannot be encoded.
    #[new]
    fn new(value: &Bound<'_, PyAny>) -> PyResult<Self> {
        if let Ok(encoded) = value.cast::<PyBytes>() {
            return Ok(HRecord(encoded.as_bytes().to_vec()));
        }
        with_payload(value.cast::<PyDict>()?, false, |payload| HRecord(payload.to_vec()))
    }

    fn __bytes__<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.0)
    }

    fn __len__(&self) -> usize {
        self.0.len()
    }

    fn __repr__(&self) -> String {
        format!("<HRecord of {} bytes>", self.0.len())
    }
}

/// Encodes a dict as a structured record. Times, decimals, bytes and large integers get type labels.
///
/// Raises `TypeError` or `InvalidArgumentError`, with the name of the field, if the dict cannot be stored.
#[pyfunction]
pub fn hrecord_encode<'py>(py: Python<'py>, value: &Bound<'py, PyDict>) -> PyResult<Bound<'py, PyBytes>> {
    with_payload(value, false, |payload| PyBytes::new(py, payload))
}

/// Decodes the result of `hrecord_encode`, or the payload of a received structured record, to a dict.
///
/// Raises `CodecError` if the bytes are not a structured record.
#[pyfunction]
pub fn hrecord_decode<'py>(py: Python<'py>, encoded: &[u8]) -> PyResult<Bound<'py, PyAny>> {
    DictDecoder::new(py).dict(RecordId { shard_id: 0, batch_id: 0, batch_index: 0 }, encoded)
}

/// Returns the canonical partition key of a number: `7.0` becomes `7`.
#[pyfunction]
pub fn _number_key(number: &str) -> Cow<'_, str> {
    hstreamdb::bindings::number_key(number)
}
