//! Encodes a dict with values of any supported type. Values that JSON lacks are written with type labels.

use crate::{buffers, labels, row_values::decimal_class, times, utf8};
use hstreamdb::{
    SqlValue,
    bindings::{
        FieldPath, StructEncoder,
        chrono::{Datelike as _, NaiveDate, SecondsFormat, TimeDelta},
        label::{MAX_PLAIN_INTEGER, name},
    },
};
use pyo3::{
    exceptions::{PyException, PyTypeError},
    intern,
    prelude::*,
    sync::PyOnceLock,
    types::{
        PyBool, PyByteArray, PyBytes, PyDateTime, PyDict, PyFloat, PyFrozenSet, PyInt, PyList, PyMemoryView,
        PySet, PyString, PyTuple, PyType, PyTzInfo,
    },
};
use serde_json::Value as Json;

/// Limits the zeros that a decimal's exponent expands to.
const MAX_DECIMAL_EXPONENT: u64 = 1000;
/// Limits consecutive calls of `simplify`, such as for an enum whose value is a path.
const MAX_SIMPLIFICATIONS: usize = 4;

/// The reason why a value cannot be stored.
#[derive(Debug)]
pub enum Refusal {
    /// The value at this path has no stored form.
    Field(Fault, FieldPath, String),
    /// An exception that is not about the value, such as `KeyboardInterrupt`.
    Interrupt(PyErr),
}

/// The kind of a refused value. It selects the exception for a plain record.
#[derive(Debug, Clone, Copy)]
pub enum Fault {
    /// No value of this type can be stored.
    Type,
    /// Other values of this type can be stored.
    Value,
    /// The value contains itself.
    Cycle,
}

impl Refusal {
    /// Refuses the current value.
    pub fn of_value(reason: impl Into<String>) -> Self {
        Refusal::Field(Fault::Value, FieldPath::default(), reason.into())
    }

    fn within(self, step: impl FnOnce(FieldPath) -> FieldPath) -> Self {
        match self {
            Refusal::Field(fault, path, reason) => Refusal::Field(fault, step(path), reason),
            interrupt @ Refusal::Interrupt(_) => interrupt,
        }
    }
}

impl From<PyErr> for Refusal {
    fn from(error: PyErr) -> Self {
        // The encoder's thread is attached already.
        Python::attach(|py| {
            if !error.is_instance_of::<PyException>(py) {
                return Refusal::Interrupt(error);
            }
            let fault = if error.is_instance_of::<PyTypeError>(py) { Fault::Type } else { Fault::Value };
            Refusal::Field(fault, FieldPath::default(), error.value(py).to_string())
        })
    }
}

impl From<(FieldPath, String)> for Refusal {
    fn from((path, reason): (FieldPath, String)) -> Self {
        Refusal::Field(Fault::Value, path, reason)
    }
}

/// The API whose rules apply to a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Api {
    /// A large integer that a double holds stays a number, and a dict can stand for a type label.
    Upstream,
    Own,
}

/// Writes a dict as a record, and returns whether it has a `datetime` without a zone. The caller holds `gate::stay`.
pub fn write_record(
    encoder: &mut StructEncoder,
    dict: &Bound<'_, PyDict>,
    api: Api,
) -> Result<bool, Refusal> {
    let mut writer = Writer { encoder, api, open: Vec::new(), has_naive_time: false };
    writer.dict(dict).map(|()| writer.has_naive_time)
}

struct Writer<'a> {
    encoder: &'a mut StructEncoder,
    api: Api,
    /// The addresses of the containers that are being written.
    open: Vec<usize>,
    has_naive_time: bool,
}

