//! Parses durations such as `90s`, `1.5h`, `1h 30m` and `7 days`.

use super::quoted;
use std::time::Duration;

/// Parses one or more numbers with units.
///
/// The units are those of [`humantime`]: `ms`, `s`, `m`, `h`, `d`, `w`, `M` (months), `y` and their long forms.
/// Except for `M`, they are case-insensitive.
///
/// # Errors
/// A message with the reason and valid examples.
pub fn parse(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    // `M` is a month and `m` a minute, so convert to lower case only if the original text does not parse.
    let read = humantime::parse_duration(text)
        .or_else(|error| humantime::parse_duration(&lower_case(text)).map_err(|_| error));
    read.map_err(|error| format!("{} is not a time span such as 90s, 10m, 2h or 7d: {error}", quoted(text)))
}

/// Converts the units to lower case. `M` stays a month after years, and before weeks, days or hours.
fn lower_case(text: &str) -> String {
    let is_same_kind = |one: &u8, other: &u8| one.is_ascii_alphabetic() == other.is_ascii_alphabetic();
    // Numbers and units alternate.
    let parts: Vec<&[u8]> = text.as_bytes().chunk_by(is_same_kind).collect();
    let initial = |at: usize| parts.get(at).map(|unit| unit[0].to_ascii_lowercase());
    let mut lower = Vec::with_capacity(text.len());
    for (at, part) in parts.iter().enumerate() {
        let is_month = *part == b"M"
            && (at.checked_sub(2).and_then(initial) == Some(b'y')
                || matches!(initial(at + 2), Some(b'w' | b'd' | b'h')));
        lower.extend(if is_month { part.to_vec() } else { part.to_ascii_lowercase() });
    }
    String::from_utf8_lossy(&lower).into_owned()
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
    const ACCEPTED: [(&str, u64); 16] = [
        ("250ms", 250),
        ("90s", 90_000),
        ("90 sec", 90_000),
        ("10m", 600_000),
        ("10min", 600_000),
        ("2h", 7_200_000),
        ("2H", 7_200_000),
        ("1.5h", 5_400_000),
        ("1h 30m", 5_400_000),
        ("1h30m", 5_400_000),
        (" 7d ", 604_800_000),
        ("7 days", 604_800_000),
        ("7 Days", 604_800_000),
        ("1w", 604_800_000),
        ("1M", 2_630_016_000),
        ("1y", 31_557_600_000),
    ];

    #[test]
    fn spans_are_numbers_with_units() {
        for (text, ms) in ACCEPTED {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text:?}");
        }
    }

    #[test]
    fn a_capital_m_among_other_capitals_is_read_by_its_position() {
        for (text, meant) in [
            ("1Y 6M", "1y 6months"),
            ("1 Year 6M", "1y 6months"),
            ("6M2D", "6months 2d"),
            ("1H 30M", "1h 30min"),
            ("5M 30S", "5min 30s"),
            ("1Y 6M 2D 3H 30M 5MS", "1y 6months 2d 3h 30min 5ms"),
        ] {
            assert_eq!(parse(text), Ok(humantime::parse_duration(meant).unwrap()), "{text:?}");
        }
    }

    #[test]
    fn seconds_need_no_unit() {
        for (text, expected) in
            [("86400", 86_400), ("0", 0), ("7d", 604_800), ("7D", 604_800), ("1h 30m", 5_400)]
        {
            assert_eq!(seconds(text), Ok(expected), "{text:?}");
        }
        for text in ["1.5", "500ms", "1000y", "-1", "soon", ""] {
            assert!(seconds(text).unwrap_err().contains(text), "{text:?}");
        }
    }

    #[test]
    fn other_texts_are_refused_with_examples() {
        for text in ["", " ", "10", "h", "-1s", "+1s", "10 parsecs", "1,5h", "99999999999999999999s"] {
            let refused = parse(text).unwrap_err();
            assert!(refused.contains("such as 90s"), "{text:?}: {refused}");
        }
        assert!(parse(&"9".repeat(1_000_000)).unwrap_err().len() < 500);
    }
}
