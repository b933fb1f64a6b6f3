//! Client methods that append without a producer.

use super::ClientBase;
use crate::{
    annotations::Annotations,
    append_loop, arguments,
    codec::Codec,
    durations::{self, Seconds},
    receipt::all_ids,
    tracer::Append,
};
use hstreamdb::{
    RecordBatch,
    bindings::{AppendOptions, append_batch},
};
use pyo3::{
    prelude::*,
    types::{PyDict, PyList, PyTuple},
};

impl ClientBase {
    fn append_records<'py>(
        &self,
        py: Python<'py>,
        stream: String,
        batch: RecordBatch,
        timeout: Option<Seconds>,
        options: Option<&Bound<'py, PyDict>>,
        append: Append,
    ) -> PyResult<Bound<'py, PyAny>> {
        let client = self.connection.get(py)?;
        let mut options = arguments::apply(py, AppendOptions::new(), options, AppendOptions::set)?;
        if let Some(timeout) = durations::timeout(timeout)? {
            let millis = i64::try_from(timeout.as_micros().div_ceil(1000)).unwrap_or(i64::MAX);
            options =
                options.set("delivery_timeout_ms", millis).map_err(|error| arguments::refusal(py, &error))?;
        }
        client.caller.check(py)?;
        let (batch, span) = match client.caller.tracer() {
            Some(tracer) => {
                tracer.start_send(py, &stream, &batch, append).map(|(batch, span)| (batch, Some(span)))?
            }
            None => (batch, None),
        };
        let appending = append_batch(&self.core_for_calls(&client), &stream, batch, options);
        let call = async move {
            let outcome = appending.await;
            if let Some(span) = span {
                span.end(outcome.as_ref());
            }
            outcome
        };
        let result = client.caller.call(py, call, move |py, outcome| {
            if append == Append::Single { append_loop::end(py, outcome) } else { all_ids(py, outcome) }
        });
        client.caller.flush_spans(py)?;
        result
    }
}

#[allow(clippy::too_many_arguments)]
#[pymethods]
impl ClientBase {
    /// Appends one record and returns its id once it is stored.
    ///
    /// For many records, prefer a `producer`, which has more options and pipelines its appends.
    ///
    /// While no server is available, the call retries for `timeout` seconds, by default 120.
    ///
    /// `codec` is as for `producer`. An instance of a dataclass, or of a pydantic, msgspec or protobuf class, needs
    /// none.
    ///
    /// The other arguments are as for `Producer.append`. The options include `compression`, `on_misfit` and `convert`.
    ///
    /// Raises `NotFoundError` for an unknown stream, and the errors of `Producer.append`.
    #[pyo3(signature = (stream, payload, key = None, attributes = None, *, codec = None, idempotency_key = None, deliver_at = None, delay = None, timeout = None, **options))]
    fn append<'py>(
        &self,
        py: Python<'py>,
        stream: String,
        payload: &Bound<'py, PyAny>,
        key: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        codec: Option<&Bound<'py, PyAny>>,
        idempotency_key: Option<&Bound<'py, PyAny>>,
        deliver_at: Option<&Bound<'py, PyAny>>,
        delay: Option<&Bound<'py, PyAny>>,
        timeout: Option<Seconds>,
        options: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let codec = Codec::of_or_model(codec, Some(payload))?;
        let batch = arguments::single(codec.as_ref(), payload, key, attributes)?;
        let batch = Annotations { idempotency_key, deliver_at, delay }.for_one(batch)?;
        append_loop::begin(py);
        self.append_records(py, stream, batch, timeout, options, Append::Single)
    }

    /// Appends records in order and returns their ids once all are stored.
    ///
    /// Prefer `Producer.append_many`. Use this call for an occasional batch.
    ///
    /// Arguments as for `Producer.append_many`. The records of a shard form one batch if they fit. `timeout` and the
    /// options are as for `append`.
    ///
    /// Without `codec`, a list of models has the class of its first item as the codec.
    ///
    /// Raises the errors of `append`. The error of the first failed record has the attributes `ids` and `errors`.
    #[pyo3(signature = (stream, payloads, keys = None, attributes = None, *, codec = None, idempotency_keys = None, deliver_at = None, delay = None, timeout = None, **options))]
    fn append_many<'py>(
        &self,
        py: Python<'py>,
        stream: String,
        payloads: &Bound<'py, PyAny>,
        keys: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        codec: Option<&Bound<'py, PyAny>>,
        idempotency_keys: Option<&Bound<'py, PyAny>>,
        deliver_at: Option<&Bound<'py, PyAny>>,
        delay: Option<&Bound<'py, PyAny>>,
        timeout: Option<Seconds>,
        options: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let is_list = payloads.is_instance_of::<PyList>() || payloads.is_instance_of::<PyTuple>();
        let first = is_list.then(|| payloads.get_item(0).ok()).flatten();
        let codec = Codec::of_or_model(codec, first.as_ref())?;
        let batch = arguments::batch(codec.as_ref(), payloads, keys, attributes)?;
        let batch = Annotations { idempotency_key: idempotency_keys, deliver_at, delay }.for_many(batch)?;
        self.append_records(py, stream, batch, timeout, options, Append::Bulk)
    }
}