impl Writer<'_> {
    fn enter(&mut self, container: &Bound<'_, PyAny>) -> Result<(), Refusal> {
        let address = container.as_ptr().addr();
        if self.open.contains(&address) {
            let reason = "Circular reference detected: the value contains itself".to_owned();
            return Err(Refusal::Field(Fault::Cycle, FieldPath::default(), reason));
        }
        self.open.push(address);
        check_depth(self.encoder)
    }

    fn leave(&mut self) -> Result<(), Refusal> {
        self.open.pop();
        match self.api {
            Api::Upstream => self.encoder.end(),
            Api::Own => self.encoder.end_plain().map_err(Refusal::of_value)?,
        }
        Ok(())
    }

    fn dict(&mut self, dict: &Bound<'_, PyDict>) -> Result<(), Refusal> {
        self.enter(dict)?;
        self.encoder.begin_object();
        // Iterate over a copy: Python code runs during the loop. A subclass can override `items`.
        let fields = if dict.is_exact_instance_of::<PyDict>() {
            dict.copy()?
        } else {
            PyDict::from_sequence(dict.as_mapping().items()?.as_any())?
        };
        let mut converted_names = None;
        for (key, value) in &fields {
            let name = match key.cast_into::<PyString>() {
                Ok(name) => name,
                Err(key) => unique_name(&fields, &key.into_inner(), &mut converted_names)?,
            };
            let text = utf8::of(&name)?;
            self.encoder.name(&text);
            self.value(&value, 0).map_err(|refusal| refusal.within(|path| path.in_field(&text)))?;
        }
        self.leave()
    }

    fn value(&mut self, value: &Bound<'_, PyAny>, simplified: usize) -> Result<(), Refusal> {
        if let Ok(text) = value.cast_exact::<PyString>() {
            self.encoder.text(&utf8::of(text)?);
        } else if let Ok(truth) = value.cast::<PyBool>() {
            self.encoder.bool(truth.is_true());
        } else if value.is_instance_of::<PyInt>() {
            write_integer(self.encoder, value, self.api)?;
        } else if value.is_none() {
            self.encoder.null();
        } else if let Ok(dict) = value.cast::<PyDict>() {
            self.dict(dict)?;
        } else if let Ok(number) = value.cast::<PyFloat>() {
            write_float(self.encoder, number.value())?;
        } else if is_collection(value) {
            self.enter(value)?;
            self.encoder.begin_list();
            for (index, item) in value.try_iter()?.enumerate() {
                self.value(&item?, 0).map_err(|refusal| refusal.within(|path| path.in_item(index)))?;
            }
            self.leave()?;
        } else if !write_scalar(self.encoder, value, &mut self.has_naive_time)? {
            if simplified == MAX_SIMPLIFICATIONS {
                let reason = format!("a value of type {} cannot be stored", value.get_type().name()?);
                return Err(Refusal::Field(Fault::Type, FieldPath::default(), reason));
            }
            self.value(&simplify(value)?, simplified + 1)?;
        }
        Ok(())
    }
}

/// Refuses another level of nesting beyond the limit.
pub fn check_depth(encoder: &StructEncoder) -> Result<(), Refusal> {
    if encoder.can_nest() { Ok(()) } else { Err(Refusal::of_value("the value is nested too deeply")) }
}

/// Returns the field name for a key that is not a string. Raises `TypeError` if it has none.
pub fn field_name<'py>(key: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyString>> {
    static FIELD_NAME: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    if key.is_exact_instance_of::<PyInt>() {
        return key.str();
    }
    Ok(FIELD_NAME.import(key.py(), "hstreamdb._codecs", "field_name")?.call1((key,))?.cast_into()?)
}

/// Like [`field_name`], but refuses a name that another key of the dict has. `converted` collects the earlier results.
fn unique_name<'py>(
    dict: &Bound<'py, PyDict>,
    key: &Bound<'py, PyAny>,
    converted: &mut Option<Bound<'py, PySet>>,
) -> Result<Bound<'py, PyString>, Refusal> {
    let name = field_name(key)?;
    let converted = match converted {
        Some(converted) => converted,
        none => none.insert(PySet::empty(key.py())?),
    };
    if dict.contains(&name)? || converted.contains(&name)? {
        return Err(Refusal::of_value(format!("two keys have the name \"{name}\"")));
    }
    converted.add(&name)?;
    Ok(name)
}

