//! The event-time watermark, which closes windows over a time column.

use crate::functions::cast::Target;
use crate::value::{Type, Value};
use chrono::DateTime;
use hstreamdb_proto::parse::time::check;
use std::collections::BTreeMap;

/// A shard that is idle for this many milliseconds no longer holds back the watermark.
const IDLE_MS: i64 = 60_000;

/// Tracks event time, which may be years in the past. The watermark follows the newest event time of each shard and then advances
/// at the rate of wall time. Event times in the future do not advance it.
#[derive(Debug, Default)]
pub(super) struct Watermark {
    /// For each shard, the append time of its last row and the lag of its newest event time behind that.
    shards: BTreeMap<u64, (i64, i64)>,
    /// Lag of the watermark behind append time. `None` before the first row.
    pub(super) behind: Option<i64>,
}

impl Watermark {
    /// Records the append time and event time of a row.
    pub(super) fn note(&mut self, shard: u64, appended: i64, time: i64) {
        let behind = (appended - time).max(0);
        let (last, least) = self.shards.entry(shard).or_insert((appended, behind));
        (*last, *least) = (appended.max(*last), behind.min(*least));
    }

    /// Returns the watermark, given that all rows appended up to `now` have been read.
    pub(super) fn at(&mut self, now: i64) -> Option<i64> {
        let all = self.shards.values().map(|(_, behind)| *behind).max();
        self.shards.retain(|_, (last, _)| *last + IDLE_MS > now);
        let busy = self.shards.values().map(|(_, behind)| *behind).max();
        self.behind = busy.or(self.behind).or(all);
        Some(now - self.behind?)
    }
}

/// Converts a value to milliseconds since the Unix epoch.
///
/// # Errors
/// The value is not a valid time.
pub(super) fn time_of(value: &Value<'_>) -> Result<i64, String> {
    let time = match value {
        Value::Null => return Err("it is NULL".into()),
        Value::Timestamp(time) => return Ok(time.timestamp_millis()),
        Value::Integer(time) => *time,
        Value::Float(time) => time.floor() as i64,
        other => {
            return match (Target { to: Type::Timestamp, levels: 0 }).cast(other)? {
                Value::Timestamp(time) => Ok(time.timestamp_millis()),
                other => Err(other.type_error("a time")),
            };
        }
    };
    check(time)?;
    DateTime::from_timestamp_millis(time).map(|_| time).ok_or_else(|| format!("there is no time {time}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_rows_set_the_time_back_and_it_goes_on_without_rows() {
        let mut watermark = Watermark::default();
        assert_eq!(watermark.at(1_000_000), None);
        // Two shards are read concurrently, the second more slowly.
        watermark.note(1, 1_000_000, 5_000);
        watermark.note(2, 1_000_100, 2_000);
        watermark.note(2, 1_000_100, 1_000);
        assert_eq!(watermark.at(1_000_000), Some(1_900));
        watermark.note(2, 1_000_200, 9_000);
        assert_eq!(watermark.at(1_000_200), Some(5_200));
        assert_eq!(watermark.at(1_059_999), Some(64_999));
        // The first shard has ended.
        assert_eq!(watermark.at(1_060_100), Some(68_900));
        assert_eq!(watermark.at(2_000_000), Some(1_008_800));
        watermark.note(1, 2_000_000, i64::MAX);
        assert_eq!(watermark.at(2_000_000), Some(2_000_000));
    }

    #[test]
    fn times_are_read_as_people_write_them() {
        let of = |json| time_of(&Value::of_json(json).unwrap());
        for json in [
            "1700000000123",
            "1700000000123.9",
            r#""2023-11-14T22:13:20.123Z""#,
            r#""2023-11-14 22:13:20.123""#,
            r#"{"$timestamp":"2023-11-14T22:13:20.123Z"}"#,
        ] {
            assert_eq!(of(json), Ok(1_700_000_000_123), "{json}");
        }
        assert_eq!(of(r#"{"$date":"1970-01-02"}"#), Ok(86_400_000));
        for json in ["null", "true", r#""soon""#, "1700000000", "9223372036854775807", "[1]"] {
            assert!(of(json).is_err(), "{json}");
        }
    }
}
