//! The `codec` option: converts between the application's values and payloads.
//!
//! `hstreamdb._codecs` adapts dataclasses and the classes of other libraries. A value that the model's [`Plan`] does
//! not handle is read back before it is appended, so that a changed value fails at the producer.

use crate::{
    dict_decoder::DictDecoder,
    dict_encoder, errors, gate,
    plan::Plan,
    row_values,
    typed_encoder::{self, Api, Refusal},
};
use hstreamdb::{
    Error, ErrorKind, PayloadKind, RecordId,
    bindings::{StructEncoder, typed_payload},
};
use pyo3::{
    exceptions::{PyException, PyTypeError},
    intern,
    prelude::*,
    sync::PyOnceLock,
    types::{PyByteArray, PyBytes, PyDict},
};
use std::sync::Arc;

/// The operation of errors for invalid records.
const DECODE: &str = "decode value of record";
/// Limits the revisions of a record. Each one names the classes of at least one more level of nested unions.
const MAX_REVISIONS: usize = 32;

/// The codec of a producer, consumer or reader. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Codec(Arc<Functions>);

/// The fields of `hstreamdb._codecs.Adapter`.
#[derive(Debug)]
struct Functions {
    /// The option as the application gave it.
    option: Py<PyAny>,
    encode: Py<PyAny>,
    decode: Py<PyAny>,
    /// Whether a raw record is parsed as a JSON object before `decode` gets it.
    needs_fields: bool,
    verify: Option<Py<PyAny>>,
    plan: Option<Plan>,
    /// Whether the plan can also build the values.
    plan_reads: bool,
    /// Takes the fields of a raw record and its JSON text, and returns the fields with the digits that floats have
    /// lost.
    with_digits: Option<Py<PyAny>>,
    /// The library's validator. For fields that name no class, it gives the result of `decode` or fails.
    validate: Option<Py<PyAny>>,
}

impl Codec {
    /// Reads the option. Raises `TypeError` if it is not a codec.
    pub fn of(option: Option<&Bound<'_, PyAny>>) -> PyResult<Option<Codec>> {
        static ADAPT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let Some(option) = option else { return Ok(None) };
        let _staying = gate::stay(option.py());
        let adapter = ADAPT.import(option.py(), "hstreamdb._codecs", "adapt")?.call1((option,))?;
        let (encode, decode, needs_fields, verify, plan, plan_reads, with_digits, validate) =
            adapter.extract::<(_, _, _, _, Option<Bound<'_, PyAny>>, _, _, _)>()?;
        let option = option.clone().unbind();
        let plan = plan.as_ref().map(Plan::of).transpose()?;
        Ok(Some(Codec(Arc::new(Functions {
            option,
            encode,
            decode,
            needs_fields,
            verify,
            plan,
            plan_reads,
            with_digits,
            validate,
        }))))
    }

    /// Like [`of`](Self::of). Without the option, the class of `sample` is the codec if it is a model.
    pub fn of_or_model(
        option: Option<&Bound<'_, PyAny>>,
        sample: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Option<Codec>> {
        static MODEL_OF: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let is_usual = |sample: &&Bound<'_, PyAny>| {
            sample.is_instance_of::<PyBytes>() || sample.is_instance_of::<PyDict>()
        };
        let (None, Some(sample)) = (option, sample.filter(|sample| !is_usual(sample))) else {
            return Codec::of(option);
        };
        let _staying = gate::stay(sample.py());
        let model = MODEL_OF.import(sample.py(), "hstreamdb._codecs", "model_of")?.call1((sample,))?;
        Codec::of(Some(&model).filter(|model| !model.is_none()))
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
        if let Some(plan) = &self.0.plan {
            let mut encoder = dict_encoder::take_encoder();
            match plan.write(&mut encoder, value) {
                Ok(()) => {
                    return Ok(dict_encoder::finish(encoder, |payload| take(PayloadKind::HRecord, payload)));
                }
                Err(Refusal::Field(..)) => {}
                Err(Refusal::Interrupt(error)) => return Err(error),
            }
        }
        let encoded =
            self.0.encode.bind(py).call1((value,)).map_err(|cause| caused(py, unencodable(), cause))?;
        if let Ok(fields) = encoded.cast::<PyDict>() {
            let encoder = self.write_verified(value, fields.clone())?;
            Ok(dict_encoder::finish(encoder, |payload| take(PayloadKind::HRecord, payload)))
        } else if let Ok(bytes) = encoded.cast::<PyBytes>() {
            Ok(take(PayloadKind::Raw, bytes.as_bytes()))
        } else if let Ok(bytes) = encoded.cast::<PyByteArray>() {
            Ok(take(PayloadKind::Raw, &bytes.to_vec()))
        } else {
            let text = format!("the codec must return bytes or a dict, not {}", encoded.get_type().name()?);
            Err(caused(py, unencodable(), PyTypeError::new_err(text)))
        }
    }

    /// Writes the fields of a value. `verify` accepts what a reader would get, raises, or returns revised fields.
    fn write_verified<'py>(
        &self,
        value: &Bound<'py, PyAny>,
        mut fields: Bound<'py, PyDict>,
    ) -> PyResult<Box<StructEncoder>> {
        let py = value.py();
        for _ in 0..MAX_REVISIONS {
            let encoder = write(&fields)?;
            let Some(verify) = &self.0.verify else { return Ok(encoder) };
            let stored = DictDecoder::new(py).native_dict(PayloadKind::HRecord, encoder.finish());
            let stored = stored.map_err(|error| errors::raise(py, &error))??;
            let revised = verify.bind(py).call1((value, &fields, stored));
            match revised.map_err(|cause| caused(py, unencodable(), cause))?.cast_into::<PyDict>() {
                Ok(revised) => fields = revised,
                Err(_) => return Ok(encoder),
            }
        }
        Err(errors::raise(py, &unencodable().with_message("the unions of the value are nested too deeply")))
    }

