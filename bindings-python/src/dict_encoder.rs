//! Encodes a dict as the payload of a structured record.
//!
//! JSON values of the built-in types are written without running Python code. A dict with anything else takes the
//! general path of `typed_encoder`, which also reports every error.

use crate::{
    advice::Advice,
    errors,
    exact::exact,
    gate,
    typed_encoder::{self, Api, Fault, Refusal},
    utf8,
};
use hstreamdb::{
    Error, ErrorKind,
    bindings::{StructEncoder, label::MAX_PLAIN_INTEGER},
};
use pyo3::{
    exceptions::{PyTypeError, PyValueError},
    ffi,
    prelude::*,
    types::{PyBool, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple},
};
use std::{cell::Cell, ptr::null_mut};

/// A thread keeps its encoder's buffers only after a payload of at most this size.
const MAX_KEPT_BYTES: usize = 64 << 10;

static NAIVE_TIME: Advice = Advice::new(
    "a datetime without a time zone is stored as text, so value() returns a str, and SQL reads it as UTC; \
     give it a zone, as in datetime.now(timezone.utc), or use a model as the codec",
);

thread_local! {
    /// Empty while in use, because a signal handler can re-enter the extension.
    static ENCODER: Cell<Option<Box<StructEncoder>>> = const { Cell::new(None) };
}

/// Returns this thread's encoder, or a new one. [`finish`] gives it back.
#[inline]
pub fn take_encoder() -> Box<StructEncoder> {
    ENCODER.take().unwrap_or_default()
}

/// Passes the encoder's complete payload to `take`, and keeps the encoder for the next record.
#[inline]
pub fn finish<R>(encoder: Box<StructEncoder>, take: impl FnOnce(&[u8]) -> R) -> R {
    let payload = encoder.finish();
    let size = payload.len();
    let taken = take(payload);
    ENCODER.set((size <= MAX_KEPT_BYTES).then_some(encoder));
    taken
}

/// Encodes a dict and passes the payload to `take`.
pub fn with_payload<R>(dict: &Bound<'_, PyAny>, api: Api, take: impl FnOnce(&[u8]) -> R) -> PyResult<R> {
    if let Ok(dict) = dict.cast_exact::<PyDict>() {
        let mut encoder = take_encoder();
        if write_dict(&mut encoder, dict).is_some() {
            return Ok(finish(encoder, take));
        }
    }
    Ok(finish(write_any_values(dict.cast()?, api)?, take))
}

/// Returns `None` if the dict needs the general path.
fn write_dict(encoder: &mut StructEncoder, dict: &Bound<'_, PyDict>) -> Option<()> {
    let py = dict.py();
    // The depth limit also ends a cycle.
    encoder.can_nest().then(|| encoder.begin_object())?;
    // Without the GIL, another thread could change the dict and free the items that the loop borrows.
    #[cfg(Py_GIL_DISABLED)]
    let dict = &dict.copy().ok()?;
    let mut position = 0;
    let mut name = null_mut();
    let mut value = null_mut();
    // SAFETY: `PyDict_Next` gives borrowed references. They stay valid because no Python code runs during the loop,
    // except for an error, after which they are not used.
    while unsafe { ffi::PyDict_Next(dict.as_ptr(), &raw mut position, &raw mut name, &raw mut value) } != 0 {
        // SAFETY: as above.
        let (name, value) = unsafe { (Borrowed::from_ptr(py, name), Borrowed::from_ptr(py, value)) };
        encoder.name(&utf8::of(exact::<PyString>(&name)?).ok()?);
        write_value(encoder, &value)?;
    }
    encoder.end_plain().ok()
}

fn write_value(encoder: &mut StructEncoder, value: &Bound<'_, PyAny>) -> Option<()> {
    if let Some(text) = exact::<PyString>(value) {
        encoder.text(&utf8::of(text).ok()?);
    } else if value.is_exact_instance_of::<PyInt>() {
        let mut overflow = 0;
        // SAFETY: the value is an `int`, for which this call raises nothing.
        let integer = unsafe { ffi::PyLong_AsLongLongAndOverflow(value.as_ptr(), &raw mut overflow) };
        encoder.number(
            (overflow == 0 && integer.unsigned_abs() <= MAX_PLAIN_INTEGER).then_some(integer as f64)?,
        );
    } else if let Some(number) = exact::<PyFloat>(value) {
        encoder.number(Some(number.value()).filter(|number| number.is_finite())?);
    } else if let Some(truth) = exact::<PyBool>(value) {
        encoder.bool(truth.is_true());
    } else if value.is_none() {
        encoder.null();
    } else if let Some(dict) = exact::<PyDict>(value) {
        write_dict(encoder, dict)?;
    } else if let Some(list) = exact::<PyList>(value) {
        write_list(encoder, list.iter())?;
    } else {
        write_list(encoder, exact::<PyTuple>(value)?.iter())?;
    }
    Some(())
}

fn write_list<'py>(
    encoder: &mut StructEncoder,
    items: impl Iterator<Item = Bound<'py, PyAny>>,
) -> Option<()> {
    encoder.can_nest().then(|| encoder.begin_list())?;
    for item in items {
        write_value(encoder, &item)?;
    }
    encoder.end();
    Some(())
}

fn write_any_values(dict: &Bound<'_, PyDict>, api: Api) -> PyResult<Box<StructEncoder>> {
    let py = dict.py();
    let _staying = gate::stay(py);
    let mut encoder = take_encoder();
    match typed_encoder::write_record(&mut encoder, dict, api) {
        Ok(has_naive_time) => {
            // The advice does not apply to the upstream API.
            if has_naive_time && api == Api::Own {
                NAIVE_TIME.give(py);
            }
            Ok(encoder)
        }
        Err(Refusal::Interrupt(error)) => Err(error),
        // The first two exceptions are those of `json.dumps`.
        Err(Refusal::Field(Fault::Type, path, reason)) => Err(PyTypeError::new_err(path.describe(&reason))),
        Err(Refusal::Field(Fault::Cycle, path, reason)) => Err(PyValueError::new_err(path.describe(&reason))),
        Err(Refusal::Field(Fault::Value, path, reason)) => {
            let error = Error::new(ErrorKind::InvalidArgument, "encode hrecord");
            Err(errors::raise(py, &error.with_message(path.describe(&reason))))
        }
    }
}
