//! The `ReceivedRecord` class and conversions of received records.

use crate::{
    codec::Codec,
    dict_decoder::{self, DictDecoder},
    errors,
    fork_guard::ForkGuard,
    gate,
    lock::lock,
    record_id, row_values,
    settlement::Settlement,
};
use hstreamdb::{Acker, HandlerContext, PayloadKind, bindings::RecordView};
use pyo3::{
    IntoPyObjectExt as _,
    exceptions::PyValueError,
    prelude::*,
    types::{PyBytes, PyDict, PyString},
};
use std::sync::{Arc, Mutex, OnceLock};

/// The receiver of a record's outcome.
pub enum Settler {
    /// The record came from a reader, or was unpickled.
    None,
    /// The consumer that delivered the record. This does not keep it attached.
    Consumer(Acker),
    /// The call of a handler, which has an acker.
    Call(ForkGuard<Arc<HandlerContext>>),
    /// A constructed record keeps the first decision for `outcome`.
    Test(Arc<Mutex<Option<Settlement>>>),
}

/// One received record. It can be appended as it is, and pickled. An unpickled record cannot be acknowledged.
///
/// To test a handler, construct a record from a value: anything that `append` takes, or an instance of a class that
/// works as a `codec`. `outcome` then shows whether the handler called `ack`, `nack`, `postpone` or `reject`.
///
/// >>> record = hstreamdb.ReceivedRecord({"quantity": 0}, key="alice")
/// >>> record.reject("the quantity must be positive")
/// >>> record.value(), record.outcome
/// ({'quantity': 0}, ('reject', 'the quantity must be positive'))
#[pyclass(frozen, module = "hstreamdb")]
pub struct ReceivedRecord {
    inner: hstreamdb::ReceivedRecord,
    settler: Settler,
    codec: Option<Codec>,
    delivery_count: Option<u32>,
    is_last_attempt: bool,
    id: OnceLock<Py<PyAny>>,
    payload: OnceLock<Py<PyBytes>>,
    /// The result of `validate`, until `value` takes it. Locked only while holding the GIL.
    validated: Mutex<Option<Py<PyAny>>>,
}

impl ReceivedRecord {
    /// Wraps a record.
    pub fn new(
        inner: hstreamdb::ReceivedRecord,
        settler: Settler,
        codec: Option<Codec>,
        delivery_count: Option<u32>,
    ) -> Self {
        let id = OnceLock::new();
        let payload = OnceLock::new();
        let validated = Mutex::new(None);
        ReceivedRecord {
            inner,
            settler,
            codec,
            delivery_count,
            is_last_attempt: false,
            id,
            payload,
            validated,
        }
    }

    /// Sets `is_last_attempt`.
    pub fn with_last_attempt(self, is_last_attempt: bool) -> Self {
        ReceivedRecord { is_last_attempt, ..self }
    }

    /// The core's record.
    pub fn inner(&self) -> &hstreamdb::ReceivedRecord {
        &self.inner
    }

    /// The codec of `value`.
    pub fn codec(&self) -> Option<&Codec> {
        self.codec.as_ref()
    }

    /// Raises `CodecError` if the codec refuses the record. Otherwise keeps the value, so that it is decoded once.
    pub fn validate(&self, py: Python<'_>) -> PyResult<()> {
        if let Some(codec) = &self.codec {
            let value = self.decode(py, codec)?.unbind();
            // The replaced value is dropped outside the lock.
            let _replaced = lock(&self.validated).replace(value);
        }
        Ok(())
    }

    fn decode<'py>(&self, py: Python<'py>, codec: &Codec) -> PyResult<Bound<'py, PyAny>> {
        codec.decode(&mut DictDecoder::new(py), self.inner.id, self.inner.kind, &self.inner.payload)
    }

    /// Applies the application's decision.
    pub fn settle(&self, py: Python<'_>, settlement: Settlement) -> PyResult<()> {
        match &self.settler {
            Settler::None => settlement.send(py, None, &[]),
            Settler::Consumer(acker) => settlement.send(py, Some(acker), &[self.inner.id]),
            Settler::Call(call) => settlement.send(py, Some(call.acker()), &[self.inner.id]),
            Settler::Test(_) if matches!(settlement, Settlement::Extend) => Ok(()),
            Settler::Test(outcome) => {
                lock(outcome).get_or_insert(settlement);
                Ok(())
            }
        }
    }

    /// The same payload, kind, key and attributes, for another append.
    pub fn view(&self) -> RecordView<'_> {
        let hstreamdb::ReceivedRecord { key, payload, kind, attributes, .. } = &self.inner;
        RecordView { key, payload, kind: *kind, attributes }
    }
}

