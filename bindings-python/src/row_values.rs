//! Converts result rows and the payloads of records to dicts of native values.

use crate::{errors, gate, labels};
use hstreamdb::{
    Interval, ReceivedBatch, ReceivedRecord, SqlValue, TypedRow,
    bindings::{
        chrono::{Datelike as _, NaiveDate, NaiveTime, Timelike as _},
        typed_rows_of,
    },
};
use pyo3::{
    IntoPyObjectExt as _,
    exceptions::{PyOverflowError, PyValueError},
    prelude::*,
    sync::PyOnceLock,
    types::{PyBytes, PyDate, PyDateTime, PyDelta, PyDict, PyList, PyTime, PyType, PyTzInfo},
};

/// Returns the rows of the batches as a list of dicts.
pub fn list_of<'py>(py: Python<'py>, batches: &[ReceivedBatch]) -> PyResult<Bound<'py, PyAny>> {
    let rows = gate::detach(py, || typed_rows_of(batches)).map_err(|error| errors::raise(py, &error))?;
    let _staying = gate::stay(py);
    rows.iter().map(|row| dict_of(py, row)).collect::<PyResult<Vec<_>>>()?.into_bound_py_any(py)
}

/// Returns the fields of a record as a dict.
pub fn row_of<'py>(py: Python<'py>, record: &ReceivedRecord) -> PyResult<Bound<'py, PyAny>> {
    let _staying = gate::stay(py);
    dict_of(py, &record.to_typed().map_err(|error| errors::raise(py, &error))?)
}

/// Returns the JSON value that stands for a value which no Python class can hold.
fn plain_of<'py>(py: Python<'py>, value: &SqlValue) -> PyResult<Bound<'py, PyAny>> {
    static LOADS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let _staying = gate::stay(py);
    LOADS.import(py, "json", "loads")?.call1((value.to_plain().to_string(),))
}

/// The class `decimal.Decimal`.
pub fn decimal_class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static DECIMAL: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    DECIMAL.import(py, "decimal", "Decimal")
}

/// Returns typed fields as a dict of native values.
pub fn dict_of<'py>(py: Python<'py>, fields: &TypedRow) -> PyResult<Bound<'py, PyAny>> {
    let dict = PyDict::new(py);
    for (name, value) in fields {
        dict.set_item(name, object_of(py, value)?)?;
    }
    Ok(dict.into_any())
}

/// Returns the native value. One that its Python class cannot hold exactly remembers its stored form.
pub fn object_of<'py>(py: Python<'py>, value: &SqlValue) -> PyResult<Bound<'py, PyAny>> {
    let plain = || labels::remember(&plain_of(py, value)?, value);
    // A value outside the range of Python's class stays text.
    let or_plain = |made: PyResult<Bound<'py, PyAny>>| match made {
        Err(error)
            if error.is_instance_of::<PyValueError>(py) || error.is_instance_of::<PyOverflowError>(py) =>
        {
            plain()
        }
        made => made,
    };
    let with_nanos = |time: NaiveTime, made: PyResult<Bound<'py, PyAny>>| {
        if time.nanosecond().is_multiple_of(1000) { made } else { labels::remember(&made?, value) }
    };
    match value {
        SqlValue::Null => Ok(py.None().into_bound(py)),
        SqlValue::Boolean(truth) => truth.into_bound_py_any(py),
        SqlValue::Integer(number) => number.into_bound_py_any(py),
        SqlValue::Float(number) => number.into_bound_py_any(py),
        SqlValue::Text(text) => text.into_bound_py_any(py),
        SqlValue::Decimal(digits) => decimal_class(py)?.call1((digits,)),
        SqlValue::Bytes(bytes) => Ok(PyBytes::new(py, bytes).into_any()),
        SqlValue::Date(date) => or_plain(py.get_type::<PyDate>().call1(date_parts(*date))),
        SqlValue::Time(time) => or_plain(with_nanos(*time, py.get_type::<PyTime>().call1(time_parts(*time)))),
        SqlValue::Timestamp(at) => {
            let (year, month, day) = date_parts(at.date_naive());
            let (hour, minute, second, micros) = time_parts(at.time());
            let parts = (year, month, day, hour, minute, second, micros, PyTzInfo::utc(py)?);
            or_plain(with_nanos(at.time(), py.get_type::<PyDateTime>().call1(parts)))
        }
        SqlValue::Interval(Interval { months: 0, days, micros }) => {
            or_plain(py.get_type::<PyDelta>().call1((days, 0, micros)))
        }
        SqlValue::Array(items) => {
            let items = items.iter().map(|item| object_of(py, item)).collect::<PyResult<Vec<_>>>()?;
            PyList::new(py, items).map(Bound::into_any)
        }
        SqlValue::Object(fields) => dict_of(py, fields),
        // An interval with months, which `timedelta` cannot hold, or a type of a later version of the core.
        _ => plain(),
    }
}

fn date_parts(date: NaiveDate) -> (i32, u32, u32) {
    (date.year(), date.month(), date.day())
}

fn time_parts(time: NaiveTime) -> (u32, u32, u32, u32) {
    (time.hour(), time.minute(), time.second(), time.nanosecond() / 1000)
}
