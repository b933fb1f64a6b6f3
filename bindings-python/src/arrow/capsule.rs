//! The capsules of the Arrow PyCapsule interface.

use arrow_array::{RecordBatchReader, ffi_stream::FFI_ArrowArrayStream};
use arrow_schema::{Schema, ffi::FFI_ArrowSchema};
use pyo3::{
    exceptions::PyTypeError,
    prelude::*,
    types::{PyCapsule, PyString},
};
use std::ffi::CStr;

const SCHEMA: &CStr = c"arrow_schema";
const STREAM: &CStr = c"arrow_array_stream";

/// Returns a capsule that releases the stream unless a library has taken it.
pub fn of_stream(
    py: Python<'_>,
    stream: Box<dyn RecordBatchReader + Send>,
) -> PyResult<Bound<'_, PyCapsule>> {
    PyCapsule::new(py, FFI_ArrowArrayStream::new(stream), Some(STREAM.to_owned()))
}

/// Copies the schema of an `arrow_schema` capsule, or of an object with `__arrow_c_schema__`.
pub fn schema(object: &Bound<'_, PyAny>) -> PyResult<Schema> {
    let expected = "schema: expected an Arrow schema, such as pyarrow.schema(...) or polars.Schema(...)";
    let capsule = capsule(object, "__arrow_c_schema__", expected)?;
    let pointer = capsule.pointer_checked(Some(SCHEMA))?.cast::<FFI_ArrowSchema>();
    // SAFETY: a capsule of this name has an `ArrowSchema`, which lives as long as the capsule.
    let schema = unsafe { pointer.as_ref() };
    if schema.release().is_none() {
        return Err(PyTypeError::new_err("schema: the capsule was already consumed"));
    }
    Schema::try_from(schema).map_err(|error| PyTypeError::new_err(format!("{expected}: {error}")))
}

/// Takes the stream of an object with `__arrow_c_stream__`.
pub fn stream(object: &Bound<'_, PyAny>) -> PyResult<FFI_ArrowArrayStream> {
    let expected = "table: expected an object with __arrow_c_stream__, such as a table of pyarrow 15, polars 1.3, pandas 2.2 or later";
    let capsule = capsule(object, "__arrow_c_stream__", expected)?;
    let pointer = capsule.pointer_checked(Some(STREAM))?.cast::<FFI_ArrowArrayStream>();
    // SAFETY: a capsule of this name has an `ArrowArrayStream`. This moves it out and marks the original as released.
    Ok(unsafe { FFI_ArrowArrayStream::from_raw(pointer.as_ptr()) })
}

fn capsule<'py>(object: &Bound<'py, PyAny>, method: &str, expected: &str) -> PyResult<Bound<'py, PyCapsule>> {
    if let Ok(capsule) = object.cast::<PyCapsule>() {
        return Ok(capsule.clone());
    }
    let method = PyString::new(object.py(), method);
    if !object.hasattr(&method)? {
        return Err(PyTypeError::new_err(format!("{expected}, got {}", object.get_type().name()?)));
    }
    Ok(object.call_method0(method)?.cast_into()?)
}
