//! Lenient parsing of numbers in Airbyte messages.

use serde_json::value::RawValue;

/// Parses a count. Programs write both `4` and `4.0`.
pub(super) fn number(value: &RawValue) -> Option<f64> {
    value.get().parse().ok().filter(|number: &f64| number.is_finite())
}

/// Parses a time in milliseconds and drops its fraction.
pub(super) fn milliseconds(value: &RawValue) -> Option<i64> {
    value.get().parse().ok().or_else(|| number(value).map(|time| time as i64))
}
