//! Parses start and end positions from the command line.

use hstreamdb::{Offset, ReadFrom};

/// Parses an end position.
///
/// # Errors
/// The text is invalid. The message lists the accepted forms.
pub(crate) fn offset(text: &str) -> Result<Offset, String> {
    text.parse().map_err(|error: hstreamdb::Error| error.message().to_owned())
}

/// Parses a start position: an offset, or the position of an earlier reader.
///
/// # Errors
/// The text is invalid. The message lists the accepted forms.
pub(crate) fn from(text: &str) -> Result<ReadFrom, String> {
    text.parse().map_err(|error: hstreamdb::Error| error.message().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{SystemTime, UNIX_EPOCH};

    #[test]
    fn a_time_span_counts_from_now() {
        let now_ms = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let before = now_ms();
        for (text, seconds) in [("-10m", 600), ("-90s", 90), ("-1h 30m", 5400), ("-2d", 172_800)] {
            let Offset::Timestamp(ms) = offset(text).unwrap() else { panic!("{text}") };
            let origin = u128::try_from(ms + seconds * 1000).unwrap();
            assert!((before..=now_ms()).contains(&origin), "{text}: {ms}");
            assert!(matches!(from(text), Ok(ReadFrom::Offset(Offset::Timestamp(_)))));
        }
        assert_eq!(offset("-5"), Ok(Offset::Timestamp(-5)));
        assert_eq!(offset("latest"), Ok(Offset::Latest));
    }

    #[test]
    fn invalid_offset_is_refused_with_valid_examples() {
        for (text, says) in
            [("yesterday", "-10m"), ("-10 parsecs", "90s"), ("1700000000", "milliseconds"), ("", "earliest")]
        {
            let error = offset(text).unwrap_err();
            assert!(error.contains(says), "{text}: {error}");
            assert!(from(text).is_err(), "{text}");
        }
    }
}
