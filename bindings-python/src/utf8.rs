//! Reads the UTF-8 form of a Python string, without a copy where the platform allows it.

use pyo3::{
    ffi::{Py_ssize_t, PyObject},
    prelude::*,
    types::PyString,
};
use std::{borrow::Cow, ffi::c_char, sync::LazyLock};

type AsUtf8AndSize = unsafe extern "C" fn(text: *mut PyObject, size: *mut Py_ssize_t) -> *const c_char;

/// `PyUnicode_AsUTF8AndSize`. Every supported CPython has it, but it is part of the stable ABI only since 3.10, so a
/// module for 3.7 must not import it.
static AS_UTF8_AND_SIZE: LazyLock<Option<AsUtf8AndSize>> = LazyLock::new(look_up);

#[cfg(unix)]
fn look_up() -> Option<AsUtf8AndSize> {
    // SAFETY: the name ends with a null byte. The result is null, which is `None`, or a function of this type.
    unsafe {
        let address = libc::dlsym(libc::RTLD_DEFAULT, c"PyUnicode_AsUTF8AndSize".as_ptr());
        std::mem::transmute::<*mut libc::c_void, Option<AsUtf8AndSize>>(address)
    }
}

#[cfg(not(unix))]
fn look_up() -> Option<AsUtf8AndSize> {
    None
}

/// Returns the text of a string. Raises `UnicodeEncodeError` if it has half a surrogate pair.
#[inline(always)]
pub fn of<'a>(text: &'a Bound<'_, PyString>) -> PyResult<Cow<'a, str>> {
    let Some(as_utf8_and_size) = *AS_UTF8_AND_SIZE else {
        return text.to_cow();
    };
    let mut size = 0;
    // SAFETY: the result is null with an exception set, or `size` bytes of UTF-8 that live as long as the string.
    unsafe {
        let start = as_utf8_and_size(text.as_ptr(), &raw mut size);
        if start.is_null() {
            return Err(PyErr::fetch(text.py()));
        }
        let bytes = std::slice::from_raw_parts(start.cast(), size.cast_unsigned());
        Ok(Cow::Borrowed(std::str::from_utf8_unchecked(bytes)))
    }
}
