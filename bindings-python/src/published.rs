//! Builds the nested named tuples that represent records in the upstream API.

use crate::{
    batch::ReceivedBatch,
    dict_decoder::DictDecoder,
    named_tuple::{TupleFactory, untrack},
    record, record_id,
};
use hstreamdb::PayloadKind;
use pyo3::{
    prelude::*,
    types::{PyBytes, PyList, PyType},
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
    let record = TupleFactory::new(record)?;
    let header = TupleFactory::new(header)?;
    let mut ids = record_id::TupleFactory::new(py)?;
    let mut keys = record::Keys::default();
    let all = batch.get().decoded(py)?;
    let mut decoder = DictDecoder::new(py).with_floats_only();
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
            record.make((id, about, decoder.dict(received.id, &received.payload)?).into_pyobject(py)?)?
        } else {
            let raw = record.make((id, about, PyBytes::new(py, &received.payload)).into_pyobject(py)?)?;
            untrack(&raw);
            raw
        });
    }
    PyList::new(py, made)
}
