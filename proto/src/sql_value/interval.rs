//! Intervals, whose months and days have no fixed length.

use crate::sql_value::number::whole;
use std::fmt;
use std::str::FromStr;

pub const SECOND: i64 = 1_000_000;
pub const DAY: i64 = 86_400 * SECOND;

/// A duration with separate months, days and microseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

/// A unit of time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
}

impl Unit {
    /// Looks up a unit by its singular, its plural or an abbreviation, ignoring case.
    pub fn named(name: &str) -> Option<Unit> {
        Some(match name.to_ascii_lowercase().as_str() {
            "microsecond" | "microseconds" | "usec" | "usecs" | "us" => Unit::Microsecond,
            "millisecond" | "milliseconds" | "msec" | "msecs" | "ms" => Unit::Millisecond,
            "second" | "seconds" | "sec" | "secs" | "s" => Unit::Second,
            "minute" | "minutes" | "min" | "mins" | "m" => Unit::Minute,
            "hour" | "hours" | "hr" | "hrs" | "h" => Unit::Hour,
            "day" | "days" | "d" => Unit::Day,
            "week" | "weeks" | "w" => Unit::Week,
            "month" | "months" | "mon" | "mons" => Unit::Month,
            "quarter" | "quarters" => Unit::Quarter,
            "year" | "years" | "yr" | "yrs" | "y" => Unit::Year,
            "decade" | "decades" => Unit::Decade,
            _ => return None,
        })
    }

    /// An interval of one unit.
    pub fn interval(self) -> Interval {
        let (months, days, micros) = match self {
            Unit::Microsecond => (0, 0, 1),
            Unit::Millisecond => (0, 0, 1000),
            Unit::Second => (0, 0, SECOND),
            Unit::Minute => (0, 0, 60 * SECOND),
            Unit::Hour => (0, 0, 3600 * SECOND),
            Unit::Day => (0, 1, 0),
            Unit::Week => (0, 7, 0),
            Unit::Month => (1, 0, 0),
            Unit::Quarter => (3, 0, 0),
            Unit::Year => (12, 0, 0),
            Unit::Decade => (120, 0, 0),
        };
        Interval { months, days, micros }
    }
}

impl Interval {
    /// Creates an interval of `count` units, such as `MINUTE`.
    pub fn of(count: i64, unit: &str) -> Option<Interval> {
        Unit::named(unit)?.interval().repeated(count)
    }

    /// The difference of two timestamps: whole days, and the rest.
    pub fn of_difference(micros: i128) -> Option<Interval> {
        let days = micros / i128::from(DAY);
        let micros = micros % i128::from(DAY);
        Some(Interval { months: 0, days: days.try_into().ok()?, micros: micros.try_into().ok()? })
    }

    /// Parses `1 hour 30 minutes`, `1.5h`, `2 days 01:30:00`, `3 days ago` or ISO 8601.
    pub fn parse(text: &str) -> Option<Interval> {
        let text = text.trim();
        if text.starts_with('P') {
            return text.parse().ok();
        }
        if let Some(text) = text.strip_suffix(" ago").filter(|text| !text.ends_with("ago")) {
            return Interval::parse(text)?.negative();
        }
        let mut sum = None;
        let mut rest = text;
        while !rest.is_empty() {
            let after = rest.trim_start_matches(|c: char| c.is_ascii_digit() || "+-.:".contains(c));
            let number = &rest[..rest.len() - after.len()];
            let after = after.trim_start();
            rest = after.trim_start_matches(|c: char| c.is_ascii_alphabetic());
            let part = match &after[..after.len() - rest.len()] {
                "" if number.contains(':') => Interval::of_clock(number)?,
                "" if rest.is_empty() => Unit::Second.interval().times(number.parse().ok()?)?,
                unit => Unit::named(unit)?.interval().times(number.parse().ok()?)?,
            };
            sum = Some(part.plus(sum.unwrap_or_default())?);
            rest = rest.trim_start_matches([' ', ',']);
        }
        sum
    }

    /// Parses `-01:30` or `01:30:00.5`.
    fn of_clock(text: &str) -> Option<Interval> {
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        let mut units = [Unit::Hour, Unit::Minute, Unit::Second].into_iter();
        let mut sum = Interval::default();
        for part in digits.split(':') {
            let count = part.parse().ok().filter(|_| !part.starts_with(['-', '+']))?;
            sum = sum.plus(units.next()?.interval().times(count)?)?;
        }
        if text.starts_with('-') { sum.negative() } else { Some(sum) }
    }

    pub fn plus(self, other: Interval) -> Option<Interval> {
        Some(Interval {
            months: self.months.checked_add(other.months)?,
            days: self.days.checked_add(other.days)?,
            micros: self.micros.checked_add(other.micros)?,
        })
    }

    pub fn repeated(self, count: i64) -> Option<Interval> {
        let times = |part: i32| count.checked_mul(part.into())?.try_into().ok();
        Some(Interval {
            months: times(self.months)?,
            days: times(self.days)?,
            micros: self.micros.checked_mul(count)?,
        })
    }

    pub fn times(self, factor: f64) -> Option<Interval> {
        whole(factor).map_or_else(|| self.scaled(|part| part * factor), |count| self.repeated(count))
    }

