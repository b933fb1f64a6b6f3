//! Encodes the fields that a codec returns. Values that JSON lacks are written with type labels.

use crate::{parameters, row_values::decimal_class, utf8};
use hstreamdb::{
    SqlValue,
    bindings::{FieldPath, StructEncoder, label::MAX_PLAIN_INTEGER},
};
use pyo3::{
    exceptions::PyException,
    intern,
    prelude::*,
    sync::PyOnceLock,
    types::{
        PyBool, PyByteArray, PyBytes, PyDateTime, PyDict, PyFloat, PyFrozenSet, PyInt, PyList, PyMemoryView,
        PySet, PyString, PyTuple,
    },
};
use serde_json::{Map, Value as Json};

/// Limits the zeros that a decimal's exponent expands to.
const MAX_DECIMAL_EXPONENT: u64 = 1000;
/// Limits consecutive calls of `simplify`, such as for an enum whose value is a UUID.
const MAX_SIMPLIFICATIONS: usize = 4;

/// The reason why a value cannot be stored.
#[derive(Debug)]
pub enum Refusal {
    /// The value at this path has no stored form.
    Field(FieldPath, String),
    /// An exception that is not about the value, such as `KeyboardInterrupt`.
    Interrupt(PyErr),
}

impl Refusal {
    fn within(self, step: impl FnOnce(FieldPath) -> FieldPath) -> Self {
        match self {
            Refusal::Field(path, reason) => Refusal::Field(step(path), reason),
            interrupt @ Refusal::Interrupt(_) => interrupt,
        }
    }
}

impl From<PyErr> for Refusal {
    fn from(error: PyErr) -> Self {
        // The encoder's thread is attached already.
        Python::attach(|py| {
            if error.is_instance_of::<PyException>(py) {
                refusal(error.value(py).to_string())
            } else {
                Refusal::Interrupt(error)
            }
        })
    }
}

fn refusal(reason: impl Into<String>) -> Refusal {
    Refusal::Field(FieldPath::default(), reason.into())
}

fn check_depth(encoder: &StructEncoder) -> Result<(), Refusal> {
    // The depth limit also ends a cycle.
    if encoder.can_nest() {
        Ok(())
    } else {
        Err(refusal("the value is nested too deeply, or contains itself"))
    }
}

/// Writes a dict as an object. The caller holds `gate::stay`.
pub fn write_dict(encoder: &mut StructEncoder, dict: &Bound<'_, PyDict>) -> Result<(), Refusal> {
    check_depth(encoder)?;
    encoder.begin_object();
    // Iterate over a copy: Python code runs during the loop.
    for (key, value) in dict.copy()? {
        let name = name_of(dict, key)?;
        let name = utf8::of(&name)?;
        encoder.name(&name);
        write_value(encoder, &value, 0).map_err(|refusal| refusal.within(|path| path.in_field(&name)))?;
    }
    encoder.end();
    Ok(())
}

/// Returns the field name for a key: a string, an integer, a UUID or an enum of these.
fn name_of<'py>(dict: &Bound<'py, PyDict>, key: Bound<'py, PyAny>) -> Result<Bound<'py, PyString>, Refusal> {
    let key = match key.cast_into::<PyString>() {
        Ok(name) => return Ok(name),
        Err(other) => other.into_inner(),
    };
    let simple = simplify(&key).ok().filter(|simple| {
        !key.is_instance_of::<PyBool>()
            && (simple.is_instance_of::<PyString>() || simple.is_instance_of::<PyInt>())
    });
    let Some(simple) = simple else {
        return Err(refusal(format!("a key of type {} cannot be a field name", key.get_type().name()?)));
    };
    let name = simple.str()?;
    if dict.contains(&name)? {
        return Err(refusal(format!("two keys have the name \"{name}\"")));
    }
    Ok(name)
}

fn simplify<'py>(value: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    static SIMPLIFY: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    SIMPLIFY.import(value.py(), "hstreamdb._codecs", "simplify")?.call1((value,))
}

