//! Converts Python arguments: keyword options, durations and payloads.

use crate::{
    buffers, codec::Codec, dict_encoder, durations::Timedelta, errors, exact::exact, gate, hrecord::HRecord,
    keys, listener, position::StreamPosition, record::ReceivedRecord, record_id, typed_encoder::Api, utf8,
};
use hstreamdb::{
    Error, ErrorKind, OptionValue, PayloadKind, RecordBatch,
    bindings::{RecordView, Value, option_table},
};
use pyo3::{
    exceptions::PyTypeError,
    prelude::*,
    sync::PyOnceLock,
    types::{
        PyBool, PyByteArray, PyBytes, PyDict, PyFloat, PyInt, PyList, PyMapping, PyMemoryView, PyString,
        PyTuple, PyType,
    },
};

/// Passes each keyword argument to the builder's `set`, which rejects unknown options. `None` selects the default.
pub fn apply<B>(
    py: Python<'_>,
    mut builder: B,
    options: Option<&Bound<'_, PyDict>>,
    set: impl Fn(B, &str, OptionValue) -> hstreamdb::Result<B>,
) -> PyResult<B> {
    let Some(options) = options else { return Ok(builder) };
    let _staying = gate::stay(py);
    for (name, value) in options {
        let Some((name, converted)) = option(&name, &value)? else { continue };
        let value = OptionValue::try_from(converted).map_err(|_| no_option(&name, &value))?;
        builder = set(builder, &name, value).map_err(|error| refusal(py, &error))?;
    }
    Ok(builder)
}

/// Returns the exception for arguments that the core rejects, with the Python spelling of names.
pub fn refusal(py: Python<'_>, error: &Error) -> PyErr {
    let text = error.message().replace("options are from,", "options are from_,");
    errors::raise(py, &error.clone().with_message(text))
}

/// Converts an option's name and value for the core. Returns `None` if the value selects the default.
pub fn option(name: &Bound<'_, PyAny>, value: &Bound<'_, PyAny>) -> PyResult<Option<(String, Value)>> {
    let name: String = name.extract()?;
    // Python keywords have a trailing underscore, as in `from_`.
    let name = name.strip_suffix('_').unwrap_or(&name);
    if !value.is_none() {
        return Ok(Some((name.to_owned(), option_value(name, value)?)));
    }
    if !is_option(name) {
        listener::log(
            value.py(),
            "warning",
            &format!("{name}=None is ignored: there is no such option"),
            None,
        );
    }
    Ok(None)
}

/// Whether any scope has an option of this name, in snake case or camel case.
fn is_option(name: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|letter| *letter != b'_').map(|letter| letter.to_ascii_lowercase())
    }
    option_table().iter().any(|option| letters(option.name).eq(letters(name)))
}

