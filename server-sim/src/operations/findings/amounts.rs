//! Formats the numbers in findings.

use crate::store::{Lag, now_ms};
use std::time::Duration;

pub(super) fn size(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(shift, _)| bytes >> shift > 0) {
        Some((shift, unit)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub(super) fn span(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

/// Describes a lag, if its oldest record is older than `limit`.
pub(super) fn lag_above(lag: Lag, is_estimate: bool, limit: Duration) -> Option<String> {
    let age = lag.age(now_ms());
    let about = if is_estimate { "about " } else { "" };
    (age > limit)
        .then(|| format!("{about}{} pending, for up to {}", counted(lag.records, "record"), span(age)))
}
