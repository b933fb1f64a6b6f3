//! Converts Python values to the parameters of a query.

use crate::{errors, gate, labels, row_values::decimal_class, typed_encoder};
use hstreamdb::{
    Error, ErrorKind, Interval, Parameters, SqlValue,
    bindings::{
        Converted, FieldPath, MAX_PARAMETER_DEPTH, decimal_parameter, integer_parameter, named_parameters,
        positional_parameters,
    },
};
use pyo3::{
    prelude::*,
    types::{
        PyBool, PyByteArray, PyBytes, PyDate, PyDateTime, PyDelta, PyFloat, PyFrozenSet, PyInt, PyMapping,
        PyMemoryView, PySequence, PySet, PyString, PyTime, PyTzInfo,
    },
};
use std::str::FromStr;

/// Converts a sequence or a mapping. Raises `InvalidArgumentError`, which names a value that has no SQL type.
pub fn parameters_of(params: &Bound<'_, PyAny>) -> PyResult<Parameters> {
    let py = params.py();
    let _staying = gate::stay(py);
    let parameters = if let Ok(mapping) = params.cast::<PyMapping>() {
        named_parameters(fields_of(mapping, 0)?)
    } else if params.is_instance_of::<PySequence>()
        && !params.is_instance_of::<PyString>()
        && !is_bytes(params)
    {
        positional_parameters(items_of(params, 0)?)
    } else {
        let given = params.get_type().name()?;
        let message =
            format!("params must be a list, a tuple or a dict, not {given}; write [value] for one value");
        Err(Error::new(ErrorKind::InvalidArgument, "query").with_message(message))
    };
    parameters.map_err(|error| errors::raise(py, &error))
}

fn is_bytes(value: &Bound<'_, PyAny>) -> bool {
    value.is_instance_of::<PyBytes>()
        || value.is_instance_of::<PyByteArray>()
        || value.is_instance_of::<PyMemoryView>()
}

fn refuse(reason: impl Into<String>) -> Converted {
    Err((FieldPath::default(), reason.into()))
}

/// Converts items up to and including the first that fails.
fn items_of(items: &Bound<'_, PyAny>, depth: usize) -> PyResult<Vec<Converted>> {
    let mut values = Vec::new();
    for item in items.try_iter()? {
        values.push(converted(&item?, depth)?);
        if values.last().is_some_and(Result::is_err) {
            break;
        }
    }
    Ok(values)
}

/// Converts fields up to and including the first that fails.
fn fields_of(mapping: &Bound<'_, PyMapping>, depth: usize) -> PyResult<Vec<(String, Converted)>> {
    let mut fields = Vec::new();
    for item in mapping.items()? {
        let (key, value): (Bound<'_, PyAny>, Bound<'_, PyAny>) = item.extract()?;
        // A key within a value has the name that it has in a record.
        let is_converted = depth > 0 && !key.is_instance_of::<PyString>();
        let name =
            if is_converted { typed_encoder::field_name(&key).map(Bound::into_any) } else { Ok(key.clone()) };
        fields.push(match name.and_then(|name| name.extract::<String>()) {
            Ok(name) => (name, converted(&value, depth)?),
            Err(_) => (key.repr()?.to_string(), refuse("the key is not a valid string")),
        });
        if fields.last().is_some_and(|(_, value)| value.is_err()) {
            break;
        }
    }
    Ok(fields)
}

/// Turns an `Exception` of the value's own methods into a refusal, so that the error names the parameter.
fn converted(value: &Bound<'_, PyAny>, depth: usize) -> PyResult<Converted> {
    match convert(value, depth) {
        Err(error) if error.is_instance_of::<pyo3::exceptions::PyException>(value.py()) => {
            Ok(refuse(error.to_string()))
        }
        outcome => outcome,
    }
}

