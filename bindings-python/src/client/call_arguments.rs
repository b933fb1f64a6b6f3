//! Converts the arguments of management calls that have several forms in Python.
//!
//! PyO3 converts strings and booleans according to the signature.

use crate::{
    arguments,
    durations::{Seconds, Timedelta},
    gate,
    parameters::parameters_of,
    record_id,
};
use hstreamdb::bindings::Value;
use pyo3::{
    Borrowed,
    conversion::FromPyObjectOwned,
    prelude::*,
    types::{IntoPyDict as _, PyDict, PyFloat, PyString},
};

/// Builds the list of named arguments for `ClientBase::call`.
macro_rules! named_values {
    ($($name:ident),*) => {
        vec![$((stringify!($name).to_owned(), hstreamdb::bindings::Value::from($name))),*]
    };
}

pub(super) use named_values;

macro_rules! forms {
    ($($(#[$doc:meta])+ $name:ident => $convert:expr;)+) => {
        $($(#[$doc])+
        #[derive(Debug)]
        pub struct $name(Value);

        impl<'py> FromPyObject<'_, 'py> for $name {
            type Error = PyErr;

            fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
                let _staying = gate::stay(value.py());
                $convert(&value).map($name)
            }
        }

        impl From<$name> for Value {
            fn from(given: $name) -> Value {
                given.0
            }
        })+
    };
}

forms! {
    /// `"earliest"`, `"latest"`, a record id, or a time as `datetime`, ISO 8601 text, milliseconds since 1970 or
    /// a `timedelta` before now.
    Offset => offset;
    /// A record id, or its text.
    RecordId => |id| record_id::id_or_text(id).map(Value::RecordId);
    /// Any iterable of record ids, or a single one.
    RecordIds => |ids| record_id::list_argument(ids).map(Value::from);
    /// Time spans, in seconds or as `timedelta`.
    Intervals => intervals;
    /// `"host:port"`, or a `Node`.
    Node => node;
    /// JSON text, or any value that `json.dumps` accepts.
    Json => json;
    /// The values for the placeholders of a statement.
    Params => |params| parameters_of(params).map(Value::from);
    /// Keyword arguments.
    Options => options;
    /// An object with the fields of a `Schema`.
    Schema => schema;
}

/// Converts an integer argument, which may be optional.
pub fn integer<'a, 'py: 'a>(name: &str, value: impl Into<Option<&'a Bound<'py, PyAny>>>) -> PyResult<Value> {
    value.into().map_or(Ok(Value::Null), |value| arguments::integer(name, value))
}

fn offset(value: &Bound<'_, PyAny>) -> PyResult<Value> {
    if let Some(id) = record_id::extract(value) {
        return Ok(id.into());
    }
    if let Some(span) = Timedelta::of(value)? {
        return Ok(span.before_now().into());
    }
    if let Some(text) = arguments::iso_text(value)? {
        return Ok(text.into());
    }
    // Pass numbers as text, so that the core detects timestamps that are in seconds instead of milliseconds.
    let is_number = value.hasattr("__index__")? || value.is_instance_of::<PyFloat>();
    let text: String = if is_number { value.str()?.extract()? } else { value.extract()? };
    Ok(text.into())
}

fn intervals(value: &Bound<'_, PyAny>) -> PyResult<Value> {
    let spans: Vec<Seconds> = value.extract()?;
    let checked = |span: Seconds| span.duration("intervals").map(|_| Value::Number(span.0));
    spans.into_iter().map(checked).collect::<PyResult<_>>().map(Value::List)
}

fn node(value: &Bound<'_, PyAny>) -> PyResult<Value> {
    let address =
        if value.is_instance_of::<PyString>() { value.clone() } else { value.getattr("address")? };
    Ok(Value::Text(address.extract()?))
}

fn json(value: &Bound<'_, PyAny>) -> PyResult<Value> {
    if let Ok(text) = value.extract() {
        return Ok(Value::Text(text));
    }
    let py = value.py();
    let options = [("allow_nan", false), ("ensure_ascii", false)].into_py_dict(py)?;
    py.import("json")?.call_method("dumps", (value,), Some(&options))?.extract().map(Value::Text)
}

fn options(value: &Bound<'_, PyAny>) -> PyResult<Value> {
    let mut given = Vec::new();
    for (name, value) in value.cast::<PyDict>()? {
        given.extend(arguments::option(&name, &value)?.map(|(name, value)| (name.into(), value)));
    }
    Ok(Value::Map(given))
}

fn schema(schema: &Bound<'_, PyAny>) -> PyResult<Value> {
    let column = |column: PyResult<Bound<'_, PyAny>>| {
        let column = column?;
        Ok(Value::Map(vec![
            field::<u32>(&column, "index")?,
            field::<String>(&column, "name")?,
            field::<String>(&column, "data_type")?,
            field::<bool>(&column, "nullable")?,
            field::<bool>(&column, "hidden")?,
        ]))
    };
    let columns = schema.getattr("columns")?.try_iter()?.map(column).collect::<PyResult<_>>()?;
    Ok(Value::Map(vec![field::<String>(schema, "owner")?, ("columns".into(), Value::List(columns))]))
}

fn field<'py, T>(of: &Bound<'py, PyAny>, name: &str) -> PyResult<(Value, Value)>
where
    T: FromPyObjectOwned<'py, Error: Into<PyErr>> + Into<Value>,
{
    let value: T = of.getattr(name)?.extract().map_err(Into::into)?;
    Ok((name.into(), value.into()))
}
