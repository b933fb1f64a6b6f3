//! Reads the objects of the buffer protocol that are plain bytes.

use pyo3::{
    exceptions::PyTypeError,
    prelude::*,
    types::{PyBytes, PyMemoryView},
};

/// Raises `TypeError` for a buffer of numbers, records or pointers, whose bytes would not read back as its values.
pub fn bytes_of<'py>(view: &Bound<'py, PyMemoryView>) -> PyResult<Bound<'py, PyBytes>> {
    let format: String = view.getattr("format")?.extract()?;
    let has_bytes = matches!(format.trim_start_matches(['@', '=', '<', '>', '!']), "B" | "b" | "c");
    if !has_bytes || view.getattr("ndim")?.ne(1)? {
        let class = view.getattr("obj")?.get_type().name()?;
        return Err(PyTypeError::new_err(format!(
            "the {class} holds values, not bytes; append a table with producer.append_table, put the values into a \
             dict, or call tobytes() to store their memory"
        )));
    }
    Ok(view.call_method0("tobytes")?.cast_into()?)
}
