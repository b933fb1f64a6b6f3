//! Parses times: ISO 8601, milliseconds since the Unix epoch, and relative times such as `-10m`.

use super::{duration, quoted};
use chrono::{
    DateTime, Local, MappedLocalTime, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, TimeZone, Utc,
};
use std::ops::RangeInclusive;

/// A description of the accepted forms, for the end of an error message.
pub const SPELLINGS: &str =
    "a time such as 2026-01-31T13:00:00Z, milliseconds since 1970, or a span back from now such as -10m";

/// The time zone of a time that has no UTC offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Zone {
    /// The machine's time zone, as ISO 8601 specifies. For programs that run on the user's machine.
    Local,
    /// UTC: for servers.
    Utc,
}

/// Unix times in seconds from 1973 to 2100. As milliseconds they would fall in 1970, before any record was appended.
const SECONDS: RangeInclusive<i64> = 100_000_000..=4_102_444_800;

/// Other common timestamp units, with their ticks per second.
const OTHER_UNITS: [(&str, i64); 3] =
    [("seconds", 1), ("microseconds", 1_000_000), ("nanoseconds", 1_000_000_000)];

/// Parses any accepted form to milliseconds since the Unix epoch. Returns `None` if the text does not look like a
/// time.
///
/// # Errors
/// A message that says why the time is invalid.
pub fn parse(text: &str, zone: Zone) -> Option<Result<i64, String>> {
    let text = text.trim();
    parse_ago(text, Utc::now().timestamp_millis()).or_else(|| parse_absolute(text, zone))
}

/// Parses a relative time such as `-10m` or `-1h 30m`. Returns `None` for other text; `-5` is a time in 1969.
fn parse_ago(text: &str, now_ms: i64) -> Option<Result<i64, String>> {
    let back = text.strip_prefix('-')?;
    if !back.trim_start().starts_with(|first: char| first.is_ascii_digit()) || is_number(back) {
        return None;
    }
    let ago = duration::parse(back).and_then(|back| {
        let ms = i64::try_from(back.as_millis()).ok().and_then(|back| now_ms.checked_sub(back));
        ms.ok_or_else(|| format!("{} is too far in the past", quoted(text)))
    });
    Some(ago)
}

/// Parses a date with an optional time of day, or a number of milliseconds. Returns `None` for other text.
///
/// # Errors
/// A message that says why the time is invalid.
pub fn parse_absolute(text: &str, zone: Zone) -> Option<Result<i64, String>> {
    if starts_with_date(text) {
        return Some(match zone {
            Zone::Local => parse_in(text, &Local),
            Zone::Utc => parse_in(text, &Utc),
        });
    }
    if !is_number(text.strip_prefix('-').unwrap_or(text)) {
        return None;
    }
    if let Ok(ms) = text.parse() {
        return Some(check(ms).map(|()| ms));
    }
    // A float, such as the result of `time() * 1000`.
    let ms = text.parse::<f64>().ok()?.floor();
    if ms.abs() >= i64::MAX as f64 {
        let text = quoted(text);
        return Some(Err(format!("{text} is out of range; milliseconds since 1970 are expected")));
    }
    Some(check(ms as i64).map(|()| ms as i64))
}

/// Parses the time of a scheduled record.
///
/// # Errors
/// A message that says why the time is invalid.
#[doc(hidden)]
pub fn parse_delivery_time(text: &str, zone: Zone) -> Result<i64, String> {
    let text = text.trim();
    // As milliseconds, 20270105, 202701051300 and 20270105130000 are in 1970, 1976 and 2612.
    if text.starts_with("20") && matches!(text.len(), 8 | 12 | 14) && text.parse::<u64>().is_ok() {
        return Err(format!("{text} looks like a date without separators; write it like 2026-01-31T13:00"));
    }
    parse_absolute(text, zone).unwrap_or_else(|| {
        Err(format!(
            "{} is not a time such as 2026-01-31T13:00:00Z, or milliseconds since 1970",
            quoted(text)
        ))
    })
}

fn is_number(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_digit()) && text.parse::<f64>().is_ok()
}

