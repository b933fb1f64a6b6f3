//! Zones in the form of the POSIX variable `TZ`, whose offsets count westwards.
//!
//! jiff's parser refuses forms that PostgreSQL accepts, such as `+03:00` and `AAA3BBB`.

use chrono::{DateTime, Datelike as _, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Utc, Weekday};
use std::fmt;

const MAX_NAME_BYTES: usize = 12;
const HOUR: i32 = 3600;
/// The changes of a zone that names a summer time without them: those of the United States.
const DEFAULT_CHANGES: &str = ",M3.2.0,M11.1.0";

/// A standard time, and an optional summer time with its start and its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Posix {
    standard: Period,
    summer: Option<(Period, [Change; 2])>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Period {
    /// It is padded with spaces.
    name: [u8; MAX_NAME_BYTES],
    pub(crate) offset: FixedOffset,
}

/// A yearly change of the clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Change {
    month: u8,
    /// From 1. The last week of the month is 5.
    week: u8,
    weekday: Weekday,
    /// Since midnight, by the clocks before the change.
    seconds: i32,
}

impl Posix {
    /// Reads a zone in upper case.
    pub(crate) fn parse(text: &str) -> Option<Posix> {
        let mut rest = Cursor(text);
        let standard = Period { name: rest.name()?, offset: FixedOffset::west_opt(rest.seconds()?)? };
        if rest.0.is_empty() {
            return Some(Posix { standard, summer: None });
        }
        let name = rest.name().filter(|name| name[0] != b' ')?;
        let has_offset = !rest.0.is_empty() && !rest.0.starts_with(',');
        let west = if has_offset { rest.seconds()? } else { standard.offset.utc_minus_local() - HOUR };
        let summer = Period { name, offset: FixedOffset::west_opt(west)? };
        let mut rest = if rest.0.is_empty() { Cursor(DEFAULT_CHANGES) } else { rest };
        let changes = [rest.change()?, rest.change()?];
        rest.0.is_empty().then_some(Posix { standard, summer: Some((summer, changes)) })
    }

    pub(crate) fn is_utc(&self) -> bool {
        self.summer.is_none() && self.standard.offset.local_minus_utc() == 0
    }

    pub(crate) fn period_at(&self, time: DateTime<Utc>) -> Period {
        let summer = self.summer.and_then(|(summer, [start, end])| {
            let (start, end) =
                (start.instant(time.year(), self.standard)?, end.instant(time.year(), summer)?);
            // A southern summer includes the turn of the year.
            let is_between = (start.min(end)..start.max(end)).contains(&time.timestamp());
            (is_between == (start <= end)).then_some(summer)
        });
        summer.unwrap_or(self.standard)
    }

    /// The later of the instants that have this wall-clock time, or of both candidates if neither has it.
    pub(crate) fn later_instant(&self, local: NaiveDateTime) -> Option<NaiveDateTime> {
        let periods = [self.standard].into_iter().chain(self.summer.map(|(summer, _)| summer));
        let candidates = periods.filter_map(|period| {
            let instant = local.checked_sub_offset(period.offset)?;
            Some((self.period_at(instant.and_utc()) == period, instant))
        });
        candidates.max().map(|(_, instant)| instant)
    }
}

impl Period {
    pub(crate) fn name(&self) -> &str {
        str::from_utf8(self.name.trim_ascii_end()).unwrap_or_default()
    }
}

impl Change {
    /// In seconds since the Unix epoch.
    fn instant(self, year: i32, before: Period) -> Option<i64> {
        let in_week =
            |week| NaiveDate::from_weekday_of_month_opt(year, self.month.into(), self.weekday, week);
        let midnight = in_week(self.week).or_else(|| in_week(4))?.and_time(NaiveTime::MIN).and_utc();
        Some(midnight.timestamp() + i64::from(self.seconds + before.offset.utc_minus_local()))
    }
}

impl fmt::Display for Posix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clock = |seconds: i32| {
            let sign = if seconds < 0 { '-' } else { '+' };
            let size = seconds.abs();
            let text = format!("{sign}{:02}:{:02}:{:02}", size / HOUR, size / 60 % 60, size % 60);
            text.trim_end_matches(":00").to_owned()
        };
        for period in [self.standard].into_iter().chain(self.summer.map(|(summer, _)| summer)) {
            write!(f, "<{}>{}", period.name(), clock(period.offset.utc_minus_local()))?;
        }
        for Change { month, week, weekday, seconds } in self.summer.into_iter().flat_map(|(_, both)| both) {
            write!(f, ",M{month}.{week}.{}/{}", weekday.num_days_from_sunday(), clock(seconds))?;
        }
        Ok(())
    }
}

/// The unread text. Methods return `None` if it is malformed.
struct Cursor<'a>(&'a str);

impl<'a> Cursor<'a> {
    fn skip(&mut self, prefix: &str) -> Option<()> {
        self.0.strip_prefix(prefix).map(|rest| self.0 = rest)
    }

    fn run(&mut self, belongs: impl Fn(&u8) -> bool) -> &'a str {
        let (run, rest) = self.0.split_at(self.0.bytes().take_while(belongs).count());
        self.0 = rest;
        run
    }

    fn name(&mut self) -> Option<[u8; MAX_NAME_BYTES]> {
        let is_quoted = self.skip("<").is_some();
        let text =
            self.run(|byte| byte.is_ascii_alphabetic() || (is_quoted && b"0123456789+-:".contains(byte)));
        self.skip(if is_quoted { ">" } else { "" })?;
        format!("{text:MAX_NAME_BYTES$}").into_bytes().try_into().ok()
    }

    fn number(&mut self, prefix: &str, min: u8, max: u8) -> Option<u8> {
        self.skip(prefix)?;
        self.run(u8::is_ascii_digit).parse().ok().filter(|number| (min..=max).contains(number))
    }

    /// Reads hours with an optional sign, minutes and seconds.
    fn seconds(&mut self) -> Option<i32> {
        let sign = if self.skip("+").is_none() && self.skip("-").is_some() { -1 } else { 1 };
        let mut seconds = i32::from(self.number("", 0, 167)?) * HOUR;
        for unit in [60, 1] {
            if self.0.starts_with(':') {
                seconds += i32::from(self.number(":", 0, 59)?) * unit;
            }
        }
        Some(sign * seconds)
    }

    fn change(&mut self) -> Option<Change> {
        let month = self.number(",M", 1, 12)?;
        let week = self.number(".", 1, 5)?;
        let weekday = Weekday::try_from(self.number(".", 0, 6)?).ok()?.pred();
        let seconds = if self.skip("/").is_some() { self.seconds()? } else { 2 * HOUR };
        Some(Change { month, week, weekday, seconds })
    }
}
