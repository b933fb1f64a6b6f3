//! Converts the sequence numbers of a named producer.

use crate::gate;
use hstreamdb::RecordBatch;
use pyo3::{
    exceptions::{PyOverflowError, PyValueError},
    prelude::*,
};

/// Converts one number.
pub fn sequence_of(value: &Bound<'_, PyAny>) -> PyResult<u64> {
    value.extract().map_err(|error: PyErr| {
        if !error.is_instance_of::<PyOverflowError>(value.py()) {
            return error;
        }
        PyValueError::new_err(format!("a sequence number is from 0 to 2**64 - 1, not {value}"))
    })
}

/// Adds the numbers of an iterable to a batch. The core checks their count.
pub fn with_sequences(batch: RecordBatch, sequences: &Bound<'_, PyAny>) -> PyResult<RecordBatch> {
    // Iterating over a generator runs Python code.
    let _staying = gate::stay(sequences.py());
    let numbers = sequences.try_iter()?.take(batch.len() + 1).map(|item| sequence_of(&item?));
    let numbers: Vec<u64> = numbers.collect::<PyResult<_>>()?;
    Ok(batch.with_sequences(numbers))
}
