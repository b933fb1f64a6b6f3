//! `--date-format`: reads CSV dates in a form that SQL does not accept.

use chrono::format::{Item, Parsed, StrftimeItems, parse};
use chrono::{DateTime, Datelike as _};
use std::fmt::Write as _;
use std::str::FromStr;

/// A `strftime` format with a whole date, and optionally a time and an offset.
#[derive(Debug, Clone)]
pub(super) struct DateFormat(Vec<Item<'static>>);

impl FromStr for DateFormat {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "expected a format with a year, a month and a day, such as %m/%d/%Y or '%d.%m.%Y %H:%M'";
        if text.contains("%Z") {
            return Err("names of time zones are ambiguous; %z reads an offset");
        }
        let format = DateFormat(StrftimeItems::new(text).parse_to_owned().map_err(|_| EXPECTED)?);
        let mut sample = String::new();
        write!(sample, "{}", DateTime::UNIX_EPOCH.format_with_items(format.0.iter()))
            .map_err(|_| EXPECTED)?;
        format.read(&sample).map(|_| format).ok_or(EXPECTED)
    }
}

impl DateFormat {
    /// Returns a cell in ISO 8601, if it has this format.
    pub fn read(&self, cell: &str) -> Option<String> {
        let mut parsed = Parsed::new();
        parse(&mut parsed, cell, self.0.iter()).ok()?;
        // %Y also reads the 24 of 3/14/24.
        let date = parsed.to_naive_date().ok().filter(|date| date.year() >= 100)?;
        Some(match (parsed.hour_mod_12().or(parsed.minute()), parsed.offset()) {
            (None, None) => date.to_string(),
            (_, None) => format!("{date}T{}", parsed.to_naive_time().ok()?),
            (_, Some(_)) => parsed.to_datetime().ok()?.to_rfc3339(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_dates_are_read() {
        for (format, cell, expected) in [
            ("%m/%d/%Y", "3/14/2024", Some("2024-03-14")),
            ("%m/%d/%Y", "14/3/2024", None),
            ("%m/%d/%Y", "3/14/24", None),
            ("%m/%d/%Y", "3/14/2024 10:00", None),
            ("%m/%d/%y %I:%M %p", "3/14/24 1:05 PM", Some("2024-03-14T13:05:00")),
            ("%d.%m.%Y %H:%M %z", "14.03.2024 10:00 +0100", Some("2024-03-14T10:00:00+01:00")),
        ] {
            assert_eq!(format.parse::<DateFormat>().unwrap().read(cell).as_deref(), expected, "{cell}");
        }
        for wrong in ["", "MM/DD/YYYY", "%m/%d", "%Q", "%F %I:%M", "%F %R %Z"] {
            assert!(wrong.parse::<DateFormat>().is_err(), "{wrong}");
        }
    }
}