fn convert(value: &Bound<'_, PyAny>, depth: usize) -> PyResult<Converted> {
    let py = value.py();
    Ok(if value.is_none() {
        Ok(SqlValue::Null)
    } else if value.is_instance_of::<PyBool>() {
        Ok(value.is_truthy()?.into())
    } else if let Some(exact) = labels::exact_value(value)? {
        exact
    } else if value.is_instance_of::<PyString>() {
        Ok(value.extract::<String>()?.into())
    } else if let Ok(number) = value.cast::<PyFloat>() {
        Ok(number.value().into())
    } else if value.hasattr("__index__")? && !value.hasattr("__len__")? {
        // This includes the integers of NumPy. `int` removes the class of an `IntEnum`.
        let number = py.get_type::<PyInt>().call1((value.call_method0("__index__")?,))?;
        integer_parameter(&number.str()?.to_cow()?)
    } else if is_bytes(value) {
        Ok(py.get_type::<PyBytes>().call1((value,))?.extract::<&[u8]>()?.to_vec().into())
    } else if value.is_instance(decimal_class(py)?)? {
        decimal_parameter(&value.str()?.to_cow()?)
    } else if let Some(time) = time_of(value)? {
        time
    } else if value.is_instance(typed_encoder::uuid_class(py)?)? {
        Ok(value.str()?.to_string().into())
    } else {
        container_of(value, depth + 1)?
    })
}

/// Converts a `datetime`, `date`, `time` or `timedelta`. Returns `None` for other types.
pub fn time_of(value: &Bound<'_, PyAny>) -> PyResult<Option<Converted>> {
    Ok(Some(if value.is_instance_of::<PyDateTime>() {
        // As for the positions of readers, a time without a zone is local time.
        parsed(&value.call_method1("astimezone", (PyTzInfo::utc(value.py())?,))?, SqlValue::Timestamp)?
    } else if value.is_instance_of::<PyDate>() {
        parsed(value, SqlValue::Date)?
    } else if value.is_instance_of::<PyTime>() {
        if value.getattr("tzinfo")?.is_none() {
            parsed(value, SqlValue::Time)?
        } else {
            refuse("a TIME has no time zone; remove tzinfo, or pass a datetime")
        }
    } else if value.is_instance_of::<PyDelta>() {
        // Python writes minus one hour as minus one day and 23 hours.
        let sign = if value.getattr("days")?.lt(0)? { -1 } else { 1 };
        let length = value.abs()?;
        let part = |name| length.getattr(name)?.extract::<i32>().map(|part| sign * part);
        let micros = i64::from(part("seconds")?) * 1_000_000 + i64::from(part("microseconds")?);
        Ok(Interval { months: 0, days: part("days")?, micros }.into())
    } else {
        return Ok(None);
    }))
}

fn parsed<T: FromStr>(value: &Bound<'_, PyAny>, variant: fn(T) -> SqlValue) -> PyResult<Converted> {
    let text: String = value.call_method0("isoformat")?.extract()?;
    Ok(text.parse().map(variant).or_else(|_| refuse(format!("{text} is not a valid date or time"))))
}

fn container_of(value: &Bound<'_, PyAny>, depth: usize) -> PyResult<Converted> {
    Ok(if depth > MAX_PARAMETER_DEPTH {
        refuse(format!("lists and dicts are nested deeper than {MAX_PARAMETER_DEPTH}"))
    } else if let Ok(mapping) = value.cast::<PyMapping>() {
        let fields = fields_of(mapping, depth)?.into_iter().map(|(name, field)| match field {
            Ok(field) => Ok((name, field)),
            Err((path, reason)) => Err((path.in_field(&name), reason)),
        });
        fields.collect::<Result<_, _>>().map(SqlValue::Object)
    } else if value.is_instance_of::<PySequence>()
        || value.is_instance_of::<PySet>()
        || value.is_instance_of::<PyFrozenSet>()
    {
        let items = items_of(value, depth)?.into_iter().enumerate();
        let items = items.map(|(index, item)| item.map_err(|(path, reason)| (path.in_item(index), reason)));
        items.collect::<Result<_, _>>().map(SqlValue::Array)
    } else {
        match typed_encoder::simplify(value) {
            Ok(simpler) => convert(&simpler, depth)?,
            Err(error) if error.is_instance_of::<pyo3::exceptions::PyTypeError>(value.py()) => refuse(
                format!("a value of type {} has no SQL type; convert it first", value.get_type().name()?),
            ),
            Err(error) => return Err(error),
        }
    })
}
