//! The SQL interval and its ISO 8601 text.

use std::fmt;
use std::str::FromStr;

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;

/// A duration. Months and days are separate, because they have no fixed length.
///
/// Its text is ISO 8601, such as `P1Y2M3DT4H5M6.5S`. Each part has its own sign.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Interval {
    /// Calendar months. A year is twelve.
    pub months: i32,
    /// Calendar days. A week is seven.
    pub days: i32,
    /// Hours, minutes and seconds, in microseconds.
    pub micros: i64,
}

/// The error for text that is not an interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the text is not an ISO 8601 interval such as P1DT2H")]
#[non_exhaustive]
pub struct ParseIntervalError;

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Interval::default() {
            return f.write_str("PT0S");
        }
        let write_parts = |f: &mut fmt::Formatter<'_>, parts: &[(i64, char)]| {
            parts
                .iter()
                .filter(|(count, _)| *count != 0)
                .try_for_each(|(count, unit)| write!(f, "{count}{unit}"))
        };
        let months = i64::from(self.months);
        let micros = self.micros;
        f.write_str("P")?;
        write_parts(f, &[(months / 12, 'Y'), (months % 12, 'M'), (self.days.into(), 'D')])?;
        if micros != 0 {
            f.write_str("T")?;
            write_parts(f, &[(micros / HOUR, 'H'), (micros % HOUR / MINUTE, 'M')])?;
        }
        match micros % MINUTE {
            0 => Ok(()),
            // A double holds these eight digits exactly, and prints the shortest form.
            rest => write!(f, "{}S", rest as f64 / SECOND as f64),
        }
    }
}

impl FromStr for Interval {
    type Err = ParseIntervalError;

    fn from_str(text: &str) -> Result<Self, ParseIntervalError> {
        parse(text).ok_or(ParseIntervalError)
    }
}

fn parse(text: &str) -> Option<Interval> {
    let parts = text.strip_prefix('P').filter(|parts| !parts.is_empty() && !parts.ends_with('T'))?;
    let (date, time) = parts.split_once('T').unwrap_or((parts, ""));
    let mut months = 0_i64;
    let mut days = 0_i64;
    let mut micros = 0_i64;
    for (is_time, parts) in [(false, date), (true, time)] {
        for part in parts.split_inclusive(|letter: char| letter.is_ascii_alphabetic()) {
            let (number, unit) = part.split_at_checked(part.len() - 1)?;
            let times = |each: i64| number.parse::<i64>().ok()?.checked_mul(each);
            let (total, amount) = match (is_time, unit) {
                (false, "Y") => (&mut months, times(12)),
                (false, "M") => (&mut months, times(1)),
                (false, "W") => (&mut days, times(7)),
                (false, "D") => (&mut days, times(1)),
                (true, "H") => (&mut micros, times(HOUR)),
                (true, "M") => (&mut micros, times(MINUTE)),
                (true, "S") => (&mut micros, seconds_as_micros(number)),
                _ => return None,
            };
            *total = total.checked_add(amount?)?;
        }
    }
    Some(Interval { months: months.try_into().ok()?, days: days.try_into().ok()?, micros })
}

/// Converts seconds with an optional fraction. Digits beyond microseconds are ignored.
fn seconds_as_micros(number: &str) -> Option<i64> {
    let (seconds, fraction) = number.split_once('.').unwrap_or((number, ""));
    if !seconds.ends_with(|letter: char| letter.is_ascii_digit()) {
        return None;
    }
    format!("{seconds}{fraction:0<6.6}").parse().ok()
}
