//! [`Offset`]: a position in a shard or stream, and its text form.

use super::id::RecordId;
use crate::error::{Error, ErrorKind, Result};
use hstreamdb_proto::parse::time::{self, Zone};
use std::{
    str::FromStr,
    time::{SystemTime, UNIX_EPOCH},
};

/// A position where reading starts or ends.
///
/// ```
/// use hstreamdb::Offset;
/// use std::time::{Duration, SystemTime};
///
/// let an_hour_ago = Offset::from(SystemTime::now() - Duration::from_secs(3600));
/// assert!(matches!(an_hour_ago, Offset::Timestamp(_)));
/// assert_eq!("earliest".parse::<Offset>()?, Offset::Earliest);
/// # Ok::<(), hstreamdb::Error>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Offset {
    /// The oldest record that is still stored.
    Earliest,
    /// After the newest record that currently exists.
    Latest,
    /// The given record, inclusive.
    Record(RecordId),
    /// The first record appended at or after this time, in milliseconds since the Unix epoch.
    Timestamp(i64),
}

impl Offset {
    /// Rejects a timestamp that is evidently in a unit other than milliseconds.
    ///
    /// # Errors
    /// `InvalidArgument`. The message has the value converted to milliseconds.
    pub(crate) fn check(self) -> Result<Self> {
        match self {
            Offset::Timestamp(ms) => time::check(ms).map(|()| self).map_err(refuse),
            _ => Ok(self),
        }
    }
}

/// The first record appended at or after this time.
impl From<SystemTime> for Offset {
    fn from(time: SystemTime) -> Self {
        let ms = match time.duration_since(UNIX_EPOCH) {
            Ok(since) => i64::try_from(since.as_millis()).unwrap_or(i64::MAX),
            Err(before) => i64::try_from(before.duration().as_millis()).map_or(i64::MIN, |ms| -ms),
        };
        Offset::Timestamp(ms)
    }
}

/// Parses `earliest`, `latest`, a record id, an ISO 8601 time, milliseconds since the Unix epoch, or a relative time
/// such as `-10m`.
///
/// A time ends in `Z` or a UTC offset such as `+01:00`; otherwise it is local time. A date alone means midnight.
/// Seconds and their fraction are optional, and a space may replace the `T`.
///
/// ```
/// use hstreamdb::Offset;
///
/// let offset: Offset = "2026-01-31T14:00:00+01:00".parse()?;
/// assert_eq!(offset, Offset::Timestamp(1_769_864_400_000));
/// let seconds = "1769864400".parse::<Offset>().unwrap_err();
/// assert!(seconds.to_string().contains("milliseconds since 1970 are expected: 1769864400000"));
/// # Ok::<(), hstreamdb::Error>(())
/// ```
impl FromStr for Offset {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("earliest") {
            return Ok(Offset::Earliest);
        }
        if text.eq_ignore_ascii_case("latest") {
            return Ok(Offset::Latest);
        }
        // Try times before record ids, because a date also has two hyphens.
        if let Some(ms) = time::parse(text, Zone::Local) {
            return ms.map(Offset::Timestamp).map_err(refuse);
        }
        if text.contains('-') && !text.starts_with('-') {
            return text.parse().map(Offset::Record);
        }
        Err(refuse(format!(
            "{:?} is invalid; use earliest, latest, a record id, {}",
            text.chars().take(80).collect::<String>(),
            time::SPELLINGS
        )))
    }
}

fn refuse(reason: String) -> Error {
    Error::new(ErrorKind::InvalidArgument, "parse offset").with_message(reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn parse(text: &str) -> Result<Offset> {
        text.parse()
    }

    #[test]
    fn offsets_are_read_from_text() {
        assert_eq!(parse("earliest").unwrap(), Offset::Earliest);
        assert_eq!(parse(" Latest\n").unwrap(), Offset::Latest);
        let Offset::Timestamp(ago) = parse("-1h 30m").unwrap() else { panic!("a span is a time") };
        let Offset::Timestamp(now) = Offset::from(SystemTime::now()) else { panic!("so is now") };
        assert!((5_400_000..5_460_000).contains(&(now - ago)), "{ago} {now}");
        assert_eq!(parse("1700000000000").unwrap(), Offset::Timestamp(1_700_000_000_000));
        assert_eq!(parse("2023-11-14T22:13:20Z").unwrap(), Offset::Timestamp(1_700_000_000_000));
        let id = RecordId { shard_id: 1, batch_id: 2, batch_index: 3 };
        assert_eq!(parse("1-2-3").unwrap(), Offset::Record(id));
        for text in ["", "soon", "1-2", "-x", "nan", "2023-13-14", "2023-11-14T25:00Z"] {
            assert_eq!(parse(text).unwrap_err().kind(), ErrorKind::InvalidArgument, "{text:?}");
        }
    }

    #[test]
    fn seconds_are_refused_however_they_are_given() {
        for error in [
            parse("1700000000").unwrap_err(),
            parse("1700000000.25").unwrap_err(),
            Offset::Timestamp(1_700_000_000).check().unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::InvalidArgument);
            assert!(error.message().contains("milliseconds"), "{error}");
        }
        assert!(Offset::Timestamp(1_700_000_000_000).check().is_ok());
        assert!(Offset::Latest.check().is_ok());
    }

    #[test]
    fn system_times_convert_to_offsets() {
        let time = |seconds| Duration::from_millis(seconds);
        assert_eq!(Offset::from(UNIX_EPOCH + time(1_700_000_000_123)), Offset::Timestamp(1_700_000_000_123));
        assert_eq!(Offset::from(UNIX_EPOCH - time(5)), Offset::Timestamp(-5));
    }
}
