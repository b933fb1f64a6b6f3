//! Client methods that append without a producer.

use super::ClientBase;
use crate::{
    arguments,
    receipt::{all_ids, only_id},
    tracer::Append,
};
use hstreamdb::{
    RecordBatch,
    bindings::{AppendOptions, append_batch},
};
use pyo3::{
    prelude::*,
    types::{PyDict, PyString},
};

impl ClientBase {
    fn append_records<'py>(
        &self,
        py: Python<'py>,
        stream: String,
        batch: RecordBatch,
        options: Option<&Bound<'py, PyDict>>,
        append: Append,
    ) -> PyResult<Bound<'py, PyAny>> {
        let options = arguments::apply(py, AppendOptions::new(), options, AppendOptions::set)?;
        self.caller.check(py)?;
        let (batch, span) = match self.caller.tracer() {
            Some(tracer) => {
                tracer.start_send(py, &stream, &batch, append).map(|(batch, span)| (batch, Some(span)))?
            }
            None => (batch, None),
        };
        let core = self.core.clone();
        let call = async move {
            let outcome = append_batch(&core, &stream, batch, options).await;
            if let Some(span) = span {
                span.end(outcome.as_ref());
            }
            outcome
        };
        let result = self.caller.call(py, call, if append == Append::Single { only_id } else { all_ids });
        self.caller.flush_spans(py)?;
        result
    }
}

#[pymethods]
impl ClientBase {
    /// Appends one record and returns its id once it is stored.
    ///
    /// Use it for occasional records. A `producer` has more options and pipelines its appends.
    ///
    /// Options: `compression`, `compression_level`.
    ///
    /// Raises `NotFoundError` for an unknown stream, and the errors of `Producer.append`.
    #[pyo3(signature = (stream, payload, key = None, attributes = None, **options))]
    fn append<'py>(
        &self,
        py: Python<'py>,
        stream: String,
        payload: &Bound<'py, PyAny>,
        key: Option<&Bound<'py, PyString>>,
        attributes: Option<&Bound<'py, PyAny>>,
        options: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let batch = arguments::single(None, payload, key, attributes)?;
        self.append_records(py, stream, batch, options, Append::Single)
    }

    /// Appends records in order and returns their ids once all are stored.
    ///
    /// Arguments as for `Producer.append_many`. The records of a shard form one batch if they fit. Options:
    /// `compression`, `compression_level`.
    ///
    /// Raises the errors of `append`. The error of the first failed record has the attributes `ids` and `errors`.
    #[pyo3(signature = (stream, payloads, keys = None, attributes = None, **options))]
    fn append_many<'py>(
        &self,
        py: Python<'py>,
        stream: String,
        payloads: &Bound<'py, PyAny>,
        keys: Option<&Bound<'py, PyAny>>,
        attributes: Option<&Bound<'py, PyAny>>,
        options: Option<&Bound<'py, PyDict>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let batch = arguments::batch(None, payloads, keys, attributes)?;
        self.append_records(py, stream, batch, options, Append::Bulk)
    }
}
