//! Sends the outcomes and deadline extensions of records and batches to their consumer.

use crate::{durations::Seconds, errors, gate, handler_context};
use hstreamdb::{Acker, Error, ErrorKind, RecordId};
use pyo3::{exceptions::PyTypeError, prelude::*};
use std::time::Duration;

/// The application's decision about delivered records.
#[derive(Debug, Clone)]
pub enum Settlement {
    Ack,
    Nack(Option<Duration>),
    Postpone(Duration),
    Reject(String),
    /// Not an outcome: the records need more time.
    Extend,
}

impl Settlement {
    /// Creates a nack from the argument `delay`.
    pub fn nack(delay: Option<&Bound<'_, PyAny>>) -> PyResult<Self> {
        delay.map(delay_of).transpose().map(Settlement::Nack)
    }

    /// Creates a postponement from the argument `delay`.
    pub fn postpone(delay: &Bound<'_, PyAny>) -> PyResult<Self> {
        delay_of(delay).map(Settlement::Postpone)
    }

    /// The name of the method.
    pub fn name(&self) -> &'static str {
        match self {
            Settlement::Ack => "ack",
            Settlement::Nack(_) => "nack",
            Settlement::Postpone(_) => "postpone",
            Settlement::Reject(_) => "reject",
            Settlement::Extend => "extend",
        }
    }

    /// Applies the decision. Raises `InvalidArgumentError` without an `acker`.
    pub fn send(&self, py: Python<'_>, acker: Option<&Acker>, ids: &[RecordId]) -> PyResult<()> {
        let sent = match acker {
            Some(acker) => gate::detach(py, || match self {
                Settlement::Ack => acker.ack(ids),
                Settlement::Nack(delay) => acker.nack(ids, *delay),
                Settlement::Postpone(delay) => acker.postpone(ids, *delay),
                Settlement::Reject(reason) => acker.reject(ids, reason),
                Settlement::Extend => acker.extend(ids),
            }),
            None => Err(Error::new(ErrorKind::InvalidArgument, self.name()).with_message(
                "it came from a reader or is a copy; only what a consumer delivered can be acknowledged",
            )),
        };
        sent.map_err(|error| errors::raise(py, &error))?;
        match self {
            Settlement::Reject(reason) if !ids.is_empty() => handler_context::trace_rejection(py, reason),
            _ => Ok(()),
        }
    }
}

/// Converts seconds or a `timedelta`.
pub fn delay_of(value: &Bound<'_, PyAny>) -> PyResult<Duration> {
    let seconds: Seconds =
        value.extract().map_err(|_| PyTypeError::new_err("delay: expected seconds or a timedelta"))?;
    seconds.duration("delay")
}