    /// Scales each part. A fraction of a month becomes days, and a fraction of a day becomes microseconds.
    pub fn scaled(self, scale: impl Fn(f64) -> f64) -> Option<Interval> {
        // A third of a month is 10 days, and not a microsecond less.
        let snapped = |part: f64| if (part - part.round()).abs() < 1e-12 { part.round() } else { part };
        let months = snapped(scale(self.months.into()));
        let days = snapped(scale(self.days.into()) + months.fract() * 30.0);
        let micros = scale(self.micros as f64) + days.fract() * DAY as f64;
        let narrow = |part: f64| whole(part.trunc())?.try_into().ok();
        Some(Interval { months: narrow(months)?, days: narrow(days)?, micros: whole(micros.round())? })
    }

    /// The length, counting a month as 30 days.
    pub fn length_micros(self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * i128::from(DAY) + i128::from(self.micros)
    }

    pub fn negative(self) -> Option<Interval> {
        self.repeated(-1)
    }
}

impl PartialOrd for Interval {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Interval {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        // Break ties between equal lengths, to stay consistent with `==`.
        let key = |interval: &Interval| (interval.length_micros(), interval.months, interval.days);
        key(self).cmp(&key(other))
    }
}

/// Formats the interval in ISO 8601, such as `P1Y2M3DT4H5M6.5S`.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |f: &mut fmt::Formatter<'_>, count: i64, unit: &str| match count {
            0 => Ok(()),
            _ => write!(f, "{count}{unit}"),
        };
        let hours = self.micros / (3600 * SECOND);
        let rest = self.micros % (3600 * SECOND);
        let minutes = rest / (60 * SECOND);
        let micros = rest % (60 * SECOND);
        f.write_str("P")?;
        part(f, (self.months / 12).into(), "Y")?;
        part(f, (self.months % 12).into(), "M")?;
        part(f, self.days.into(), "D")?;
        if self.micros != 0 || *self == Interval::default() {
            f.write_str("T")?;
            part(f, hours, "H")?;
            part(f, minutes, "M")?;
            if micros != 0 || self.micros == 0 {
                let sign = if micros < 0 { "-" } else { "" };
                let fraction = format!("{:06}", (micros % SECOND).abs());
                let fraction = fraction.trim_end_matches('0');
                let point = if fraction.is_empty() { "" } else { "." };
                write!(f, "{sign}{}{point}{fraction}S", (micros / SECOND).abs())?;
            }
        }
        Ok(())
    }
}

impl FromStr for Interval {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut interval = Interval::default();
        let mut rest = text.strip_prefix('P').filter(|rest| !rest.is_empty()).ok_or(())?;
        let mut in_time = false;
        while !rest.is_empty() {
            if let Some(time) = rest.strip_prefix('T').filter(|_| !in_time) {
                (rest, in_time) = (time, true);
            }
            let end = rest.find(|c: char| c.is_ascii_alphabetic()).ok_or(())?;
            let number = &rest[..end];
            let unit = &rest[end..=end];
            rest = &rest[end + 1..];
            let unit = match (in_time, unit) {
                (false, "Y") => "YEAR",
                (false, "M") => "MONTH",
                (false, "W") => "WEEK",
                (false, "D") => "DAY",
                (true, "H") => "HOUR",
                (true, "M") => "MINUTE",
                (true, "S") => {
                    let seconds: f64 = number.parse().map_err(|_| ())?;
                    let micros = whole((seconds * SECOND as f64).round()).ok_or(())?;
                    interval.micros = interval.micros.checked_add(micros).ok_or(())?;
                    continue;
                }
                _ => return Err(()),
            };
            let part = Interval::of(number.parse().map_err(|_| ())?, unit).ok_or(())?;
            interval = interval.plus(part).ok_or(())?;
        }
        Ok(interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_parse_from_words_and_clock_notation() {
        for (text, expected) in [
            ("1 hour 30 minutes", "PT1H30M"),
            ("1.5 h", "PT1H30M"),
            ("1h30m", "PT1H30M"),
            ("01:30:00", "PT1H30M"),
            ("-00:00:01.5", "PT-1.5S"),
            ("2 Days, 01:30", "P2DT1H30M"),
            ("1.5 months", "P1M15D"),
            ("1 year -1 day", "P1Y-1D"),
            ("3 days ago", "P-3D"),
            ("250 ms", "PT0.25S"),
            ("90", "PT1M30S"),
            (" P1D ", "P1D"),
        ] {
            assert_eq!(Interval::parse(text).unwrap().to_string(), expected, "{text}");
        }
        for text in [
            "",
            "hour",
            "1 fortnight",
            "1 2",
            "1:2:3:4",
            "1:-2",
            "ü",
            "1 ü",
            "99999999999 years",
            "2024-01-01",
        ] {
            assert_eq!(Interval::parse(text), None, "{text}");
        }
    }

    #[test]
    fn intervals_are_written_as_they_are_read() {
        for text in ["PT0S", "P1Y2M3DT4H5M6.5S", "PT-1.000001S", "P-3D", "PT26H", "P1M", "PT0.5S"] {
            assert_eq!(text.parse::<Interval>().map(|interval| interval.to_string()), Ok(text.to_owned()));
        }
        assert_eq!("P2W".parse(), Ok(Interval { days: 14, ..Interval::default() }));
        for text in ["", "P", "1D", "P1", "PT1D", "P1H", "P1Dx", "PT99999999999999999H"] {
            assert_eq!(text.parse::<Interval>(), Err(()), "{text}");
        }
    }
}
