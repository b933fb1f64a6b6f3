//! Numbers as connectors write them.

use serde_json::value::RawValue;

/// A count. Connectors write `4` and `4.0`.
pub(super) fn number(value: &RawValue) -> Option<f64> {
    value.get().parse().ok().filter(|number: &f64| number.is_finite())
}

/// A time in milliseconds without its fraction.
pub(super) fn milliseconds(value: &RawValue) -> Option<i64> {
    value.get().parse().ok().or_else(|| number(value).map(|time| time as i64))
}
