//! Parses durations and sizes in configurations.

use hstreamdb_proto::parse::{duration, size};
use serde_json::Value;
use std::time::Duration;

/// The syntax of a duration, for error messages.
pub const DURATION: &str = "a duration as \"60s\", \"5m\" or \"1h\", or a number of seconds";
/// The syntax of a size, for error messages.
pub const SIZE: &str = "a size as \"512MB\" or \"2GiB\", or a number of bytes";

/// The longest duration, ten years. The limit prevents overflow in time arithmetic.
const MAX_DURATION: Duration = Duration::from_secs(10 * 366 * 24 * 3600);

/// Parses a duration: a string with a unit, or a number of seconds.
pub fn duration(value: &Value) -> Option<Duration> {
    let seconds = match value {
        Value::Number(seconds) => seconds.as_f64()?,
        Value::String(text) => match text.trim().parse() {
            Ok(seconds) => seconds,
            // Units are case-insensitive here, so `5M` is five minutes and not five months.
            Err(_) => duration::parse(&text.to_ascii_lowercase()).ok()?.as_secs_f64(),
        },
        _ => return None,
    };
    Duration::try_from_secs_f64(seconds).ok().filter(|duration| *duration <= MAX_DURATION)
}

/// Parses a size in bytes: a string with a unit, or a number.
pub fn size(value: &Value) -> Option<u64> {
    match value {
        Value::Number(bytes) => bytes.as_u64(),
        Value::String(text) => size::parse(text).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn durations_are_texts_with_a_unit_or_seconds() {
        for (value, millis) in [
            (json!("60s"), Some(60_000)),
            (json!("5m"), Some(300_000)),
            (json!(" 1 h "), Some(3_600_000)),
            (json!("1.5s"), Some(1_500)),
            (json!("250ms"), Some(250)),
            (json!("2d"), Some(172_800_000)),
            (json!(90), Some(90_000)),
            (json!("90"), Some(90_000)),
            (json!(0.5), Some(500)),
            (json!("60x"), None),
            (json!("-5s"), None),
            (json!(-5), None),
            (json!("s"), None),
            (json!("1e300"), None),
            (json!(["60s"]), None),
            (json!(null), None),
        ] {
            assert_eq!(duration(&value).map(|found| found.as_millis()), millis, "{value}");
        }
    }

    #[test]
    fn sizes_are_texts_with_a_unit_or_bytes() {
        for (value, bytes) in [
            (json!("512MB"), Some(512_000_000)),
            (json!("2GiB"), Some(2_147_483_648)),
            (json!("1.5 KiB"), Some(1_536)),
            (json!("100"), Some(100)),
            (json!(4096), Some(4_096)),
            (json!("-1"), None),
            (json!("many"), None),
            (json!(1.5), None),
        ] {
            assert_eq!(size(&value), bytes, "{value}");
        }
    }
}
