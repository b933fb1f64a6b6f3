//! Converts the sequence numbers of a named producer.

use crate::gate;
use hstreamdb::RecordBatch;
use pyo3::{
    exceptions::{PyOverflowError, PyValueError},
    prelude::*,
};

/// A sequence number as an argument.
#[derive(Debug, Clone, Copy)]
pub struct Sequence(u64);

impl From<Sequence> for u64 {
    fn from(sequence: Sequence) -> u64 {
        sequence.0
    }
}

impl FromPyObject<'_, '_> for Sequence {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        value.extract().map(Sequence).map_err(|error: PyErr| {
            if !error.is_instance_of::<PyOverflowError>(value.py()) {
                return error;
            }
            PyValueError::new_err(format!("a sequence number is from 0 to 2**64 - 1, not {}", *value))
        })
    }
}

/// Adds the numbers of an iterable to a batch. The core checks their count.
pub fn with_sequences(batch: RecordBatch, sequences: Option<&Bound<'_, PyAny>>) -> PyResult<RecordBatch> {
    let Some(sequences) = sequences else { return Ok(batch) };
    // Iterating over a generator runs Python code.
    let _staying = gate::stay(sequences.py());
    let numbers = sequences.try_iter()?.take(batch.len() + 1).map(|item| Ok(item?.extract::<Sequence>()?.0));
    let numbers: Vec<u64> = numbers.collect::<PyResult<_>>()?;
    Ok(batch.with_sequences(numbers))
}