fn write_value(
    encoder: &mut StructEncoder,
    value: &Bound<'_, PyAny>,
    simplified: usize,
) -> Result<(), Refusal> {
    if let Ok(text) = value.cast::<PyString>() {
        encoder.text(&utf8::of(text)?);
    } else if let Ok(truth) = value.cast::<PyBool>() {
        encoder.bool(truth.is_true());
    } else if value.is_instance_of::<PyInt>() {
        write_integer(encoder, value)?;
    } else if let Ok(number) = value.cast::<PyFloat>() {
        if !number.value().is_finite() {
            return Err(refusal("a structured record has no NaN and no infinity; write None or text"));
        }
        encoder.number(number.value());
    } else if value.is_none() {
        encoder.null();
    } else if let Ok(dict) = value.cast::<PyDict>() {
        check_not_label(dict)?;
        write_dict(encoder, dict)?;
    } else if is_collection(value) {
        check_depth(encoder)?;
        encoder.begin_list();
        for (index, item) in value.try_iter()?.enumerate() {
            write_value(encoder, &item?, 0).map_err(|refusal| refusal.within(|path| path.in_item(index)))?;
        }
        encoder.end();
    } else if let Some(typed) = sql_value(value)? {
        write_json(encoder, &typed.to_labelled())?;
    } else if simplified < MAX_SIMPLIFICATIONS {
        write_value(encoder, &simplify(value)?, simplified + 1)?;
    } else {
        return Err(refusal(format!("a value of type {} cannot be stored", value.get_type().name()?)));
    }
    Ok(())
}

fn is_collection(value: &Bound<'_, PyAny>) -> bool {
    value.is_instance_of::<PyList>()
        || value.is_instance_of::<PyTuple>()
        || value.is_instance_of::<PySet>()
        || value.is_instance_of::<PyFrozenSet>()
}

/// Refuses a dict such as `{"$date": "2026-01-31"}`, which would be read back as another type.
fn check_not_label(dict: &Bound<'_, PyDict>) -> Result<(), Refusal> {
    let only = (dict.len() == 1).then(|| dict.iter().next()).flatten();
    if let Some((name, value)) = only
        && let Ok(name) = name.cast::<PyString>()
        && let Ok(text) = value.cast::<PyString>()
        && let name = utf8::of(name)?
        && name.starts_with('$')
        && SqlValue::from_label(&Map::from_iter([(name.to_string(), utf8::of(text)?.to_string().into())]))
            .is_some()
    {
        return Err(refusal("the dict has the form of a type label and would change its type"));
    }
    Ok(())
}

fn write_integer(encoder: &mut StructEncoder, value: &Bound<'_, PyAny>) -> Result<(), Refusal> {
    let typed = match value.extract::<i64>() {
        Ok(integer) if integer.unsigned_abs() <= MAX_PLAIN_INTEGER => {
            encoder.number(integer as f64);
            return Ok(());
        }
        Ok(integer) => SqlValue::Integer(integer),
        Err(_) => SqlValue::Decimal(value.call_method1("__format__", ("d",))?.extract()?),
    };
    write_json(encoder, &typed.to_labelled())
}

/// Converts a decimal, a time or bytes. Returns `None` for other types.
fn sql_value(value: &Bound<'_, PyAny>) -> Result<Option<SqlValue>, Refusal> {
    let py = value.py();
    if value.is_instance(decimal_class(py)?)? {
        let exponent: i64 = value.call_method0(intern!(py, "adjusted"))?.extract()?;
        let is_finite = value.call_method0(intern!(py, "is_finite"))?.is_truthy()?;
        if !is_finite || exponent.unsigned_abs() > MAX_DECIMAL_EXPONENT {
            let reason = format!("a decimal must be finite, with an exponent within ±{MAX_DECIMAL_EXPONENT}");
            return Err(refusal(reason));
        }
        return Ok(Some(SqlValue::Decimal(
            value.call_method1(intern!(py, "__format__"), ("f",))?.extract()?,
        )));
    }
    if value.is_instance_of::<PyDateTime>() && value.call_method0(intern!(py, "utcoffset"))?.is_none() {
        // Without a time zone it is not an instant. As text it is read back unchanged.
        return Ok(Some(SqlValue::Text(value.call_method0(intern!(py, "isoformat"))?.extract()?)));
    }
    if let Some(time) = parameters::time_of(value)? {
        return time.map(Some).map_err(|(path, reason)| Refusal::Field(path, reason));
    }
    if value.is_instance_of::<PyBytes>()
        || value.is_instance_of::<PyByteArray>()
        || value.is_instance_of::<PyMemoryView>()
    {
        let bytes = py.get_type::<PyBytes>().call1((value,))?;
        return Ok(Some(bytes.extract::<&[u8]>().map_err(PyErr::from)?.to_vec().into()));
    }
    Ok(None)
}

/// Writes a label, which consists of objects and strings.
fn write_json(encoder: &mut StructEncoder, label: &Json) -> Result<(), Refusal> {
    let Json::Object(fields) = label else {
        encoder.text(label.as_str().unwrap_or_default());
        return Ok(());
    };
    check_depth(encoder)?;
    encoder.begin_object();
    for (name, field) in fields {
        encoder.name(name);
        write_json(encoder, field)?;
    }
    encoder.end();
    Ok(())
}