/// Rejects a timestamp that is evidently in a unit other than milliseconds.
///
/// # Errors
/// A message with the value converted to milliseconds.
pub fn check(ms: i64) -> Result<(), String> {
    match OTHER_UNITS.iter().find(|(_, per_second)| SECONDS.contains(&(ms / per_second))) {
        None => Ok(()),
        Some((unit, per_second)) => {
            let right = i128::from(ms) * 1000 / i128::from(*per_second);
            Err(format!("{ms} looks like {unit} since 1970, milliseconds since 1970 are expected: {right}"))
        }
    }
}

/// Returns whether a text begins with a date such as `2026-01-31`. Record ids and positions never match, because
/// batch ids have 19 digits.
pub fn starts_with_date(text: &str) -> bool {
    let shape = |(at, byte): (usize, &u8)| match at {
        4 | 7 => *byte == b'-',
        _ => byte.is_ascii_digit(),
    };
    let bytes = text.as_bytes();
    bytes.len() >= 10
        && bytes.iter().take(10).enumerate().all(shape)
        && matches!(bytes.get(10), None | Some(b'T' | b't' | b' '))
}

/// Parses an ISO 8601 time. Without a UTC offset, it is a time in `zone`.
fn parse_in<Z: TimeZone>(text: &str, zone: &Z) -> Result<i64, String> {
    // The caller checked that the text begins with an ASCII date.
    let text = match text.get(11..) {
        // URL query decoding turns the plus sign of an offset into a space.
        Some(time) => format!("{}T{}", text.get(..10).unwrap_or_default(), time.replacen(' ', "+", 1)),
        None => text.to_owned(),
    };
    for format in ["%Y-%m-%dT%H:%M:%S%.f%#z", "%Y-%m-%dT%H:%M%#z"] {
        if let Ok(time) = DateTime::parse_from_str(&text, format) {
            return Ok(time.timestamp_millis());
        }
    }
    let naive = NaiveDateTime::parse_from_str(&text, "%Y-%m-%dT%H:%M:%S%.f")
        .or_else(|_| NaiveDateTime::parse_from_str(&text, "%Y-%m-%dT%H:%M"))
        .or_else(|_| NaiveDate::parse_from_str(&text, "%Y-%m-%d").map(|date| date.and_time(NaiveTime::MIN)));
    let wrong = |reason: &str| {
        format!("{} is not a time in ISO 8601, such as 2026-01-31T13:00:00Z: {reason}", quoted(&text))
    };
    let naive = naive.map_err(|error| wrong(&error.to_string()))?;
    // A time in an hour that daylight saving skips moves to the next hour.
    [TimeDelta::zero(), TimeDelta::hours(1)]
        .into_iter()
        .find_map(|skipped| {
            first(zone.offset_from_local_datetime(&naive.checked_add_signed(skipped)?), naive + skipped)
        })
        .ok_or_else(|| wrong("this local time does not exist"))
}

