//! Intervals, whose months and days have no fixed length.

use crate::number::whole;
use std::fmt;
use std::str::FromStr;

pub(crate) const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

/// A duration with separate months, days and microseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Interval {
    pub(crate) months: i32,
    pub(crate) days: i32,
    pub(crate) micros: i64,
}

impl Interval {
    /// Creates an interval of `count` units: `SECOND`, `MINUTE`, `HOUR`, `DAY`, `WEEK`, `MONTH` or `YEAR`.
    pub(crate) fn of(count: i64, unit: &str) -> Option<Interval> {
        let days = |each: i64| count.checked_mul(each)?.try_into().ok();
        let micros = |each: i64| count.checked_mul(each * SECOND);
        let nothing = Interval::default();
        Some(match unit {
            "SECOND" => Interval { micros: micros(1)?, ..nothing },
            "MINUTE" => Interval { micros: micros(60)?, ..nothing },
            "HOUR" => Interval { micros: micros(3600)?, ..nothing },
            "DAY" => Interval { days: days(1)?, ..nothing },
            "WEEK" => Interval { days: days(7)?, ..nothing },
            "MONTH" => Interval { months: days(1)?, ..nothing },
            "YEAR" => Interval { months: days(12)?, ..nothing },
            _ => return None,
        })
    }

    /// The length, counting a month as 30 days.
    pub(crate) fn length_micros(self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * i128::from(DAY) + i128::from(self.micros)
    }

    pub(crate) fn negative(self) -> Option<Interval> {
        let Interval { months, days, micros } = self;
        Some(Interval {
            months: months.checked_neg()?,
            days: days.checked_neg()?,
            micros: micros.checked_neg()?,
        })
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
        let (hours, rest) = (self.micros / (3600 * SECOND), self.micros % (3600 * SECOND));
        let (minutes, micros) = (rest / (60 * SECOND), rest % (60 * SECOND));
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
            let (number, unit) = (&rest[..end], &rest[end..=end]);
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
            interval = Interval {
                months: interval.months.checked_add(part.months).ok_or(())?,
                days: interval.days.checked_add(part.days).ok_or(())?,
                micros: interval.micros.checked_add(part.micros).ok_or(())?,
            };
        }
        Ok(interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