/// Converts an enum, a model, a NumPy value or the like to simpler values. Raises `TypeError` for other types.
pub fn simplify<'py>(value: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    static SIMPLIFY: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    SIMPLIFY.import(value.py(), "hstreamdb._codecs", "simplify")?.call1((value,))
}

/// The class `uuid.UUID`.
pub fn uuid_class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static UUID: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    UUID.import(py, "uuid", "UUID")
}

fn is_collection(value: &Bound<'_, PyAny>) -> bool {
    value.is_instance_of::<PyList>()
        || value.is_instance_of::<PyTuple>()
        || value.is_instance_of::<PySet>()
        || value.is_instance_of::<PyFrozenSet>()
}

/// Writes a finite number.
pub fn write_float(encoder: &mut StructEncoder, number: f64) -> Result<(), Refusal> {
    if !number.is_finite() {
        return Err(Refusal::of_value("a structured record has no NaN and no infinity; write None or text"));
    }
    encoder.number(number);
    Ok(())
}

/// Writes an `int` of any size.
pub fn write_integer(encoder: &mut StructEncoder, value: &Bound<'_, PyAny>, api: Api) -> Result<(), Refusal> {
    let small = value.extract::<i64>().ok();
    if let Some(integer) = small.filter(|integer| integer.unsigned_abs() <= MAX_PLAIN_INTEGER) {
        encoder.number(integer as f64);
        return Ok(());
    }
    // Python compares an integer with a float exactly.
    if api == Api::Upstream
        && let Ok(number) = value.extract::<f64>()
        && value.eq(number)?
    {
        return write_float(encoder, number);
    }
    match small {
        Some(integer) => write_label(encoder, name::INTEGER, &integer.to_string()),
        None => {
            let digits: String = value.call_method1("__format__", ("d",))?.extract()?;
            write_label(encoder, name::DECIMAL, &digits)
        }
    }
}