#[pymethods]
impl ReceivedRecord {
    /// The record's `RecordId`.
    #[getter]
    fn id<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        cached(py, &self.id, || record_id::make(py, self.inner.id))
    }

    /// The partition key; `""` if the record has none.
    #[getter]
    fn key(&self) -> &str {
        &self.inner.key
    }

    /// Returns the value that the codec decodes. Without a codec: bytes for a raw record, a dict for a structured one.
    ///
    /// The dict has `Decimal`, `datetime` and other native values. For JSON text, use `json`.
    ///
    /// Raises `CodecError` if a structured record is malformed or the codec refuses the record.
    pub fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        if let Some(codec) = &self.codec {
            let validated = lock(&self.validated).take();
            return validated.map_or_else(|| self.decode(py, codec), |value| Ok(value.into_bound(py)));
        }
        if self.inner.kind == PayloadKind::HRecord {
            return DictDecoder::new(py).value(self.inner.id, self.inner.kind, &self.inner.payload);
        }
        dict_decoder::check_raw(py, &self.inner.payload);
        Ok(self.payload(py)?.into_any())
    }

    /// The payload as bytes, copied on first access. A structured record is in its encoded form; see `value`.
    #[getter]
    fn payload<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        cached(py, &self.payload, || Ok(PyBytes::new(py, &self.inner.payload).unbind()))
    }

    /// `"raw"` or `"hrecord"`.
    #[getter]
    fn kind(&self) -> &'static str {
        self.inner.kind.name()
    }

    /// Time of the append in milliseconds since 1970, set by the server.
    #[getter]
    fn publish_time_ms(&self) -> i64 {
        self.inner.publish_time_ms
    }

    /// The number of this delivery attempt as the server counts it, starting at 1. `None` for a reader's record, and
    /// with servers that do not report it.
    #[getter]
    pub fn delivery_count(&self) -> Option<u32> {
        self.delivery_count
    }

    /// Whether the record becomes a dead letter if this attempt fails.
    #[getter]
    pub fn is_last_attempt(&self) -> bool {
        self.is_last_attempt
    }

    /// The record's attributes, as a dict of strings.
    #[getter]
    fn attributes<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        attributes_of(py, &self.inner)
    }

    /// Returns the dict of a structured record, with its type labels, or parses a raw record as JSON.
    ///
    /// Raises `InvalidArgumentError` for a raw record that is not JSON, `CodecError` for a damaged structured record.
    fn json<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        if self.inner.kind == PayloadKind::HRecord {
            return DictDecoder::new(py).dict(self.inner.id, &self.inner.payload);
        }
        let _staying = gate::stay(py);
        py.import("json")?.call_method1("loads", (self.payload(py)?,)).map_err(|cause| {
            if !cause.is_instance_of::<PyValueError>(py) {
                return cause;
            }
            let error = hstreamdb::Error::new(hstreamdb::ErrorKind::InvalidArgument, "decode json")
                .with_resource(format!("record {}", self.inner.id))
                .with_message(format!("the raw payload is not JSON text: {}", cause.value(py)));
            errors::raise(py, &error)
        })
    }

    /// Returns the fields as a row of `query`, without the type labels that SQL writes, such as `$numberLong`.
    ///
    /// Raises `CodecError` unless the record is structured or a JSON object.
    fn row<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        row_values::row_of(py, &self.inner)
    }

    /// Acknowledges this record. Never blocks.
    ///
    /// The first `ack`, `nack`, `postpone` or `reject` of a delivery stands, and later ones do nothing.
    ///
    /// Raises `InvalidArgumentError` if the record came from a reader, and `ClosedError` if the consumer has stopped.
    fn ack(&self, py: Python<'_>) -> PyResult<()> {
        self.settle(py, Settlement::Ack)
    }

    /// Asks the server to redeliver this record after `delay`, in seconds or as a `timedelta`. Never blocks.
    ///
    /// The default is the subscription's back-off. A server without work queues waits for the ack timeout instead.
    /// Raises the errors of `ack`.
    #[pyo3(signature = (delay = None))]
    fn nack(&self, py: Python<'_>, delay: Option<&Bound<'_, PyAny>>) -> PyResult<()> {
        self.settle(py, Settlement::nack(delay)?)
    }

    /// Like `nack`, but the attempt does not count. Use it for a rate limit.
    ///
    /// Raises the errors of `ack`, and `FailedPreconditionError` if the session has no lease.
    fn postpone(&self, py: Python<'_>, delay: &Bound<'_, PyAny>) -> PyResult<()> {
        self.settle(py, Settlement::postpone(delay)?)
    }

    /// Starts this record's ack timeout again. Never blocks. A handler's records are extended automatically.
    ///
    /// Raises the errors of `ack`, and `FailedPreconditionError` if the server has no work queues.
    fn extend(&self, py: Python<'_>) -> PyResult<()> {
        self.settle(py, Settlement::Extend)
    }

    /// Moves this record to the dead-letter stream, with `reason` in the attribute `dead-letter-reason`. Never blocks.
    ///
    /// Raises the errors of `ack`, and `FailedPreconditionError` if the subscription has no dead-letter stream or the
    /// server has no work queues.
    fn reject(&self, py: Python<'_>, reason: String) -> PyResult<()> {
        self.settle(py, Settlement::Reject(reason))
    }

    /// For a record that a test constructed, the first of `("ack", None)`, `("nack", seconds)`, `("postpone", seconds)`
    /// and `("reject", reason)`. Otherwise `None`.
    #[getter]
    fn outcome(&self, py: Python<'_>) -> PyResult<Option<(&'static str, Py<PyAny>)>> {
        let Settler::Test(outcome) = &self.settler else { return Ok(None) };
        let Some(settlement) = lock(outcome).clone() else { return Ok(None) };
        let detail = match &settlement {
            Settlement::Ack | Settlement::Extend => py.None(),
            Settlement::Postpone(delay) => delay.as_secs_f64().into_py_any(py)?,
            Settlement::Nack(delay) => delay.map(|delay| delay.as_secs_f64()).into_py_any(py)?,
            Settlement::Reject(reason) => reason.into_py_any(py)?,
        };
        Ok(Some((settlement.name(), detail)))
    }

    fn __repr__(&self) -> String {
        let hstreamdb::ReceivedRecord { id, key, payload, .. } = &self.inner;
        format!("<ReceivedRecord {id} key={key:?} {} bytes>", payload.len())
    }
}

