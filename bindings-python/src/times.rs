//! Converts the types of the module `datetime` to SQL values.

use hstreamdb::{
    Interval, SqlValue,
    bindings::{Converted, FieldPath},
};
use pyo3::{
    prelude::*,
    sync::PyOnceLock,
    types::{PyDate, PyDateTime, PyDelta, PyTime, PyTzInfo},
};
use std::str::FromStr;

/// Converts a `datetime`, `date`, `time` or `timedelta`. Returns `None` for other types.
pub fn time_of(value: &Bound<'_, PyAny>) -> PyResult<Option<Converted>> {
    Ok(Some(if value.is_instance_of::<PyDateTime>() {
        parsed(&in_utc(value)?, SqlValue::Timestamp)?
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

/// As for the positions of readers, a time without a zone is local time.
fn in_utc<'py>(at: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    static LOCAL_INSTANT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    if at.call_method0("utcoffset")?.is_none() {
        return LOCAL_INSTANT.import(at.py(), "hstreamdb._scalars", "local_instant")?.call1((at,));
    }
    at.call_method1("astimezone", (PyTzInfo::utc(at.py())?,))
}

fn parsed<T: FromStr>(value: &Bound<'_, PyAny>, variant: fn(T) -> SqlValue) -> PyResult<Converted> {
    let text: String = value.call_method0("isoformat")?.extract()?;
    Ok(text.parse().map(variant).or_else(|_| refuse(format!("{text} is not a valid date or time"))))
}

pub fn refuse(reason: impl Into<String>) -> Converted {
    Err((FieldPath::default(), reason.into()))
}
