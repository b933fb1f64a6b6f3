//! Parses the intervals of admin commands: `500ms`, `10s`, `1min`, `1h`.

use hstreamdb_proto::parse::duration;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A duration that is displayed with its original spelling.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Interval {
    text: String,
    pub(super) duration: Duration,
}

impl FromStr for Interval {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Interval { text: text.to_owned(), duration: duration::parse(text)? })
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_round_trip_through_text() {
        for (text, ms) in
            [("500ms", 500), ("10s", 10_000), ("1min", 60_000), ("90s", 90_000), ("1h", 3_600_000)]
        {
            let interval: Interval = text.parse().unwrap();
            assert_eq!((interval.duration, interval.to_string().as_str()), (Duration::from_millis(ms), text));
        }
    }

    #[test]
    fn malformed_intervals_are_refused() {
        for text in ["", "10", "s", "-1s", "1é", "99999999999999999999s", "9999999999999999999h"] {
            assert!(text.parse::<Interval>().is_err(), "{text:?}");
        }
    }
}