/// Creates a value on first access. A `PyOnceLock` would release the GIL for each record.
fn cached<'py, T>(
    py: Python<'py>,
    cell: &OnceLock<Py<T>>,
    make: impl FnOnce() -> PyResult<Py<T>>,
) -> PyResult<Bound<'py, T>> {
    let value = match cell.get() {
        Some(value) => value,
        // The interpreter must not run while other threads wait for the cell.
        None => make().map(|made| cell.get_or_init(|| made))?,
    };
    Ok(value.bind(py).clone())
}

/// Creates Python strings for keys. Consecutive records with the same key share one object.
#[derive(Debug, Default)]
pub struct Keys<'py>(Option<(String, Bound<'py, PyString>)>);

impl<'py> Keys<'py> {
    /// One key.
    pub fn make(&mut self, py: Python<'py>, key: &str) -> Bound<'py, PyString> {
        match &self.0 {
            Some((known, made)) if known == key => made.clone(),
            _ => {
                let made = PyString::new(py, key);
                self.0 = Some((key.to_owned(), made.clone()));
                made
            }
        }
    }
}

/// The attributes as a dict.
pub fn attributes_of<'py>(
    py: Python<'py>,
    record: &hstreamdb::ReceivedRecord,
) -> PyResult<Bound<'py, PyDict>> {
    let attributes = PyDict::new(py);
    for (name, value) in &record.attributes {
        attributes.set_item(name, value)?;
    }
    Ok(attributes)
}
