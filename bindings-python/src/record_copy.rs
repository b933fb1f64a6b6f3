//! Received records and batches that no consumer delivered: those that a test constructs, and unpickled ones.

use crate::{
    arguments,
    batch::ReceivedBatch,
    codec::Codec,
    gate,
    hrecord::HRecord,
    record::{ReceivedRecord, Settler},
    record_id,
};
use hstreamdb::{PayloadKind, RecordId, bindings::RecordView};
use pyo3::{
    exceptions::PyTypeError,
    prelude::*,
    types::{PyBytes, PyDict, PyMemoryView, PyString, PyTuple, PyType},
};
use std::sync::Arc;

/// The id, key, attributes, publish time, whether the record is structured, and the delivery count.
type Header = ((u64, u64, u32), String, Vec<(String, String)>, i64, bool, Option<u32>);

fn owned(view: RecordView<'_>, id: RecordId, publish_time_ms: i64) -> hstreamdb::ReceivedRecord {
    let key = view.key.to_owned();
    let attributes = view.attributes.to_vec();
    let payload = view.payload.to_vec().into();
    hstreamdb::ReceivedRecord { id, key, attributes, publish_time_ms, kind: view.kind, payload }
}

/// Whether a producer without a codec takes this value.
fn is_payload(value: &Bound<'_, PyAny>) -> bool {
    value.is_instance_of::<PyDict>()
        || value.is_instance_of::<PyString>()
        || value.is_instance_of::<HRecord>()
        || value.is_instance_of::<ReceivedRecord>()
        || PyMemoryView::from(value).is_ok()
}

#[pymethods]
impl ReceivedRecord {
    #[new]
    #[pyo3(signature = (
        value, key = None, attributes = None, *, codec = None, id = None, publish_time_ms = 0, delivery_count = 1,
        is_last_attempt = false, native = true
    ))]
    #[allow(clippy::too_many_arguments)]
    fn construct(
        value: &Bound<'_, PyAny>,
        key: Option<&Bound<'_, PyAny>>,
        attributes: Option<&Bound<'_, PyAny>>,
        codec: Option<Bound<'_, PyAny>>,
        id: Option<&Bound<'_, PyAny>>,
        publish_time_ms: i64,
        delivery_count: u32,
        is_last_attempt: bool,
        native: bool,
    ) -> PyResult<Self> {
        if !native {
            return Err(PyTypeError::new_err(
                "native: the values of a record are always native; json() returns its stored form",
            ));
        }
        let codec = codec.or_else(|| (!is_payload(value)).then(|| value.get_type().into_any()));
        let codec = Codec::of(codec.as_ref())?;
        let id = id.map_or(Ok(RecordId { shard_id: 0, batch_id: 0, batch_index: 0 }), record_id::argument)?;
        let record = arguments::with_single(codec.as_ref(), value, key, attributes, |view| {
            Ok(owned(view, id, publish_time_ms))
        })?;
        Ok(ReceivedRecord::new(record, Settler::Test(Arc::default()), codec, Some(delivery_count))
            .with_last_attempt(is_last_attempt))
    }

    fn __reduce__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyTuple>> {
        let py = slf.py();
        let this = slf.get();
        let _staying = gate::stay(py);
        let hstreamdb::ReceivedRecord { id, key, attributes, publish_time_ms, kind, payload } = this.inner();
        let id = (id.shard_id, id.batch_id, id.batch_index);
        let header =
            (id, key, attributes, publish_time_ms, *kind == PayloadKind::HRecord, this.delivery_count());
        let payload = PyBytes::new(py, payload);
        let codec = this.codec().map(Codec::option);
        let arguments = (header, payload, codec, this.is_last_attempt());
        (slf.get_type().getattr("_unpickle")?, arguments).into_pyobject(py)
    }

    #[classmethod]
    fn _unpickle(
        _class: &Bound<'_, PyType>,
        header: Header,
        payload: &[u8],
        codec: Option<&Bound<'_, PyAny>>,
        is_last_attempt: bool,
    ) -> PyResult<Self> {
        let ((shard_id, batch_id, batch_index), key, attributes, time_ms, is_structured, delivery_count) =
            header;
        let kind = if is_structured { PayloadKind::HRecord } else { PayloadKind::Raw };
        let view = RecordView { key: &key, payload, kind, attributes: &attributes };
        let record = owned(view, RecordId { shard_id, batch_id, batch_index }, time_ms);
        Ok(ReceivedRecord::new(record, Settler::None, Codec::of(codec)?, delivery_count)
            .with_last_attempt(is_last_attempt))
    }
}

#[pymethods]
impl ReceivedBatch {
    #[new]
    #[pyo3(signature = (values, *, codec = None, delivery_count = 1))]
    fn construct<'py>(
        values: &Bound<'py, PyAny>,
        codec: Option<&Bound<'py, PyAny>>,
        delivery_count: u32,
    ) -> PyResult<Self> {
        let py = values.py();
        let _staying = gate::stay(py);
        if is_payload(values) {
            return Err(PyTypeError::new_err(
                "values: expected a list of values or records, not one payload",
            ));
        }
        let mut records = Vec::new();
        for (index, value) in values.try_iter()?.enumerate() {
            let value = value?;
            records.push(if let Ok(record) = value.cast::<ReceivedRecord>() {
                record.clone()
            } else {
                let id = (0, 0, index).into_pyobject(py)?.into_any();
                let record = ReceivedRecord::construct(
                    &value,
                    None,
                    None,
                    codec.cloned(),
                    Some(&id),
                    0,
                    delivery_count,
                    false,
                    true,
                )?;
                Bound::new(py, record)?
            });
        }
        ReceivedBatch::constructed(py, records)
    }
}
