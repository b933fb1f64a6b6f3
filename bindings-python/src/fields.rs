//! Finds the field of a dict that JSON would change or cannot hold.

use crate::errors;
use hstreamdb::{Error, ErrorKind, bindings::FieldPath};
use pyo3::{
    exceptions::PyTypeError,
    prelude::*,
    types::{PyDict, PyFloat, PyInt, PyList, PyString, PyTuple},
};

/// Exceeds the maximum depth of a structured record. `json.dumps` and the core report cycles and deep nesting.
const MAX_DEPTH: usize = 64;

enum Problem {
    /// A value of a type that JSON does not have.
    Type(String),
    Value(String),
    TooDeep,
    Python(PyErr),
}

type Checked = Result<(), (FieldPath, Problem)>;

/// Whether texts are checked for surrogates, which copies them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Texts {
    Skip,
    Check,
}

/// Raises `TypeError` or `InvalidArgumentError` with the path of the first such field.
pub fn check(value: &Bound<'_, PyAny>, texts: Texts) -> PyResult<()> {
    match check_value(value, texts, 0) {
        Ok(()) | Err((_, Problem::TooDeep)) => Ok(()),
        Err((_, Problem::Python(error))) => Err(error),
        Err((path, Problem::Type(reason))) => Err(PyTypeError::new_err(path.describe(&reason))),
        Err((path, Problem::Value(reason))) => {
            let error = Error::new(ErrorKind::InvalidArgument, "encode hrecord");
            Err(errors::raise(value.py(), &error.with_message(path.describe(&reason))))
        }
    }
}

fn found(problem: Problem) -> (FieldPath, Problem) {
    (FieldPath::default(), problem)
}

fn python(error: PyErr) -> (FieldPath, Problem) {
    found(Problem::Python(error))
}

fn check_value(value: &Bound<'_, PyAny>, texts: Texts, depth: usize) -> Checked {
    if let Ok(text) = value.cast::<PyString>() {
        if texts == Texts::Check && text.to_cow().is_err() {
            return Err(found(Problem::Value("the text has half a surrogate pair".to_owned())));
        }
    } else if let Ok(number) = value.cast::<PyFloat>() {
        if !number.value().is_finite() {
            let reason = "a structured record has no NaN and no infinity; write None or text";
            return Err(found(Problem::Value(reason.to_owned())));
        }
    } else if depth > MAX_DEPTH {
        return Err(found(Problem::TooDeep));
    } else if let Ok(dict) = value.cast::<PyDict>() {
        check_dict(dict, texts, depth)?;
    } else if value.is_instance_of::<PyList>() || value.is_instance_of::<PyTuple>() {
        for (index, item) in value.try_iter().map_err(python)?.enumerate() {
            check_value(&item.map_err(python)?, texts, depth + 1)
                .map_err(|(path, problem)| (path.in_item(index), problem))?;
        }
    } else if !value.is_none() && !value.is_instance_of::<PyInt>() {
        let given = value.get_type().name().map_err(python)?;
        let reason = format!("Object of type {given} is not JSON serializable; convert it first");
        return Err(found(Problem::Type(reason)));
    }
    Ok(())
}

fn check_dict(dict: &Bound<'_, PyDict>, texts: Texts, depth: usize) -> Checked {
    // Iterate over copies: another thread may change the dict while Python code runs.
    for (key, field) in dict.keys().iter().zip(dict.values()) {
        let name = match key.cast::<PyString>() {
            Ok(name) => name.clone(),
            Err(_) => name_of(dict, &key)?,
        };
        check_value(name.as_any(), texts, depth)
            .and_then(|()| check_value(&field, texts, depth + 1))
            .map_err(|(path, problem)| (path.in_field(&name.to_string_lossy()), problem))?;
    }
    Ok(())
}

/// Returns the JSON name of a non-string key. Fails if another key has that name.
fn name_of<'py>(
    dict: &Bound<'py, PyDict>,
    key: &Bound<'py, PyAny>,
) -> Result<Bound<'py, PyString>, (FieldPath, Problem)> {
    if !(key.is_none() || key.is_instance_of::<PyInt>() || key.is_instance_of::<PyFloat>()) {
        let given = key.get_type().name().map_err(python)?;
        return Err(found(Problem::Type(format!("keys must be str, int, float, bool or None, not {given}"))));
    }
    let name = key.py().import("json").and_then(|json| json.call_method1("dumps", (key,))).map_err(python)?;
    if dict.contains(&name).map_err(python)? {
        return Err(found(Problem::Value(format!("two keys have the name \"{name}\""))));
    }
    name.cast_into().map_err(|error| python(error.into()))
}
