//! Converts the idempotency keys and delivery times of an append.

use crate::{arguments::count_mismatch, durations::Seconds, errors, gate, keys, record_id, utf8};
use hstreamdb::RecordBatch;
use pyo3::{
    exceptions::PyTypeError,
    prelude::*,
    types::{PyByteArray, PyBytes, PyDateTime, PyFrozenSet, PyMapping, PySet, PyString},
};

/// Converts a value, and sets it for the record at an index.
type Setter = fn(&mut RecordBatch, usize, &Bound<'_, PyAny>) -> PyResult<()>;

/// The keyword arguments of an append. In a bulk call, each can be an iterable.
#[derive(Clone, Copy)]
pub struct Annotations<'a, 'py> {
    pub idempotency_key: Option<&'a Bound<'py, PyAny>>,
    pub deliver_at: Option<&'a Bound<'py, PyAny>>,
    pub delay: Option<&'a Bound<'py, PyAny>>,
}

impl<'a, 'py> Annotations<'a, 'py> {
    pub fn is_empty(self) -> bool {
        self.idempotency_key.is_none() && self.deliver_at.is_none() && self.delay.is_none()
    }

    /// Returns the given arguments, with their names in a bulk call.
    fn given(self) -> impl Iterator<Item = (&'static str, &'a Bound<'py, PyAny>, Setter)> {
        let all: [(_, _, Setter); 3] = [
            ("idempotency_keys", self.idempotency_key, set_key),
            ("deliver_at", self.deliver_at, set_time),
            ("delay", self.delay, set_delay),
        ];
        all.into_iter().filter_map(|(name, value, set)| Some((name, value?, set)))
    }

    /// Applies the arguments to the batch of a single record.
    pub fn for_one(self, mut batch: RecordBatch) -> PyResult<RecordBatch> {
        for (_, value, set) in self.given() {
            let _staying = gate::stay(value.py());
            set(&mut batch, 0, value)?;
        }
        Ok(batch)
    }

    /// Applies the arguments of a bulk call.
    pub fn for_many(self, mut batch: RecordBatch) -> PyResult<RecordBatch> {
        for (name, value, set) in self.given() {
            let _staying = gate::stay(value.py());
            if is_list(value)? {
                set_each(&mut batch, name, value, set)?;
            } else if name == "idempotency_keys" {
                // With one key for all, only the first record would be stored.
                return Err(expected(name, "a list with one key for each payload", value));
            } else {
                (0..batch.len()).try_for_each(|index| set(&mut batch, index, value))?;
            }
        }
        Ok(batch)
    }
}

/// Whether a value has an item for each record, in order.
fn is_list(value: &Bound<'_, PyAny>) -> PyResult<bool> {
    let is_other = value.is_instance_of::<PyString>()
        || value.is_instance_of::<PyBytes>()
        || value.is_instance_of::<PyByteArray>()
        || value.is_instance_of::<PySet>()
        || value.is_instance_of::<PyFrozenSet>()
        || value.cast::<PyMapping>().is_ok()
        || record_id::is_instance(value)?;
    Ok(!is_other && value.hasattr("__iter__")?)
}

fn set_each(batch: &mut RecordBatch, name: &str, values: &Bound<'_, PyAny>, set: Setter) -> PyResult<()> {
    let py = values.py();
    let mut count = 0;
    for value in values.try_iter()? {
        let value = value?;
        if count == batch.len() {
            return Err(count_mismatch(py, name, values.len().unwrap_or(count + 1), "more"));
        }
        if !value.is_none() {
            set(batch, count, &value).inspect_err(|error| errors::name_item(py, error, count))?;
        }
        count += 1;
    }
    if count < batch.len() { Err(count_mismatch(py, name, count, "fewer")) } else { Ok(()) }
}

fn set_key(batch: &mut RecordBatch, index: usize, key: &Bound<'_, PyAny>) -> PyResult<()> {
    if let Some(id) = record_id::extract(key) {
        batch.set_idempotency_key(index, &id.to_string());
    } else {
        let text =
            keys::text_of(key).map_err(|_| expected("idempotency_key", "str, int, UUID or RecordId", key))?;
        batch.set_idempotency_key(index, &utf8::of(&text)?);
    }
    Ok(())
}

fn set_time(batch: &mut RecordBatch, index: usize, time: &Bound<'_, PyAny>) -> PyResult<()> {
    if !time.is_instance_of::<PyDateTime>() {
        return Err(expected("deliver_at", "a datetime", time));
    }
    let seconds: f64 = time.call_method0("timestamp")?.extract()?;
    let micros = (seconds * 1e6).round();
    batch.set_deliver_at_ms(index, (micros / 1e3).ceil() as i64);
    Ok(())
}

fn set_delay(batch: &mut RecordBatch, index: usize, delay: &Bound<'_, PyAny>) -> PyResult<()> {
    let seconds: Seconds = delay.extract().map_err(|_| expected("delay", "seconds or a timedelta", delay))?;
    batch.set_delay(index, seconds.duration("delay")?);
    Ok(())
}

fn expected(name: &str, what: &str, value: &Bound<'_, PyAny>) -> PyErr {
    match value.get_type().name() {
        Ok(given) => PyTypeError::new_err(format!("{name}: expected {what}, got {given}")),
        Err(error) => error,
    }
}
