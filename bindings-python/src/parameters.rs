//! Converts Python values to the parameters of a query.

use crate::{
    buffers, errors, gate, labels,
    row_values::decimal_class,
    times::{refuse, time_of},
    typed_encoder,
};
use hstreamdb::{
    Error, ErrorKind, Parameters, SqlValue,
    bindings::{
        Converted, MAX_PARAMETER_DEPTH, decimal_parameter, integer_parameter, named_parameters,
        positional_parameters,
    },
};
use pyo3::{
    prelude::*,
    types::{
        PyBool, PyByteArray, PyBytes, PyDateTime, PyFloat, PyFrozenSet, PyInt, PyMapping, PyMemoryView,
        PySequence, PySet, PyString,
    },
};

/// Converts a sequence or a mapping. Raises `InvalidArgumentError`, which names a value that has no SQL type.
pub fn parameters_of(params: &Bound<'_, PyAny>) -> PyResult<Parameters> {
    let py = params.py();
    let _staying = gate::stay(py);
    let mut converter = Converter::default();
    let mut parameters = converter.parameters(params)?;
    if converter.has_naive_time {
        let wall_clock = Converter { uses_wall_clock: true, ..converter }.parameters(params)?;
        parameters = parameters.and_then(|instants| Ok(instants.with_wall_clock(&wall_clock?)));
    }
    parameters.map_err(|error| errors::raise(py, &error))
}

fn is_bytes(value: &Bound<'_, PyAny>) -> bool {
    value.is_instance_of::<PyBytes>()
        || value.is_instance_of::<PyByteArray>()
        || value.is_instance_of::<PyMemoryView>()
}

#[derive(Default)]
struct Converter {
    /// Whether a `datetime` without a zone becomes the string that a record has for it, instead of an instant in local
    /// time.
    uses_wall_clock: bool,
    /// Whether such a `datetime` has occurred.
    has_naive_time: bool,
}

impl Converter {
    fn parameters(&mut self, params: &Bound<'_, PyAny>) -> PyResult<Result<Parameters, Error>> {
        Ok(if let Ok(mapping) = params.cast::<PyMapping>() {
            named_parameters(self.fields_of(mapping, 0)?)
        } else if params.is_instance_of::<PySequence>()
            && !params.is_instance_of::<PyString>()
            && !is_bytes(params)
        {
            positional_parameters(self.items_of(params, 0)?)
        } else {
            let given = params.get_type().name()?;
            let message =
                format!("params must be a list, a tuple or a dict, not {given}; write [value] for one value");
            Err(Error::new(ErrorKind::InvalidArgument, "query").with_message(message))
        })
    }

    fn is_stored_as_string(&mut self, value: &Bound<'_, PyAny>) -> PyResult<bool> {
        let is_naive = value.is_instance_of::<PyDateTime>() && value.call_method0("utcoffset")?.is_none();
        self.has_naive_time |= is_naive;
        Ok(is_naive && self.uses_wall_clock)
    }

    /// Converts items up to and including the first that fails.
    fn items_of(&mut self, items: &Bound<'_, PyAny>, depth: usize) -> PyResult<Vec<Converted>> {
        let mut values = Vec::new();
        for item in items.try_iter()? {
            values.push(self.converted(&item?, depth)?);
            if values.last().is_some_and(Result::is_err) {
                break;
            }
        }
        Ok(values)
    }

    /// Converts fields up to and including the first that fails.
    fn fields_of(
        &mut self,
        mapping: &Bound<'_, PyMapping>,
        depth: usize,
    ) -> PyResult<Vec<(String, Converted)>> {
        let mut fields = Vec::new();
        for item in mapping.items()? {
            let (key, value): (Bound<'_, PyAny>, Bound<'_, PyAny>) = item.extract()?;
            // A key within a value has the name that it has in a record.
            let is_converted = depth > 0 && !key.is_instance_of::<PyString>();
            let name = if is_converted {
                typed_encoder::field_name(&key).map(Bound::into_any)
            } else {
                Ok(key.clone())
            };
            fields.push(match name.and_then(|name| name.extract::<String>()) {
                Ok(name) => (name, self.converted(&value, depth)?),
                Err(_) => (key.repr()?.to_string(), refuse("the key is not a valid string")),
            });
            if fields.last().is_some_and(|(_, value)| value.is_err()) {
                break;
            }
        }
        Ok(fields)
    }

    /// Turns an `Exception` of the value's own methods into a refusal, so that the error names the parameter.
    fn converted(&mut self, value: &Bound<'_, PyAny>, depth: usize) -> PyResult<Converted> {
        match self.convert(value, depth) {
            Err(error) if error.is_instance_of::<pyo3::exceptions::PyException>(value.py()) => {
                Ok(refuse(error.to_string()))
            }
            outcome => outcome,
        }
    }

    fn convert(&mut self, value: &Bound<'_, PyAny>, depth: usize) -> PyResult<Converted> {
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
            Ok(buffers::bytes_of(&PyMemoryView::from(value)?)?.as_bytes().to_vec().into())
        } else if value.is_instance(decimal_class(py)?)? {
            decimal_parameter(&value.str()?.to_cow()?)
        } else if self.is_stored_as_string(value)? {
            Ok(value.call_method0("isoformat")?.extract::<String>()?.into())
        } else if let Some(time) = time_of(value)? {
            time
        } else if value.is_instance(typed_encoder::uuid_class(py)?)? {
            Ok(value.str()?.to_string().into())
        } else {
            self.container_of(value, depth + 1)?
        })
    }

    fn container_of(&mut self, value: &Bound<'_, PyAny>, depth: usize) -> PyResult<Converted> {
        Ok(if depth > MAX_PARAMETER_DEPTH {
            refuse(format!("lists and dicts are nested deeper than {MAX_PARAMETER_DEPTH}"))
        } else if let Ok(mapping) = value.cast::<PyMapping>() {
            let fields = self.fields_of(mapping, depth)?.into_iter().map(|(name, field)| match field {
                Ok(field) => Ok((name, field)),
                Err((path, reason)) => Err((path.in_field(&name), reason)),
            });
            fields.collect::<Result<_, _>>().map(SqlValue::Object)
        } else if value.is_instance_of::<PySequence>()
            || value.is_instance_of::<PySet>()
            || value.is_instance_of::<PyFrozenSet>()
        {
            let items = self.items_of(value, depth)?.into_iter().enumerate();
            let items =
                items.map(|(index, item)| item.map_err(|(path, reason)| (path.in_item(index), reason)));
            items.collect::<Result<_, _>>().map(SqlValue::Array)
        } else {
            match typed_encoder::simplify(value) {
                Ok(simpler) => self.convert(&simpler, depth)?,
                Err(error) if error.is_instance_of::<pyo3::exceptions::PyTypeError>(value.py()) => refuse(
                    format!("a value of type {} has no SQL type; convert it first", value.get_type().name()?),
                ),
                Err(error) => return Err(error),
            }
        })
    }
}
