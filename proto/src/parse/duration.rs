//! Parses durations such as `90s`, `1.5h`, `1h 30m` and `7 days`.

use super::quoted;
use std::time::Duration;

/// Parses one or more numbers with units.
///
/// The units are those of [`humantime`]: `ms`, `s`, `m`, `h`, `d`, `w`, `months`, `y` and their long forms. They
/// are case-sensitive. Its `M` for months is refused, because people also write it for minutes.
///
/// # Errors
/// A message with the reason and valid examples.
pub fn parse(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    let mut units = text.split(|character: char| !character.is_alphabetic());
    if units.any(|unit| unit == "M") {
        return Err(format!("{} is ambiguous; instead of M, write m for minutes, or months", quoted(text)));
    }
    humantime::parse_duration(text)
        .map_err(|error| format!("{} is not a time span such as 90s, 10m, 2h or 7d: {error}", quoted(text)))
}

/// Parses a whole number of seconds, given as a plain number or as a duration.
///
/// # Errors
/// A message with the reason and valid examples.
pub fn seconds(text: &str) -> Result<u32, String> {
    if let Ok(seconds) = text.trim().parse() {
        return Ok(seconds);
    }
    let span = parse(text)?;
    let seconds = u32::try_from(span.as_secs()).ok().filter(|_| span.subsec_nanos() == 0);
    seconds.ok_or_else(|| format!("{} is not a number of whole seconds up to {}", quoted(text), u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The accepted spellings, in milliseconds.
    const ACCEPTED: [(&str, u64); 14] = [
        ("250ms", 250),
        ("90s", 90_000),
        ("90 sec", 90_000),
        ("10m", 600_000),
        ("10min", 600_000),
        ("2h", 7_200_000),
        ("1.5h", 5_400_000),
        ("1h 30m", 5_400_000),
        ("1h30m", 5_400_000),
        (" 7d ", 604_800_000),
        ("7 days", 604_800_000),
        ("1w", 604_800_000),
        ("1month", 2_630_016_000),
        ("1y", 31_557_600_000),
    ];

    #[test]
    fn spans_are_numbers_with_units() {
        for (text, ms) in ACCEPTED {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text:?}");
        }
    }

    #[test]
    fn seconds_need_no_unit() {
        for (text, expected) in [("86400", 86_400), ("0", 0), ("7d", 604_800), ("1h 30m", 5_400)] {
            assert_eq!(seconds(text), Ok(expected), "{text:?}");
        }
        for text in ["1.5", "500ms", "1000y", "-1", "soon", ""] {
            assert!(seconds(text).unwrap_err().contains(text), "{text:?}");
        }
    }

    #[test]
    fn a_capital_m_is_refused() {
        for text in ["5M", "1h30M", "1H 30M", "1y 2 M 3d"] {
            assert!(parse(text).unwrap_err().contains("write m for minutes, or months"), "{text:?}");
        }
    }

    #[test]
    fn other_texts_are_refused_with_examples() {
        for text in
            ["", " ", "10", "h", "-1s", "+1s", "10 parsecs", "1,5h", "1H 30m", "99999999999999999999s"]
        {
            let refused = parse(text).unwrap_err();
            assert!(refused.contains("such as 90s"), "{text:?}: {refused}");
        }
        assert!(parse(&"9".repeat(1_000_000)).unwrap_err().len() < 500);
    }
}
