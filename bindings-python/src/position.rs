//! The `StreamPosition` class.

use crate::{errors, lock::lock, record_id};
use pyo3::{prelude::*, types::PyList};
use std::sync::{Mutex, MutexGuard};

/// A reader's position: for each shard, the last record read or the start offset.
///
/// `str()` returns one line that you can store and pass as `from_` to another reader, in any process or language.
///
/// >>> from hstreamdb import RecordId, StreamPosition
/// >>> position = StreamPosition()
/// >>> position.advance(RecordId(7, 1000000000000000003, 2))
/// >>> str(position)
/// '7:>1000000000000000003-2'
/// >>> StreamPosition(str(position)) == position
/// True
#[pyclass(frozen, module = "hstreamdb")]
#[derive(Debug)]
pub struct StreamPosition(Mutex<hstreamdb::StreamPosition>);

impl StreamPosition {
    /// The core's position for Python.
    pub fn from_core(position: hstreamdb::StreamPosition) -> Self {
        StreamPosition(Mutex::new(position))
    }

    fn lock(&self) -> MutexGuard<'_, hstreamdb::StreamPosition> {
        lock(&self.0)
    }

    /// Returns the text form.
    pub fn text(&self) -> String {
        self.lock().to_string()
    }
}

#[pymethods]
impl StreamPosition {
    /// Parses the text form. Shards that it does not mention are read from their oldest record.
    #[new]
    #[pyo3(signature = (text = ""))]
    fn new(py: Python<'_>, text: &str) -> PyResult<Self> {
        let position = text.parse().map_err(|error| errors::raise(py, &error))?;
        Ok(StreamPosition::from_core(position))
    }

    /// The ids of the shards in this position, in ascending order.
    #[getter]
    fn shards<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let shards: Vec<u64> = self.lock().shards().collect();
        PyList::new(py, shards)
    }

    /// Returns the id of the last record read from a shard, or `None`.
    fn last_read(&self, py: Python<'_>, shard_id: u64) -> PyResult<Option<Py<PyAny>>> {
        let last = self.lock().last_read(shard_id);
        last.map(|id| record_id::make(py, id)).transpose()
    }

    /// Marks the record and all earlier records of its shard as read. A position never moves backwards.
    fn advance(&self, record_id: &Bound<'_, PyAny>) -> PyResult<()> {
        let id = record_id::argument(record_id)?;
        self.lock().advance(id);
        Ok(())
    }

    fn __str__(&self) -> String {
        self.text()
    }

    fn __repr__(&self) -> String {
        format!("StreamPosition({:?})", self.text())
    }

    fn __eq__(&self, other: &Bound<'_, PyAny>) -> bool {
        // Lock one at a time: a position may be compared with itself.
        let text = self.text();
        other.cast::<StreamPosition>().is_ok_and(|other| other.get().text() == text)
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> (Bound<'py, PyAny>, (String,)) {
        (py.get_type::<StreamPosition>().into_any(), (self.text(),))
    }
}