/// Converts an integer option or argument, or a `timedelta` if `name` ends in a unit of time. The core checks the
/// range.
pub fn integer(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Value> {
    let py = value.py();
    let _staying = gate::stay(py);
    if let Some(count) = Timedelta::of(value)?.and_then(|span| span.in_unit_of(name)) {
        return Ok(Value::Integer(count));
    }
    if !value.hasattr("__index__")? {
        return Err(PyTypeError::new_err(format!(
            "{name}: expected an int, got {}",
            value.get_type().name()?
        )));
    }
    let number = value.call_method0("__index__")?;
    number.extract().map(Value::Integer).or_else(|_| number.extract().map(Value::Id)).map_err(|_| {
        let error = Error::new(ErrorKind::InvalidArgument, "convert argument").with_resource(name);
        errors::raise(py, &error.with_message("the number is out of range"))
    })
}

fn option_value(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Value> {
    // bool first: it is an int in Python.
    if value.is_instance_of::<PyBool>() {
        return Ok(Value::Bool(value.extract()?));
    }
    // NumPy integers are not instances of `int`.
    if value.is_instance_of::<PyInt>() || value.hasattr("__index__")? {
        return integer(name, value);
    }
    if value.is_instance_of::<PyFloat>() {
        return Ok(Value::Number(value.extract()?));
    }
    if value.is_instance_of::<PyString>() {
        return Ok(Value::Text(value.extract()?));
    }
    if let Some(id) = record_id::extract(value) {
        return Ok(id.into());
    }
    if let Ok(position) = value.cast::<StreamPosition>() {
        return Ok(Value::Text(position.get().text()));
    }
    if let Ok(bytes) = value.cast::<PyBytes>() {
        return Ok(Value::Bytes(bytes.as_bytes().to_vec().into()));
    }
    if let Ok(map) = value.cast::<PyMapping>() {
        let pair = |pair: Bound<'_, PyAny>| {
            let (name, value): (String, String) = pair.extract()?;
            Ok((name.into(), value.into()))
        };
        return map.items()?.iter().map(pair).collect::<PyResult<_>>().map(Value::Map);
    }
    if value.is_instance_of::<PyList>() || value.is_instance_of::<PyTuple>() {
        return Ok(value.extract::<Vec<String>>()?.into());
    }
    if let Some(span) = Timedelta::of(value)? {
        return match name {
            "from" | "until" => Ok(Value::Text(span.before_now())),
            _ if is_option(name) => integer(name, value),
            // The core refuses the name, and lists the valid ones.
            _ => Ok(Value::Integer(0)),
        };
    }
    if let Some(text) = iso_text(value)? {
        return Ok(Value::Text(text));
    }
    if value.hasattr("__fspath__")? {
        return Ok(Value::Text(value.call_method0("__fspath__")?.extract()?));
    }
    Err(no_option(name, value))
}

fn no_option(name: &str, value: &Bound<'_, PyAny>) -> PyErr {
    let given = value.get_type().name().map_or_else(|_| "something else".into(), |name| name.to_string());
    PyTypeError::new_err(format!(
        "option {name}: expected bool, int, float, str, bytes, dict, path, timedelta or datetime, got {given}"
    ))
}

/// Formats a `datetime` as ISO 8601 text in UTC. A naive `datetime` is local time, and a `date` means midnight.
pub fn iso_text(value: &Bound<'_, PyAny>) -> PyResult<Option<String>> {
    static DATETIME: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    static DATE: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    static UTC: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = value.py();
    let datetime = DATETIME.import(py, "datetime", "datetime")?;
    if !value.is_instance(datetime)? {
        let is_date = value.is_instance(DATE.import(py, "datetime", "date")?)?;
        return if is_date { value.str()?.extract().map(Some) } else { Ok(None) };
    }
    let utc = UTC.get_or_try_init(py, || {
        PyResult::Ok(py.import("datetime")?.getattr("timezone")?.getattr("utc")?.unbind())
    })?;
    let in_utc = datetime.call_method1("fromtimestamp", (value.call_method0("timestamp")?, utc))?;
    Ok(Some(in_utc.call_method1("isoformat", ("T", "milliseconds"))?.extract()?))
}

/// The attributes of a record.
type Pairs = Vec<(String, String)>;

/// Reads attributes from a mapping or an iterable of pairs.
fn attributes(value: Option<&Bound<'_, PyAny>>) -> PyResult<Option<Pairs>> {
    let Some(value) = value.filter(|value| !value.is_none()) else { return Ok(None) };
    let wrong = || PyTypeError::new_err("attributes: expected a mapping of str to str, or pairs of str");
    let pairs = match value.cast::<PyMapping>() {
        Ok(map) => map.items()?.try_iter()?,
        Err(_) => value.try_iter().map_err(|_| wrong())?,
    };
    pairs.map(|pair| text_pair(&pair?).ok_or_else(wrong)).collect::<PyResult<_>>().map(Some)
}

/// A tuple or list of two texts.
fn text_pair(value: &Bound<'_, PyAny>) -> Option<(String, String)> {
    match value.cast::<PyList>() {
        Ok(list) => list.to_tuple().extract().ok(),
        Err(_) => value.cast::<PyTuple>().ok()?.extract().ok(),
    }
}

/// Passes one record to `take`. Bytes-like objects and strings are raw payloads, and a dict is a structured record. A
/// received record keeps its kind, and also its key and attributes unless they are overridden. A codec encodes
/// everything except received records.
fn with_view<R>(
    codec: Option<&Codec>,
    key: Option<&str>,
    payload: &Bound<'_, PyAny>,
    attributes: Option<&[(String, String)]>,
    take: impl FnOnce(RecordView<'_>) -> R,
) -> PyResult<R> {
    let raw = RecordView {
        attributes: attributes.unwrap_or_default(),
        ..RecordView::raw(key.unwrap_or_default(), &[])
    };
    let structured = RecordView { kind: PayloadKind::HRecord, ..raw };
    if let Some(codec) = codec
        && !payload.is_exact_instance_of::<ReceivedRecord>()
    {
        return codec.encode(payload, |kind, payload| take(RecordView { payload, kind, ..raw }));
    }
    // The checks for exact types come first, because they make no call into the interpreter.
    if let Some(bytes) = exact::<PyBytes>(payload) {
        Ok(take(RecordView { payload: bytes.as_bytes(), ..raw }))
    } else if payload.is_exact_instance_of::<PyDict>() || payload.is_instance_of::<PyDict>() {
        dict_encoder::with_payload(payload, Api::Own, |payload| take(RecordView { payload, ..structured }))
    } else if let Ok(text) = payload.cast::<PyString>() {
        Ok(take(RecordView { payload: text.encode_utf8()?.as_bytes(), ..raw }))
    } else if let Ok(received) = payload.cast_exact::<ReceivedRecord>() {
        let own = received.get().view();
        Ok(take(RecordView {
            key: key.unwrap_or(own.key),
            attributes: attributes.unwrap_or(own.attributes),
            ..own
        }))
    } else if let Ok(encoded) = payload.cast::<HRecord>() {
        Ok(take(RecordView { payload: encoded.get().payload(), ..structured }))
    } else if let Ok(bytes) = payload.cast::<PyBytes>() {
        Ok(take(RecordView { payload: bytes.as_bytes(), ..raw }))
    } else if let Ok(bytes) = payload.cast::<PyByteArray>() {
        Ok(take(RecordView { payload: &bytes.to_vec(), ..raw }))
    } else {
        // Any other object with the buffer protocol, such as an `mmap`.
        let view = PyMemoryView::from(payload).map_err(|_| wrong_payload(payload))?;
        Ok(take(RecordView { payload: buffers::bytes_of(&view)?.as_bytes(), ..raw }))
    }
}

fn wrong_payload(payload: &Bound<'_, PyAny>) -> PyErr {
    let given = payload.get_type().name().map_or_else(|_| "something else".into(), |name| name.to_string());
    let is_model = matches!(Codec::of_or_model(None, Some(payload)), Ok(Some(_)));
    let advice = if is_model {
        format!("; pass codec={given} to client.producer")
    } else if payload.is_instance_of::<PyList>() {
        "; append_many takes a list of payloads".into()
    } else {
        String::new()
    };
    PyTypeError::new_err(format!(
        "payload: expected bytes, bytearray, memoryview, str, dict or ReceivedRecord, got {given}{advice}"
    ))
}

/// Passes a single record to `take`, without copying it.
pub fn with_single<R>(
    codec: Option<&Codec>,
    payload: &Bound<'_, PyAny>,
    key: Option<&Bound<'_, PyAny>>,
    attributes_of: Option<&Bound<'_, PyAny>>,
    take: impl FnOnce(RecordView<'_>) -> PyResult<R>,
) -> PyResult<R> {
    let _staying = gate::stay(payload.py());
    let attributes = attributes(attributes_of)?;
    let key = key.map(keys::text_of).transpose()?;
    let key = key.as_ref().map(utf8::of).transpose()?;
    with_view(codec, key.as_deref(), payload, attributes.as_deref(), take)?
}

/// The batch of a single record.
pub fn single(
    codec: Option<&Codec>,
    payload: &Bound<'_, PyAny>,
    key: Option<&Bound<'_, PyAny>>,
    attributes: Option<&Bound<'_, PyAny>>,
) -> PyResult<RecordBatch> {
    with_single(codec, payload, key, attributes, |view| Ok(std::iter::once(view).collect()))
}

/// The keys of `append_many`: none, one for all, or one per record.
enum Keys<'py> {
    /// All records have the same key, or none is given.
    One(Option<String>),
    /// A list with `None` or a key for each record.
    Each(Vec<Option<Bound<'py, PyString>>>),
}

impl<'py> Keys<'py> {
    /// Reads the argument.
    fn from_argument(keys: Option<&Bound<'py, PyAny>>) -> PyResult<Keys<'py>> {
        let Some(keys) = keys else { return Ok(Keys::One(None)) };
        if keys.is_none() {
            return Ok(Keys::One(None));
        }
        // Iterating over bytes would give integers.
        let is_text = keys.is_instance_of::<PyString>()
            || keys.is_instance_of::<PyBytes>()
            || keys.is_instance_of::<PyByteArray>();
        if is_text || !(keys.hasattr("__iter__")? || keys.hasattr("__getitem__")?) {
            return Ok(Keys::One(Some(keys::text_of(keys)?.to_cow()?.into_owned())));
        }
        let mut each = Vec::new();
        for key in keys.try_iter()? {
            let key = key?;
            each.push(if key.is_none() { None } else { Some(keys::text_of(&key)?) });
        }
        Ok(Keys::Each(each))
    }
}

/// The attributes of `append_many`: one set for all records, or one per record.
enum Attributes {
    One(Option<Pairs>),
    Each(Vec<Option<Pairs>>),
}

impl Attributes {
    fn from_argument(value: Option<&Bound<'_, PyAny>>) -> PyResult<Self> {
        let Some(value) = value.filter(|value| !value.is_none()) else {
            return Ok(Attributes::One(None));
        };
        if value.cast::<PyMapping>().is_ok() {
            return attributes(Some(value)).map(Attributes::One);
        }
        let items: Vec<_> = value.try_iter()?.collect::<PyResult<_>>()?;
        match items.iter().map(text_pair).collect::<Option<Pairs>>() {
            Some(pairs) if !pairs.is_empty() => Ok(Attributes::One(Some(pairs))),
            _ => {
                items.iter().map(|each| attributes(Some(each))).collect::<PyResult<_>>().map(Attributes::Each)
            }
        }
    }
}

/// Builds the columnar batch of `append_many`.
pub fn batch(
    codec: Option<&Codec>,
    payloads: &Bound<'_, PyAny>,
    keys: Option<&Bound<'_, PyAny>>,
    attributes: Option<&Bound<'_, PyAny>>,
) -> PyResult<RecordBatch> {
    let py = payloads.py();
    // Iterating over a generator and encoding a dict both run Python code.
    let _staying = gate::stay(py);
    let keys = Keys::from_argument(keys)?;
    let attributes = Attributes::from_argument(attributes)?;
    if payloads.is_instance_of::<PyBytes>()
        || payloads.is_instance_of::<PyString>()
        || payloads.is_instance_of::<PyDict>()
    {
        return Err(PyTypeError::new_err("payloads: expected a list of payloads, got a single one"));
    }
    // Iterating over a table gives its columns or their names.
    if !payloads.is_instance_of::<PyList>() && payloads.get_type().hasattr("columns")? {
        return Err(PyTypeError::new_err(
            "payloads: expected a list of payloads, got a table; use producer.append_table",
        ));
    }
    let mut batch = RecordBatch::with_capacity(payloads.len().unwrap_or(0), expected_bytes(payloads));
    for (index, payload) in payloads.try_iter()?.enumerate() {
        let payload = payload?;
        gate::yield_to_exit(py);
        let attributes = match &attributes {
            Attributes::One(one) => one.as_deref(),
            Attributes::Each(each) => match each.get(index) {
                Some(attributes) => attributes.as_deref(),
                None => return Err(count_mismatch(py, "attributes", each.len(), "fewer")),
            },
        };
        let mut push = |key: Option<&str>| {
            with_view(codec, key, &payload, attributes, |view| batch.push_view(view))
                .inspect_err(|error| errors::name_item(py, error, index))
        };
        match &keys {
            Keys::One(key) => push(key.as_deref())?,
            Keys::Each(keys) => match keys.get(index) {
                Some(Some(key)) => push(Some(&utf8::of(key)?))?,
                Some(None) => push(None)?,
                None => return Err(count_mismatch(py, "keys", keys.len(), "fewer")),
            },
        }
    }
    if let Keys::Each(keys) = &keys
        && keys.len() != batch.len()
    {
        return Err(count_mismatch(py, "keys", keys.len(), "more"));
    }
    if let Attributes::Each(each) = &attributes
        && each.len() != batch.len()
    {
        return Err(count_mismatch(py, "attributes", each.len(), "more"));
    }
    Ok(batch)
}

/// Estimates the size of a list of `bytes` from its first item, so that the batch's buffer rarely grows.
fn expected_bytes(payloads: &Bound<'_, PyAny>) -> usize {
    const MAX_RESERVED_BYTES: usize = 1 << 20;
    let Ok(list) = payloads.cast_exact::<PyList>() else { return 0 };
    let first = list.iter().next().and_then(|first| first.cast_into::<PyBytes>().ok());
    first.map_or(0, |first| first.as_bytes().len().saturating_mul(list.len()).min(MAX_RESERVED_BYTES))
}

/// Returns the error for an argument that has "more" or "fewer" items than there are payloads.
pub fn count_mismatch(py: Python<'_>, what: &str, given: usize, comparison: &str) -> PyErr {
    let error = Error::new(ErrorKind::InvalidArgument, "append many")
        .with_message(format!("{comparison} {what} than payloads ({given} {what}); give one per payload"));
    errors::raise(py, &error)
}
