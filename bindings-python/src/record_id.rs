//! Converts record ids to and from Python's `RecordId` named tuple.

use crate::{errors, gate, named_tuple};
use hstreamdb::RecordId;
use pyo3::{
    prelude::*,
    sync::PyOnceLock,
    types::{PyInt, PyTuple, PyType},
};

/// A shard id and batch id, with their Python integers.
type BatchNumbers<'py> = ((u64, u64), Bound<'py, PyInt>, Bound<'py, PyInt>);

/// Makes ids for Python. The numbers that all records of a batch share are made once per batch.
pub struct TupleFactory<'py> {
    ids: &'static named_tuple::TupleFactory,
    shared: Option<BatchNumbers<'py>>,
}

impl<'py> TupleFactory<'py> {
    /// Creates a factory.
    pub fn new(py: Python<'py>) -> PyResult<Self> {
        Ok(TupleFactory { ids: factory(py)?, shared: None })
    }

    /// One id.
    pub fn make(&mut self, py: Python<'py>, id: RecordId) -> PyResult<Bound<'py, PyAny>> {
        let of_batch = (id.shard_id, id.batch_id);
        let (shard, batch) = match &self.shared {
            Some((known, shard, batch)) if *known == of_batch => (shard.clone(), batch.clone()),
            _ => {
                let shard = id.shard_id.into_pyobject(py)?;
                let batch = id.batch_id.into_pyobject(py)?;
                self.shared = Some((of_batch, shard.clone(), batch.clone()));
                (shard, batch)
            }
        };
        of_numbers(py, self.ids, [shard, batch, id.batch_index.into_pyobject(py)?])
    }
}

fn of_numbers<'py>(
    py: Python<'py>,
    ids: &named_tuple::TupleFactory,
    numbers: [Bound<'py, PyInt>; 3],
) -> PyResult<Bound<'py, PyAny>> {
    ids.make_from(py, numbers.map(Bound::into_any)).inspect(named_tuple::untrack)
}

fn factory(py: Python<'_>) -> PyResult<&'static named_tuple::TupleFactory> {
    static FACTORY: PyOnceLock<named_tuple::TupleFactory> = PyOnceLock::new();
    FACTORY.get_or_try_init(py, || named_tuple::TupleFactory::new(class(py)?))
}

fn class(py: Python<'_>) -> PyResult<&Bound<'_, PyType>> {
    static CLASS: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    CLASS.import(py, "hstreamdb.record_id", "RecordId")
}

/// Whether the value is a `RecordId`, and not just a tuple.
pub fn is_instance(value: &Bound<'_, PyAny>) -> PyResult<bool> {
    value.is_instance(class(value.py())?)
}

/// One id for Python.
pub fn make(py: Python<'_>, id: RecordId) -> PyResult<Py<PyAny>> {
    let numbers =
        [id.shard_id.into_pyobject(py)?, id.batch_id.into_pyobject(py)?, id.batch_index.into_pyobject(py)?];
    of_numbers(py, factory(py)?, numbers).map(Bound::unbind)
}

/// A tuple of ids for Python.
pub fn tuple<'py>(py: Python<'py>, ids: &[RecordId]) -> PyResult<Bound<'py, PyTuple>> {
    let mut maker = TupleFactory::new(py)?;
    let made: Vec<_> = ids.iter().map(|id| maker.make(py, *id)).collect::<PyResult<_>>()?;
    PyTuple::new(py, made)
}

/// An id from Python: a `RecordId`, or any tuple of its three numbers.
pub fn extract(value: &Bound<'_, PyAny>) -> Option<RecordId> {
    let tuple = value.cast::<PyTuple>().ok()?;
    let (shard_id, batch_id, batch_index) = tuple.extract().ok()?;
    Some(RecordId { shard_id, batch_id, batch_index })
}

/// Like `extract`, but raises `TypeError` for other values.
pub fn argument(value: &Bound<'_, PyAny>) -> PyResult<RecordId> {
    extract(value).ok_or_else(|| {
        let given = value.get_type().name().map_or_else(|_| "something else".into(), |name| name.to_string());
        pyo3::exceptions::PyTypeError::new_err(format!("expected a RecordId, got {given}"))
    })
}

/// Like `argument`, but also accepts the text of an id, in which applications store it.
pub fn id_or_text(value: &Bound<'_, PyAny>) -> PyResult<RecordId> {
    match value.cast::<pyo3::types::PyString>() {
        Ok(text) => text.to_cow()?.parse().map_err(|error| errors::raise(value.py(), &error)),
        Err(_) => argument(value),
    }
}

/// Ids for the core, from any iterable of them, or from a single one.
pub fn list_argument(ids: &Bound<'_, PyAny>) -> PyResult<Vec<RecordId>> {
    if let Some(one) = extract(ids) {
        return Ok(vec![one]);
    }
    let _staying = gate::stay(ids.py());
    let mut found: Vec<RecordId> = Vec::with_capacity(ids.len().unwrap_or(0));
    // The ids of a batch share their first two integer objects, so these are read only once.
    let mut shared: Option<(Bound<'_, PyAny>, Bound<'_, PyAny>)> = None;
    for id in ids.try_iter()? {
        let id = id?;
        if let (Some((shard, batch)), Some(last), Ok(tuple)) = (&shared, found.last(), id.cast::<PyTuple>())
            && tuple.len() == 3
            && tuple.get_borrowed_item(0)?.is(shard)
            && tuple.get_borrowed_item(1)?.is(batch)
        {
            let batch_index = tuple.get_borrowed_item(2)?.extract()?;
            found.push(RecordId { batch_index, ..*last });
            continue;
        }
        found.push(argument(&id)?);
        shared = Some((id.get_item(0)?, id.get_item(1)?));
    }
    Ok(found)
}

/// The three numbers of an id's text form `<shard>-<batch>-<index>`.
#[pyfunction]
pub fn _parse_record_id(py: Python<'_>, text: &str) -> PyResult<(u64, u64, u32)> {
    let id: RecordId = text.parse().map_err(|error| errors::raise(py, &error))?;
    Ok((id.shard_id, id.batch_id, id.batch_index))
}
