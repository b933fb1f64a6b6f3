//! Decodes the rows of a query with a codec, when the application takes them.

use crate::{
    codec::{self, Codec},
    dict_decoder::DictDecoder,
    errors, gate,
};
use hstreamdb::{Error, ErrorKind, ReceivedBatch, ReceivedRecord};
use pyo3::{prelude::*, types::PyList};

#[pyclass(frozen, module = "hstreamdb._native")]
struct EncodedRow(ReceivedRecord);

/// Returns the rows of the batches as a list for [`decode`].
pub fn encoded_rows(py: Python<'_>, batches: &[ReceivedBatch]) -> PyResult<Py<PyAny>> {
    let rows = PyList::empty(py);
    for batch in batches {
        for record in gate::detach(py, || batch.records()).map_err(|error| errors::raise(py, &error))? {
            rows.append(EncodedRow(record))?;
        }
    }
    Ok(rows.into_any().unbind())
}

/// Returns the value of a row, or raises `CodecError`.
pub fn decode<'py>(
    codec: &Codec,
    decoder: &mut DictDecoder<'py>,
    row: &Bound<'py, PyAny>,
) -> PyResult<Bound<'py, PyAny>> {
    let py = row.py();
    let EncodedRow(record) = row.cast::<EncodedRow>()?.get();
    match codec.decode(decoder, record.id, record.kind, &record.payload) {
        // In a handler, the error of a record would mark the handler's own record as invalid.
        Err(refusal) if codec::is_refusal(refusal.value(py).as_any()) => {
            let message: String = refusal.value(py).getattr("message")?.extract()?;
            let error = errors::raise(py, &Error::new(ErrorKind::Codec, "decode row").with_message(message));
            error.set_cause(py, refusal.cause(py));
            Err(error)
        }
        decoded => decoded,
    }
}
