//! Encoded structured records, and the keys of numbers.

use crate::{dict_encoder::with_payload, typed_encoder::Api};
use pyo3::{
    prelude::*,
    types::{PyBytes, PyDict},
};

/// A structured record as the upstream API encodes it, which can be appended like a dict.
///
/// Create it from a dict, or from an encoded payload. An integer that a double represents exactly has no type label.
#[pyclass(frozen, module = "hstreamdb._native")]
pub struct HRecord(Vec<u8>);

impl HRecord {
    /// The encoded fields.
    pub fn payload(&self) -> &[u8] {
        &self.0
    }
}

#[pymethods]
impl HRecord {
    /// Raises `TypeError` or `InvalidArgumentError`, with the name of the field, if the dict cannot be stored.
    #[new]
    fn new(value: &Bound<'_, PyAny>) -> PyResult<Self> {
        if let Ok(encoded) = value.cast::<PyBytes>() {
            return Ok(HRecord(encoded.as_bytes().to_vec()));
        }
        with_payload(value.cast::<PyDict>()?, Api::Upstream, |payload| HRecord(payload.to_vec()))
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