/// Resolves an ambiguous local time to the earlier instant. Zones list the two in either order; the earlier one has
/// the larger UTC offset.
fn first<O: chrono::Offset>(offsets: MappedLocalTime<O>, naive: NaiveDateTime) -> Option<i64> {
    let ahead = match offsets {
        MappedLocalTime::None => return None,
        MappedLocalTime::Single(offset) => offset.fix().local_minus_utc(),
        MappedLocalTime::Ambiguous(one, other) => {
            one.fix().local_minus_utc().max(other.fix().local_minus_utc())
        }
    };
    Some(naive.and_utc().timestamp_millis() - i64::from(ahead) * 1000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chrono::FixedOffset;

    const NOON: i64 = 1_769_860_800_000;

    /// The accepted spellings of points in time; those without an offset are in UTC+1.
    const ACCEPTED: [(&str, i64); 21] = [
        ("2026-01-31T12:00:00Z", NOON),
        ("2026-01-31 12:00:00z", NOON),
        ("2026-01-31 12:00:00Z", NOON),
        ("2026-01-31T12:00:00.250Z", NOON + 250),
        ("2026-01-31T12:00:00.123456+00:00", NOON + 123),
        ("2026-01-31T05:30:00-0630", NOON),
        ("2026-01-31T14:00+02", NOON),
        ("2026-01-31T14:00:00+02:00", NOON),
        ("2026-01-31T14:00:00 02:00", NOON),
        ("2026-01-31T13:00:00", NOON),
        ("2026-01-31t13:00:00.5", NOON + 500),
        ("2026-01-31 13:00", NOON),
        ("2026-01-31", NOON - 13 * 3_600_000),
        ("1969-12-31T23:59:59.999Z", -1),
        ("0", 0),
        ("-5", -5),
        ("86400000", 86_400_000),
        ("1769860800000", NOON),
        ("1769860800000.75", NOON),
        ("-0.5", -1),
        ("9223372036854775807", i64::MAX),
    ];

    #[test]
    fn common_time_formats_are_parsed() {
        let zone = FixedOffset::east_opt(3600).unwrap();
        for (text, ms) in ACCEPTED {
            let found = match starts_with_date(text) {
                true => parse_in(text, &zone),
                false => parse_absolute(text, Zone::Utc).unwrap(),
            };
            assert_eq!(found, Ok(ms), "{text}");
        }
        assert_eq!(parse(" 2026-01-31T12:00 ", Zone::Utc), Some(Ok(NOON)));
    }

    #[test]
    fn a_span_counts_back_from_now() {
        for (text, ms) in
            [("-10m", 600_000), ("-250ms", 250), ("-1h 30m", 5_400_000), ("-2 days", 172_800_000)]
        {
            assert_eq!(parse_ago(text, NOON), Some(Ok(NOON - ms)), "{text}");
        }
        for text in ["-5", "-5.5", "-", "-soon", "10m", "--1s", "-+1s"] {
            assert_eq!(parse_ago(text, NOON), None, "{text}");
        }
        for text in ["-10x", "-10 parsecs", "-99999999999999999999999999d"] {
            assert!(parse_ago(text, NOON).unwrap().is_err(), "{text}");
        }
        assert!(parse_ago("-500000000y", i64::MIN).unwrap().unwrap_err().contains("too far in the past"));
    }

    #[test]
    fn impossible_times_are_refused_with_an_example() {
        for text in
            ["2026-02-30", "2026-01-31T24:01Z", "2026-01-31T", "2026-01-31T12:00 Paris", "2026-01-31Tß"]
        {
            let reason = parse(text, Zone::Local).unwrap().unwrap_err();
            assert!(reason.contains("such as 2026-01-31T13:00:00Z"), "{text}: {reason}");
        }
        assert!(parse("1e300", Zone::Utc).unwrap().is_err());
        for text in ["", "-", "soon", "nan", "-inf", "1-2-3", "7:t5", "+5", "2026/01/31"] {
            assert_eq!(parse(text, Zone::Utc), None, "{text}");
        }
    }

    #[test]
    fn times_in_other_units_are_refused_with_the_right_number() {
        for (text, unit) in [
            ("1769860800", "seconds"),
            ("1769860800.75", "seconds"),
            ("1769860800000000", "microseconds"),
            ("1769860800000000000", "nanoseconds"),
        ] {
            let reason = parse(text, Zone::Utc).unwrap().unwrap_err();
            let wanted =
                format!(" looks like {unit} since 1970, milliseconds since 1970 are expected: {NOON}");
            assert!(reason.ends_with(&wanted), "{reason}");
        }
    }

    /// The time zone comes from the environment, so this test runs in a child process.
    #[test]
    fn repeated_dst_hour_uses_the_first_and_skipped_hour_the_next() {
        const NAME: &str = "parse::time::tests::repeated_dst_hour_uses_the_first_and_skipped_hour_the_next";
        if std::env::var_os("HSTREAM_TEST_ZONE").is_some() {
            let utc = |text| parse(text, Zone::Utc).unwrap();
            // Berlin's daylight saving transitions.
            assert_eq!(parse("2026-10-25T02:30", Zone::Local), Some(utc("2026-10-25T00:30Z")));
            assert_eq!(parse("2026-10-25T03:30", Zone::Local), Some(utc("2026-10-25T02:30Z")));
            assert_eq!(parse("2026-03-29T02:30", Zone::Local), Some(utc("2026-03-29T01:30Z")));
            return;
        }
        let run = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--exact", NAME])
            .env("HSTREAM_TEST_ZONE", "1")
            .env("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&run.stdout);
        assert!(run.status.success() && said.contains("1 passed"), "{said}");
    }
}
