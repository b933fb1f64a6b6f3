//! Converts between the number of a pandas period and its text, such as 672 and `2026-01` for a month.

use super::fixed_width::nanos_per;
use arrow_schema::{Field, TimeUnit};
use hstreamdb::bindings::chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};

const MINUTE_NANOS: i128 = 60_000_000_000;
const DAY_NANOS: i128 = 1440 * MINUTE_NANOS;
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/// The unit in which pandas counts periods from 1970.
#[derive(Debug, Clone, Copy)]
pub enum Frequency {
    Year,
    Quarter,
    Month,
    /// With the last day of the week that has the number 0, in days since 1970.
    Week(i128),
    /// With its length in nanoseconds, and the format of its start.
    Fixed(i128, &'static str),
}

impl Frequency {
    /// Returns the frequency of a `pandas.period` field, or `None` if it is not supported.
    pub fn of(field: &Field) -> Option<Self> {
        let metadata: serde_json::Value = serde_json::from_str(field.extension_type_metadata()?).ok()?;
        // A multiple, such as `2M`, has the numbers and the text of its unit.
        let name = metadata.get("freq")?.as_str()?.trim_start_matches(|letter: char| letter.is_ascii_digit());
        let (unit, anchor) = name.split_once('-').unwrap_or((name, ""));
        // The second names are those before pandas 2.2.
        Some(match unit {
            "Y" | "A" => Frequency::Year,
            "Q" => Frequency::Quarter,
            "M" => Frequency::Month,
            "W" => Frequency::Week((-4..).zip(WEEKDAYS).find(|(_, day)| *day == anchor)?.0),
            "D" => Frequency::Fixed(DAY_NANOS, "%Y-%m-%d"),
            "h" | "H" => Frequency::Fixed(60 * MINUTE_NANOS, "%Y-%m-%d %H:%M"),
            "min" | "T" => Frequency::Fixed(MINUTE_NANOS, "%Y-%m-%d %H:%M"),
            "s" | "S" => Frequency::Fixed(nanos_per(TimeUnit::Second), "%Y-%m-%d %H:%M:%S"),
            "ms" | "L" => Frequency::Fixed(nanos_per(TimeUnit::Millisecond), "%Y-%m-%d %H:%M:%S%.3f"),
            "us" | "U" => Frequency::Fixed(nanos_per(TimeUnit::Microsecond), "%Y-%m-%d %H:%M:%S%.6f"),
            "ns" | "N" => Frequency::Fixed(1, "%Y-%m-%d %H:%M:%S%.9f"),
            _ => return None,
        })
    }

    /// Returns the text that pandas prints for a period, or `None` if its time is out of range.
    pub fn text(self, number: i64) -> Option<String> {
        let number = i128::from(number);
        let year = |per_year| 1970 + number.div_euclid(per_year);
        Some(match self {
            Frequency::Year => format!("{:04}", year(1)),
            Frequency::Quarter => format!("{:04}Q{}", year(4), number.rem_euclid(4) + 1),
            Frequency::Month => format!("{:04}-{:02}", year(12), number.rem_euclid(12) + 1),
            Frequency::Week(first_end) => {
                let day =
                    |before_end| Some(time_of((number * 7 + first_end - before_end) * DAY_NANOS)?.date());
                format!("{}/{}", day(6)?, day(0)?)
            }
            Frequency::Fixed(nanos, format) => time_of(number * nanos)?.format(format).to_string(),
        })
    }

    /// Returns the number of the period that has exactly this text.
    pub fn number(self, text: &str) -> Option<i64> {
        let in_year = |separator, per_year: i128| {
            let (year, part) = text.rsplit_once(separator)?;
            let year = i128::from(year.parse::<i64>().ok()?);
            let part = i128::from(part.parse::<u8>().ok()?);
            Some((year - 1970) * per_year + part - 1)
        };
        let midnight = |text: &str| Some(text.parse::<NaiveDate>().ok()?.and_time(NaiveTime::MIN));
        let number = match self {
            Frequency::Year => i128::from(text.parse::<i64>().ok()?) - 1970,
            Frequency::Quarter => in_year('Q', 4)?,
            Frequency::Month => in_year('-', 12)?,
            Frequency::Week(first_end) => {
                (nanos_of(midnight(text.split_once('/')?.1)?) / DAY_NANOS - first_end) / 7
            }
            Frequency::Fixed(nanos, format) => {
                nanos_of(NaiveDateTime::parse_from_str(text, format).ok().or_else(|| midnight(text))?) / nanos
            }
        };
        i64::try_from(number).ok().filter(|number| self.text(*number).is_some_and(|own| own == text))
    }
}

fn time_of(nanos: i128) -> Option<NaiveDateTime> {
    let second = nanos_per(TimeUnit::Second);
    let seconds = nanos.div_euclid(second).try_into().ok()?;
    let rest = nanos.rem_euclid(second).try_into().ok()?;
    Some(DateTime::from_timestamp(seconds, rest)?.naive_utc())
}

fn nanos_of(time: NaiveDateTime) -> i128 {
    let time = time.and_utc();
    i128::from(time.timestamp()) * nanos_per(TimeUnit::Second) + i128::from(time.timestamp_subsec_nanos())
}
