//! Converts time spans. Every option and argument that takes one also takes a `timedelta`.

use crate::gate;
use pyo3::{
    Borrowed,
    exceptions::{PyTypeError, PyValueError},
    prelude::*,
    types::PyDelta,
};
use std::time::Duration;

const MICROS_PER_MILLISECOND: i128 = 1000;
const MICROS_PER_SECOND: i128 = 1_000_000;
const SECONDS_PER_DAY: i128 = 86_400;

/// An argument in seconds: a number or a `timedelta`.
#[derive(Debug, Clone, Copy, IntoPyObject)]
pub struct Seconds(pub f64);

impl<'py> FromPyObject<'_, 'py> for Seconds {
    type Error = PyErr;

    fn extract(value: Borrowed<'_, 'py, PyAny>) -> PyResult<Self> {
        let _staying = gate::stay(value.py());
        match Timedelta::of(&value)? {
            Some(span) => Ok(Seconds(span.micros as f64 / MICROS_PER_SECOND as f64)),
            None => value
                .extract()
                .map(Seconds)
                .map_err(|_| PyTypeError::new_err("expected seconds or a timedelta")),
        }
    }
}

impl Seconds {
    /// Raises `ValueError` with the argument's `name` if the span is negative or not finite.
    pub fn duration(self, name: &str) -> PyResult<Duration> {
        let Seconds(seconds) = self;
        Duration::try_from_secs_f64(seconds)
            .map_err(|_| PyValueError::new_err(format!("{name}: {seconds} is not a time span in seconds")))
    }
}

/// Converts an optional argument `timeout`.
pub fn timeout(given: Option<Seconds>) -> PyResult<Option<Duration>> {
    given.map(|seconds| seconds.duration("timeout")).transpose()
}

/// Converts an argument `timeout` for which `None` means no limit.
pub fn time_limit(given: Option<Seconds>) -> PyResult<Duration> {
    /// Ten years: effectively unlimited, but safe to add to an `Instant`.
    const NONE: Duration = Duration::from_secs(10 * 365 * 86_400);
    Ok(timeout(given)?.map_or(NONE, |timeout| timeout.min(NONE)))
}

/// The exact length of a `timedelta`.
#[derive(Debug, Clone, Copy)]
pub struct Timedelta {
    micros: i128,
}

impl Timedelta {
    /// Returns `None` for a value of another type.
    pub fn of(value: &Bound<'_, PyAny>) -> PyResult<Option<Self>> {
        if !value.is_instance_of::<PyDelta>() {
            return Ok(None);
        }
        let part = |name: &str| value.getattr(name)?.extract::<i64>().map(i128::from);
        let seconds = part("days")? * SECONDS_PER_DAY + part("seconds")?;
        let micros = seconds * MICROS_PER_SECOND + part("microseconds")?;
        // A `pandas.Timedelta` can be shorter than a microsecond.
        Ok(Some(Timedelta { micros: if micros == 0 && value.is_truthy()? { 1 } else { micros } }))
    }

    /// Converts to the unit at the end of a name in the core's tables. Returns `None` if the name has no unit of time.
    pub fn in_unit_of(self, name: &str) -> Option<i64> {
        let units = [(["_ms", "Ms"], MICROS_PER_MILLISECOND), (["_secs", "Secs"], MICROS_PER_SECOND)];
        let (_, unit) =
            units.iter().find(|(suffixes, _)| suffixes.iter().any(|suffix| name.ends_with(suffix)))?;
        Some(self.in_unit(*unit))
    }

    /// Returns the core's text for the position this long before now. The sign does not matter.
    pub fn before_now(self) -> String {
        format!("-{}ms", self.in_unit(MICROS_PER_MILLISECOND).unsigned_abs())
    }

    /// Rounds away from zero, because 0 often means "no limit".
    fn in_unit(self, micros: i128) -> i64 {
        let count = self.micros / micros + (self.micros % micros).signum();
        // The longest `timedelta` has less than 2^57 milliseconds.
        i64::try_from(count).unwrap_or(i64::MAX)
    }
}