    /// Decodes a payload. Raises `CodecError`, caused by the codec's exception if there is one.
    pub fn decode<'py>(
        &self,
        decoder: &mut DictDecoder<'py>,
        id: RecordId,
        kind: PayloadKind,
        payload: &[u8],
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = decoder.py();
        let _staying = gate::stay(py);
        if let Some(plan) = self.0.plan.as_ref().filter(|_| self.0.plan_reads && kind == PayloadKind::HRecord)
        {
            match decoder.with_native_tokens(id, payload, |objects, tokens| plan.read(py, objects, tokens)) {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(Refusal::Interrupt(error))) => return Err(error),
                Ok(Err(Refusal::Field(..))) | Err(_) => {}
            }
        }
        let invalid = || Error::new(ErrorKind::Codec, DECODE).with_resource(id.to_string());
        let payload = if kind == PayloadKind::Raw && !self.0.needs_fields {
            Ok(PyBytes::new(py, payload).into_any())
        } else {
            let fields = decoder.native_dict(kind, payload);
            let fields =
                fields.map_err(|error| errors::raise(py, &invalid().with_message(error.message())))?;
            match self.0.with_digits.as_ref().filter(|_| kind == PayloadKind::Raw) {
                Some(with_digits) => {
                    fields.and_then(|fields| with_digits.bind(py).call1((fields, PyBytes::new(py, payload))))
                }
                None => fields,
            }
        };
        let value = payload.and_then(|payload| self.value_of(&payload));
        value.map_err(|cause| caused(py, invalid(), cause))
    }

    /// Builds the value from the bytes or the fields of a record.
    fn value_of<'py>(&self, payload: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let py = payload.py();
        if let Some(validate) = &self.0.validate
            && !payload.contains(intern!(py, "type"))?
            && !payload.contains(intern!(py, "$type"))?
        {
            match validate.bind(py).call1((payload,)) {
                Err(error) if error.is_instance_of::<PyException>(py) => {}
                outcome => return outcome,
            }
        }
        self.0.decode.bind(py).call1((payload,))
    }
}

fn unencodable() -> Error {
    Error::new(ErrorKind::InvalidArgument, "encode record")
}

fn write(fields: &Bound<'_, PyDict>) -> PyResult<Box<StructEncoder>> {
    let mut encoder = dict_encoder::take_encoder();
    match typed_encoder::write_record(&mut encoder, fields, Api::Own) {
        Ok(_) => Ok(encoder),
        Err(Refusal::Field(_, path, reason)) => {
            Err(errors::raise(fields.py(), &unencodable().with_message(path.describe(&reason))))
        }
        Err(Refusal::Interrupt(error)) => Err(error),
    }
}

/// Returns the native values that a reader gets for a dict.
#[pyfunction]
pub fn _native_values<'py>(fields: &Bound<'py, PyDict>) -> PyResult<Bound<'py, PyAny>> {
    let py = fields.py();
    let _staying = gate::stay(py);
    let row = dict_encoder::finish(write(fields)?, |payload| typed_payload(PayloadKind::HRecord, payload));
    row_values::dict_of(py, &row.map_err(|error| errors::raise(py, &error))?)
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
