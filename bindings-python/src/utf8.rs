//! Reads the UTF-8 form of a Python string, without a copy where the platform allows it.

use pyo3::{prelude::*, types::PyString};
use std::borrow::Cow;

/// Returns the text of a string. Raises `UnicodeEncodeError` if it has half a surrogate pair.
#[cfg(unix)]
pub fn of<'a>(text: &'a Bound<'_, PyString>) -> PyResult<Cow<'a, str>> {
    use pyo3::ffi::{Py_ssize_t, PyObject};
    unsafe extern "C" {
        // Part of the stable ABI since Python 3.10. Earlier versions export the same function, except on Windows.
        fn PyUnicode_AsUTF8AndSize(text: *mut PyObject, size: *mut Py_ssize_t) -> *const std::ffi::c_char;
    }
    let mut size = 0;
    // SAFETY: the result is null with an exception set, or `size` bytes of UTF-8 that live as long as the string.
    unsafe {
        let start = PyUnicode_AsUTF8AndSize(text.as_ptr(), &raw mut size);
        if start.is_null() {
            return Err(PyErr::fetch(text.py()));
        }
        let bytes = std::slice::from_raw_parts(start.cast(), size.cast_unsigned());
        Ok(Cow::Borrowed(std::str::from_utf8_unchecked(bytes)))
    }
}

/// Returns the text of a string. Raises `UnicodeEncodeError` if it has half a surrogate pair.
#[cfg(not(unix))]
pub fn of<'a>(text: &'a Bound<'_, PyString>) -> PyResult<Cow<'a, str>> {
    text.to_cow()
}
