//! Builds the nested named tuples that represent records in the upstream API.

use crate::{
    batch::ReceivedBatch,
    gate,
    named_tuple::{TupleFactory, untrack},
    record, record_id,
};
use hstreamdb::PayloadKind;
use pyo3::{
    prelude::*,
    sync::PyOnceLock,
    types::{PyBytes, PyDict, PyFloat, PyList, PyType},
};

/// Converts a batch to a list of `record(id, header(time, key, attributes), payload)` in one call.
///
/// A missing key is `None`. All numbers in structured records are floats.
///
/// Raises `CodecError` if the batch cannot be decoded.
#[pyfunction]
pub fn _published_records<'py>(
    batch: &Bound<'py, ReceivedBatch>,
    record: &Bound<'py, PyType>,
    header: &Bound<'py, PyType>,
    time: &Bound<'py, PyAny>,
) -> PyResult<Bound<'py, PyList>> {
    let py = batch.py();
    let (record, header, mut ids) =
        (TupleFactory::new(record)?, TupleFactory::new(header)?, record_id::TupleFactory::new(py)?);
    let mut keys = record::Keys::default();
    let all = batch.get().decoded(py)?;
    let mut made = Vec::with_capacity(all.len());
    for received in all {
        let attributes = record::attributes_of(py, received)?;
        let key = (!received.key.is_empty()).then(|| keys.make(py, &received.key));
        let about = header.make((time, key, attributes).into_pyobject(py)?)?;
        // The header and a raw record hold only strings, numbers and a dict of strings. A cycle needs a program that
        // puts a record into its own attributes; that cycle then leaks.
        untrack(&about);
        let id = ids.make(py, received.id)?;
        made.push(if received.kind == PayloadKind::HRecord {
            record.make((id, about, with_floats(py, received)?).into_pyobject(py)?)?
        } else {
            let raw = record.make((id, about, PyBytes::new(py, &received.payload)).into_pyobject(py)?)?;
            untrack(&raw);
            raw
        });
    }
    PyList::new(py, made)
}

/// The dict of a structured record, all numbers as floats.
fn with_floats<'py>(py: Python<'py>, record: &hstreamdb::ReceivedRecord) -> PyResult<Bound<'py, PyAny>> {
    static DECODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let decode = DECODE.get_or_try_init(py, || {
        let options = PyDict::new(py);
        options.set_item("parse_int", py.get_type::<PyFloat>())?;
        let decoder = py.import("json")?.getattr("JSONDecoder")?.call((), Some(&options))?;
        decoder.getattr("decode").map(Bound::unbind)
    })?;
    let _staying = gate::stay(py);
    decode.bind(py).call1((record::json_text(py, record)?,))
}
