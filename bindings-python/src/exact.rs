//! Casts a value to its exact type.

use pyo3::{PyTypeInfo, prelude::*};

/// Like `cast_exact`, whose error costs two calls into the interpreter for each type that does not match.
#[inline(always)]
pub fn exact<'a, 'py, T: PyTypeInfo>(value: &'a Bound<'py, PyAny>) -> Option<&'a Bound<'py, T>> {
    if value.is_exact_instance_of::<T>() { value.cast_exact().ok() } else { None }
}
