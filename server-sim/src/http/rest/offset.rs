//! Parses the positions in a stream that REST requests use.

use super::input::bad_request;
use crate::http::problem::Problem;
use chrono::{DateTime, SecondsFormat};
use hstreamdb_proto::api::{
    RecordId, ShardOffset, SpecialOffset, StreamOffset, TimestampOffset, shard_offset, stream_offset,
};
use hstreamdb_proto::parse::time::{self, Zone};
use std::fmt;

/// Where a read starts or ends.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Position {
    Earliest,
    Latest,
    /// Milliseconds since 1970.
    Time(i64),
    Record(RecordId),
}

impl Position {
    /// Parses `earliest`, `latest`, a record id, or a time as [`time::parse`] does, with UTC as the default
    /// zone. `field` names the parameter in errors.
    ///
    /// # Errors
    /// 400 with the field, the text and the reason.
    pub(crate) fn parse(field: &str, text: &str) -> Result<Position, Problem> {
        Position::read(text).map_err(|reason| bad_request(&format!("{field}: {reason}")))
    }

    fn read(text: &str) -> Result<Position, String> {
        let trimmed = text.trim();
        if trimmed.eq_ignore_ascii_case("earliest") {
            return Ok(Position::Earliest);
        }
        if trimmed.eq_ignore_ascii_case("latest") {
            return Ok(Position::Latest);
        }
        // A date looks like a record id, but no batch id is that small.
        if let Some(ms) = time::parse(trimmed, Zone::Utc) {
            return ms.map(Position::Time);
        }
        trimmed.parse().map(Position::Record).map_err(|_| {
            let text: String = text.chars().take(80).collect();
            format!(
                "{text:?} is not an offset; use earliest, latest, the id of a record, {}",
                time::SPELLINGS
            )
        })
    }

    /// Converts to an offset in one shard.
    pub(super) fn of_shard(self) -> ShardOffset {
        use shard_offset::Offset;
        let offset = match self {
            Position::Earliest => Offset::SpecialOffset(SpecialOffset::Earliest as i32),
            Position::Latest => Offset::SpecialOffset(SpecialOffset::Latest as i32),
            Position::Time(ms) => Offset::TimestampOffset(timestamp(ms)),
            Position::Record(id) => Offset::RecordOffset(id),
        };
        ShardOffset { offset: Some(offset) }
    }

    /// Converts to an offset in all shards. Returns `None` for a record id, which belongs to one shard.
    pub(super) fn of_stream(self) -> Option<StreamOffset> {
        use stream_offset::Offset;
        let offset = match self {
            Position::Earliest => Offset::SpecialOffset(SpecialOffset::Earliest as i32),
            Position::Latest => Offset::SpecialOffset(SpecialOffset::Latest as i32),
            Position::Time(ms) => Offset::TimestampOffset(timestamp(ms)),
            Position::Record(_) => return None,
        };
        Some(StreamOffset { offset: Some(offset) })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Position::Earliest => f.write_str("earliest"),
            Position::Latest => f.write_str("latest"),
            Position::Time(ms) => {
                let time = DateTime::from_timestamp_millis(*ms).unwrap_or_default();
                f.write_str(&time.to_rfc3339_opts(SecondsFormat::Millis, true))
            }
            Position::Record(id) => id.fmt(f),
        }
    }
}

fn timestamp(timestamp_in_ms: i64) -> TimestampOffset {
    TimestampOffset { timestamp_in_ms, strict_accuracy: false }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chrono::Utc;
    use proptest::prelude::*;

    const NOON: i64 = 1_769_860_800_000;

    #[test]
    fn positions_are_parsed_in_every_supported_form() {
        let id = RecordId { shard_id: 7, batch_id: 1_000_000_000_000_000_001, batch_index: 3 };
        for (text, at) in [
            ("earliest", Position::Earliest),
            ("LATEST", Position::Latest),
            ("7-1000000000000000001-3", Position::Record(id)),
            ("1769860800000", Position::Time(NOON)),
            ("2026-01-31T14:00:00 02:00", Position::Time(NOON)),
            ("2026-01-31", Position::Time(NOON - 43_200_000)),
        ] {
            assert_eq!(Position::read(text), Ok(at), "{text}");
        }
        assert!(matches!(Position::read("-10m"), Ok(Position::Time(_))));
    }

    #[test]
    fn invalid_position_error_names_the_field() {
        for (text, reason) in [
            ("soon", "from: \"soon\" is not an offset; use earliest"),
            ("", "from: \"\" is not an offset"),
            ("1-2", "is not an offset"),
            ("-10x", "unknown time unit"),
            ("1769860800", "looks like seconds since 1970"),
            (
                "1769860800000000",
                "looks like microseconds since 1970, milliseconds since 1970 are expected: 1769860800000",
            ),
        ] {
            let problem = Position::parse("from", text).unwrap_err();
            assert!(problem.message.contains(reason), "{text}: {}", problem.message);
        }
    }

    /// Batch ids start here, so that record ids never look like times.
    const FIRST_BATCH: u64 = 1_000_000_000_000_000_000;

    proptest! {
        #![proptest_config(crate::sample::seeded())]

        #[test]
        fn record_ids_and_timestamps_round_trip_as_positions(
            shard_id: u64,
            batch_id in FIRST_BATCH..=u64::MAX,
            batch_index: u32,
            ms in 0..4_102_444_800_000_i64,
        ) {
            let id = RecordId { shard_id, batch_id, batch_index };
            prop_assert_eq!(Position::read(&id.to_string()), Ok(Position::Record(id)));
            let time = DateTime::<Utc>::from_timestamp_millis(ms).unwrap();
            for written in [time.to_rfc3339_opts(SecondsFormat::Millis, true), time.to_rfc3339()] {
                prop_assert_eq!(Position::read(&written), Ok(Position::Time(ms)), "{}", written);
                // An unencoded plus sign in a query string decodes to a space.
                prop_assert_eq!(Position::read(&written.replace('+', " ")), Ok(Position::Time(ms)), "{}", written);
            }
        }

        #[test]
        fn arbitrary_position_is_parsed_or_refused_with_a_short_error(
            text in prop_oneof!["[-+0-9TZ:. eE]{0,40}", "-?[0-9]{1,3}[a-zµ ]{0,4}", ".{0,200}", "[0-9]{300,600}", "2026-01-31T.{0,300}"],
        ) {
            if let Err(problem) = Position::parse("from", &text) {
                prop_assert!(problem.message.starts_with("from: "), "{}", problem.message);
                // Up to 80 characters of the text, each of which may be shown as `\u{10ffff}`.
                prop_assert!(problem.message.len() < 1100, "{}", problem.message);
            }
        }
    }
}
