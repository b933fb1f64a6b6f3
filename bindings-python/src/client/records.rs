//! Client methods that append without a producer.

use super::ClientBase;
use crate::{
    arguments,
    receipt::{all_ids, only_id},
};
use hstreamdb::{
    AppendOutcome,
    bindings::{AppendOptions, append_batch},
};
use pyo3::{
    prelude::*,
    types::{PyDict, PyString},
};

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
        let batch = arguments::single(payload, key, attributes)?;
        let options = arguments::apply(py, AppendOptions::new(), options, AppendOptions::set)?;
        let core = self.core.clone();
        let append = async move { append_batch(&core, &stream, batch, options).await };
        self.caller.call(py, append, |py, outcome: AppendOutcome| only_id(py, outcome))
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
        let batch = arguments::batch(payloads, keys, attributes)?;
        let options = arguments::apply(py, AppendOptions::new(), options, AppendOptions::set)?;
        let core = self.core.clone();
        let append = async move { append_batch(&core, &stream, batch, options).await };
        self.caller.call(py, append, |py, outcome: AppendOutcome| all_ids(py, outcome))
    }
}
