//! The `codec` option: converts between the application's values and payloads.
//!
//! `hstreamdb._codecs` adapts dataclasses and the classes of other libraries.

use crate::{
    errors, gate, row_values,
    typed_encoder::{self, Refusal},
};
use hstreamdb::{
    Error, ErrorKind, PayloadKind, ReceivedRecord,
    bindings::{StructEncoder, typed_payload},
};
use pyo3::{
    exceptions::{PyException, PyTypeError},
    prelude::*,
    sync::PyOnceLock,
    types::{PyByteArray, PyBytes, PyDict},
};
use std::sync::Arc;

/// The operation of errors for invalid records.
const DECODE: &str = "decode value of record";

/// The codec of a producer, consumer or reader. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Codec(Arc<Functions>);

#[derive(Debug)]
struct Functions {
    /// The option as the application gave it.
    option: Py<PyAny>,
    encode: Py<PyAny>,
    decode: Py<PyAny>,
    /// Whether a raw record is parsed as a JSON object before `decode` gets it.
    needs_fields: bool,
}

impl Codec {
    /// Reads the option. Raises `TypeError` if it is not a codec.
    pub fn of(option: Option<&Bound<'_, PyAny>>) -> PyResult<Option<Codec>> {
        static ADAPT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let Some(option) = option else { return Ok(None) };
        let _staying = gate::stay(option.py());
        let adapter = ADAPT.import(option.py(), "hstreamdb._codecs", "adapt")?.call1((option,))?;
        let (encode, decode, needs_fields) = adapter.extract()?;
        Ok(Some(Codec(Arc::new(Functions { option: option.clone().unbind(), encode, decode, needs_fields }))))
    }

    /// The option as the application gave it.
    pub fn option(&self) -> &Py<PyAny> {
        &self.0.option
    }

    /// Encodes a value and passes the payload to `take`. The caller holds `gate::stay`.
    ///
    /// Raises `InvalidArgumentError`, caused by the codec's exception if there is one.
    pub fn encode<R>(
        &self,
        value: &Bound<'_, PyAny>,
        take: impl FnOnce(PayloadKind, &[u8]) -> R,
    ) -> PyResult<R> {
        let py = value.py();
        let invalid = || Error::new(ErrorKind::InvalidArgument, "encode record");
        let encoded = self.0.encode.bind(py).call1((value,)).map_err(|cause| caused(py, invalid(), cause))?;
        if let Ok(fields) = encoded.cast::<PyDict>() {
            let mut encoder = StructEncoder::default();
            match typed_encoder::write_dict(&mut encoder, fields) {
                Ok(()) => Ok(take(PayloadKind::HRecord, encoder.finish())),
                Err(Refusal::Field(path, reason)) => {
                    Err(errors::raise(py, &invalid().with_message(path.describe(&reason))))
                }
                Err(Refusal::Interrupt(error)) => Err(error),
            }
        } else if let Ok(bytes) = encoded.cast::<PyBytes>() {
            Ok(take(PayloadKind::Raw, bytes.as_bytes()))
        } else if let Ok(bytes) = encoded.cast::<PyByteArray>() {
            Ok(take(PayloadKind::Raw, &bytes.to_vec()))
        } else {
            let text = format!("the codec must return bytes or a dict, not {}", encoded.get_type().name()?);
            Err(caused(py, invalid(), PyTypeError::new_err(text)))
        }
    }

    /// Decodes a record. Raises `CodecError`, caused by the codec's exception if there is one.
    pub fn decode<'py>(&self, py: Python<'py>, record: &ReceivedRecord) -> PyResult<Bound<'py, PyAny>> {
        let _staying = gate::stay(py);
        let invalid = || Error::new(ErrorKind::Codec, DECODE).with_resource(record.id.to_string());
        let payload = if record.kind == PayloadKind::Raw && !self.0.needs_fields {
            Ok(PyBytes::new(py, &record.payload).into_any())
        } else {
            let fields = typed_payload(record.kind, &record.payload)
                .map_err(|error| errors::raise(py, &invalid().with_message(error.message())))?;
            row_values::dict_of(py, &fields)
        };
        let value = payload.and_then(|payload| self.0.decode.bind(py).call1((payload,)));
        value.map_err(|cause| caused(py, invalid(), cause))
    }
}

/// Whether an exception is the error of [`Codec::decode`] for an invalid record.
pub fn is_refusal(exception: &Bound<'_, PyAny>) -> bool {
    exception.getattr("operation").and_then(|operation| operation.eq(DECODE)).unwrap_or(false)
}

/// Wraps an `Exception` of a codec. Others, such as `KeyboardInterrupt`, pass through.
fn caused(py: Python<'_>, error: Error, cause: PyErr) -> PyErr {
    if !cause.is_instance_of::<PyException>(py) {
        return cause;
    }
    // pydantic's messages have several lines.
    let text = cause.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    let exception = errors::raise(py, &error.with_message(text));
    exception.set_cause(py, Some(cause));
    exception
}
