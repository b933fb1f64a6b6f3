//! Reads CSV dates in a form that SQL does not accept: a usual one, or that of `--date-format`.

use chrono::format::{Fixed, Item, Numeric, Parsed, StrftimeItems, parse_and_remainder};
use chrono::{DateTime, Datelike as _};
use std::fmt::Write as _;
use std::str::FromStr;
use std::sync::LazyLock;

/// The forms in which the day cannot be taken for the month.
static USUAL: LazyLock<Vec<DateFormat>> = LazyLock::new(|| {
    let dates = ["%d.%m.%Y", "%d %B %Y", "%d-%B-%Y", "%B %d, %Y", "%B %d %Y", "%Y/%m/%d"];
    let times = ["", " %H:%M", " %H:%M:%S", " %I:%M %p", " %I:%M:%S %p"];
    let formats = dates.iter().flat_map(|date| times.map(|time| format!("{date}{time}")));
    formats.filter_map(|format| format.parse().ok()).collect()
});

/// Returns a cell in ISO 8601, if it has one of the `given` formats or, without any, a usual one.
pub(super) fn read(given: &[DateFormat], cell: &str) -> Option<String> {
    let is_iso = matches!(cell.as_bytes(), [_, _, _, _, b'-', _, _, b'-', ..]);
    let formats = if given.is_empty() && !is_iso { &USUAL[..] } else { given };
    formats.iter().find_map(|format| format.read(cell))
}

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
        let items = StrftimeItems::new(text).parse_to_owned().map_err(|_| EXPECTED)?;
        let has_half_day =
            items.iter().any(|item| matches!(item, Item::Fixed(Fixed::LowerAmPm | Fixed::UpperAmPm)));
        if !has_half_day && items.iter().any(|item| matches!(item, Item::Numeric(Numeric::Hour12, _))) {
            return Err("%I needs %p for AM or PM; %H reads hours from 0 to 23");
        }
        let format = DateFormat(items);
        let mut sample = String::new();
        write!(sample, "{}", DateTime::UNIX_EPOCH.format_with_items(format.0.iter()))
            .map_err(|_| EXPECTED)?;
        format.read(&sample).map(|_| format).ok_or(EXPECTED)
    }
}

impl DateFormat {
    /// Returns a cell in ISO 8601, if it has this format.
    fn read(&self, cell: &str) -> Option<String> {
        let mut parsed = Parsed::new();
        let mut rest = cell;
        for item in &self.0 {
            rest = if matches!(item, Item::Numeric(Numeric::Nanosecond, _)) {
                // %f is a fraction, as in Python. chrono would read a count of nanoseconds.
                let (digits, rest) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
                digits.chars().next()?;
                parsed.set_nanosecond(format!("{digits:0<9.9}").parse().ok()?).ok()?;
                rest
            } else {
                parse_and_remainder(&mut parsed, rest, std::iter::once(item)).ok()?
            };
        }
        if !rest.is_empty() {
            return None;
        }
        if parsed.timestamp().is_some() {
            return Some(parsed.to_datetime().ok()?.to_rfc3339());
        }
        // POSIX starts two-digit years at 1969, and chrono at 1970.
        if parsed.year_mod_100() == Some(69) && parsed.year().or(parsed.year_div_100()).is_none() {
            parsed.set_year_div_100(19).ok()?;
        }
        if parsed.hour_mod_12().is_some() && parsed.minute().or(parsed.second()).is_none() {
            parsed.set_minute(0).ok()?;
        }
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
    fn only_unambiguous_dates_need_no_format() {
        for cell in [
            "14.03.2026",
            "14.3.2026",
            "14 Mar 2026",
            "14 march 2026",
            "14-Mar-2026",
            "March 14, 2026",
            "2026/03/14",
        ] {
            assert_eq!(read(&[], cell).as_deref(), Some("2026-03-14"), "{cell}");
        }
        assert_eq!(read(&[], "14.03.2026 13:05").as_deref(), Some("2026-03-14T13:05:00"));
        for cell in
            ["03/04/2026", "14/03/2026", "03-04-2026", "14.03.26", "03.14.2026", "March 2026", "31.02.2026"]
        {
            assert_eq!(read(&[], cell), None, "{cell}");
        }
        assert_eq!(read(&["%m.%d.%Y".parse().unwrap()], "14.03.2026"), None);
    }

    #[test]
    fn only_complete_dates_are_read() {
        for (format, cell, expected) in [
            ("%m/%d/%Y", "3/14/2024", Some("2024-03-14")),
            ("%F %T.%f", "2024-03-14 10:00:01.012", Some("2024-03-14T10:00:01.012")),
            ("%m/%d/%y %H", "3/14/69 7", Some("1969-03-14T07:00:00")),
            ("%s", "86401", Some("1970-01-02T00:00:01+00:00")),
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
