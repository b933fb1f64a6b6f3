//! Converts partition keys. An integer or a UUID has the same text as in a column of `append_table`.

use crate::{gate, typed_encoder::uuid_class};
use pyo3::{
    Borrowed,
    exceptions::PyTypeError,
    prelude::*,
    types::{PyBool, PyInt, PyString},
};

/// A key as an argument of a method.
#[derive(Debug)]
pub struct Key(pub String);

impl<'py> FromPyObject<'_, 'py> for Key {
    type Error = PyErr;

    fn extract(key: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        let _staying = gate::stay(key.py());
        Ok(Key(text_of(&key)?.to_cow()?.into_owned()))
    }
}

/// Returns the text of a key. Raises `TypeError` unless it is a string, an integer or a UUID.
pub fn text_of<'py>(key: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyString>> {
    let py = key.py();
    if let Ok(text) = key.cast::<PyString>() {
        Ok(text.clone())
    } else if key.is_exact_instance_of::<PyInt>() || key.is_instance(uuid_class(py)?)? {
        key.str()
    } else if !key.is_instance_of::<PyBool>() && key.hasattr("__index__")? {
        // This includes the integers of NumPy. `int` removes the class of an `IntEnum`.
        py.get_type::<PyInt>().call1((key.call_method0("__index__")?,))?.str()
    } else {
        Err(PyTypeError::new_err(format!("key: expected str, int or UUID, got {}", key.get_type().name()?)))
    }
}