/// Writes a decimal, a time, a UUID, bytes, or a subclass of `str`. Returns `false` for other types.
pub fn write_scalar(
    encoder: &mut StructEncoder,
    value: &Bound<'_, PyAny>,
    has_naive_time: &mut bool,
) -> Result<bool, Refusal> {
    let py = value.py();
    let class = value.get_type();
    if class.is(py.get_type::<PyDateTime>()) {
        write_datetime(encoder, value, 0, has_naive_time)?;
    } else if class.is_subclass(decimal_class(py)?)? {
        write_decimal(encoder, value)?;
    } else if class.is_subclass(uuid_class(py)?)? {
        let hex = format!("{:032x}", value.getattr(intern!(py, "int"))?.extract::<u128>()?);
        encoder.text(&[&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"));
    } else if let Some(exact) = labels::exact_value(value)? {
        write_json(encoder, &exact?.to_labelled())?;
    } else if let Ok(text) = value.cast::<PyString>() {
        encoder.text(&utf8::of(text)?);
    } else if value.is_instance_of::<PyDateTime>() {
        // A timestamp of pandas has nanoseconds.
        let nanos = value.getattr_opt(intern!(py, "nanosecond"))?.map_or(Ok(0), |nanos| nanos.extract())?;
        write_datetime(encoder, value, nanos, has_naive_time)?;
    } else if value.is_instance_of::<PyBytes>()
        || value.is_instance_of::<PyByteArray>()
        || value.is_instance_of::<PyMemoryView>()
    {
        let bytes = buffers::bytes_of(&PyMemoryView::from(value)?)?.as_bytes().to_vec();
        write_json(encoder, &SqlValue::Bytes(bytes).to_labelled())?;
    } else if let Some(time) = times::time_of(value)? {
        write_json(encoder, &time?.to_labelled())?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

fn write_decimal(encoder: &mut StructEncoder, value: &Bound<'_, PyAny>) -> Result<(), Refusal> {
    let py = value.py();
    // Most decimals print without an exponent, and `str` is faster than `format`.
    if value.get_type().is(decimal_class(py)?) {
        let text = value.str()?;
        let digits = utf8::of(&text)?;
        let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'-' | b'.'));
        if is_plain && digits.len() as u64 <= MAX_DECIMAL_EXPONENT {
            return write_label(encoder, name::DECIMAL, &digits);
        }
    }
    let exponent: i64 = value.call_method0(intern!(py, "adjusted"))?.extract()?;
    let is_finite = value.call_method0(intern!(py, "is_finite"))?.is_truthy()?;
    if !is_finite || exponent.unsigned_abs() > MAX_DECIMAL_EXPONENT {
        let reason = format!("a decimal must be finite, with an exponent within ±{MAX_DECIMAL_EXPONENT}");
        return Err(Refusal::of_value(reason));
    }
    let digits: String = value.call_method1(intern!(py, "__format__"), ("f",))?.extract()?;
    write_label(encoder, name::DECIMAL, &digits)
}

/// `nanos` are the nanoseconds beyond the microseconds of the `datetime`.
fn write_datetime(
    encoder: &mut StructEncoder,
    value: &Bound<'_, PyAny>,
    nanos: u32,
    has_naive_time: &mut bool,
) -> Result<(), Refusal> {
    let py = value.py();
    let mut offset_micros = 0;
    if !value.getattr(intern!(py, "tzinfo"))?.is(PyTzInfo::utc(py)?.as_any()) {
        let offset = value.call_method0(intern!(py, "utcoffset"))?;
        if offset.is_none() {
            // Without a time zone it is not an instant. As text it is read back unchanged.
            let text = value.call_method0(intern!(py, "isoformat"))?.str()?;
            encoder.text(&utf8::of(&text)?);
            *has_naive_time = true;
            return Ok(());
        }
        let seconds: f64 = offset.call_method0(intern!(py, "total_seconds"))?.extract()?;
        offset_micros = (seconds * 1e6).round() as i64;
    }
    let part = |name: &Bound<'_, PyString>| value.getattr(name)?.extract::<u32>();
    let year = part(intern!(py, "year"))?;
    let month = part(intern!(py, "month"))?;
    let day = part(intern!(py, "day"))?;
    let hour = part(intern!(py, "hour"))?;
    let minute = part(intern!(py, "minute"))?;
    let second = part(intern!(py, "second"))?;
    let nanos = part(intern!(py, "microsecond"))?.saturating_mul(1000).saturating_add(nanos);
    let in_utc = NaiveDate::from_ymd_opt(year.cast_signed(), month, day)
        .and_then(|date| date.and_hms_nano_opt(hour, minute, second, nanos))
        .and_then(|local| local.checked_sub_signed(TimeDelta::microseconds(offset_micros)))
        .filter(|in_utc| (1..=9999).contains(&in_utc.year()))
        .ok_or_else(|| Refusal::of_value("in UTC, the time is outside the years 1 to 9999"))?;
    write_label(encoder, name::TIMESTAMP, &in_utc.and_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

fn write_label(encoder: &mut StructEncoder, label: &str, text: &str) -> Result<(), Refusal> {
    check_depth(encoder)?;
    encoder.begin_object();
    encoder.name(label);
    encoder.text(text);
    encoder.end();
    Ok(())
}

/// Writes a label, which consists of objects and strings, or null.
fn write_json(encoder: &mut StructEncoder, label: &Json) -> Result<(), Refusal> {
    match label {
        Json::Object(fields) => {
            check_depth(encoder)?;
            encoder.begin_object();
            for (name, field) in fields {
                encoder.name(name);
                write_json(encoder, field)?;
            }
            encoder.end();
        }
        Json::String(text) => encoder.text(text),
        _ => encoder.null(),
    }
    Ok(())
}
