//! Reads the text of dates and times as PostgreSQL does. The caller resolves time zones.

mod calendar;
mod cursor;
mod words;

pub use calendar::{DateOrder, EPOCH_DAY, Invalid};
pub use words::{MONTHS, WEEKDAYS};

use super::interval::{DAY, SECOND};
use calendar::DateFields;
use cursor::{Clock, Cursor};
use words::Word;

/// A wall-clock time, and the zone that its text names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parts<'a> {
    /// Since January 1, 2000.
    pub days: i64,
    /// Since midnight, up to a whole day.
    pub micros: i64,
    pub zone: Option<Suffix<'a>>,
}

/// The zone in the text of a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suffix<'a> {
    /// Seconds east of UTC, from a number or an abbreviation.
    Offset(i32),
    /// Any other word. The text is malformed unless a zone has this name.
    Name(&'a str),
}

/// Reads a date with an optional time.
pub fn read(text: &str, order: DateOrder) -> Result<Parts<'_>, Invalid> {
    let parts = Fields::of(text, true).ok_or(Invalid::Malformed).and_then(|fields| fields.parts(order));
    parts.or_else(|invalid| match text.trim_ascii().to_ascii_lowercase().as_str() {
        "epoch" => read("1970-01-01 Z", order),
        "infinity" | "+infinity" | "-infinity" => Err(Invalid::NotFinite),
        _ => Err(invalid),
    })
}

/// Reads a time with an optional date.
pub fn read_time(text: &str, order: DateOrder) -> Result<Parts<'_>, Invalid> {
    let fields = Fields::of(text, false).or_else(|| Fields::of(text, true));
    fields.filter(|fields| fields.clock.is_some()).ok_or(Invalid::Malformed)?.parts(order)
}

/// The fields of a text, whose ranges are not checked yet. Methods return `None` if it is malformed.
#[derive(Default)]
struct Fields<'a> {
    /// `None` if the text must not have a date.
    date: Option<DateFields>,
    clock: Option<Clock>,
    is_afternoon: Option<bool>,
    is_before_era: Option<bool>,
    zone: Option<Suffix<'a>>,
    has_invalid_offset: bool,
}

/// Fills a field that may occur only once.
fn set<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

impl<'a> Fields<'a> {
    fn of(text: &'a str, has_date: bool) -> Option<Fields<'a>> {
        let mut fields = Fields { date: has_date.then(DateFields::default), ..Fields::default() };
        let mut rest = Cursor(text.as_bytes());
        while let Some(first) = rest.next_field() {
            match first {
                b'0'..=b'9' => match &mut fields.date {
                    Some(date) if !date.is_complete() && !rest.is_at_clock() => date.read(&mut rest)?,
                    _ => set(&mut fields.clock, rest.clock()?)?,
                },
                b'+' | b'-' => {
                    let (sign, [hours, minutes, seconds]) = rest.offset()?;
                    fields.has_invalid_offset = hours > 15 || minutes > 59 || seconds > 59;
                    set(&mut fields.zone, Suffix::Offset(sign * (hours * 3600 + minutes * 60 + seconds)))?;
                }
                _ => fields.word(&mut rest)?,
            }
        }
        Some(fields)
    }

    fn word(&mut self, rest: &mut Cursor<'a>) -> Option<()> {
        let mut after = *rest;
        match Word::of(after.letters()?) {
            Some(Word::Month(_)) => return self.date.as_mut()?.read(rest),
            Some(Word::BeforeClock) => {
                after.next_field();
                set(&mut self.clock, after.clock()?)?;
            }
            Some(Word::Half { is_afternoon }) => {
                self.clock?;
                set(&mut self.is_afternoon, is_afternoon)?;
            }
            Some(Word::Era { is_before }) => set(&mut self.is_before_era, is_before)?,
            Some(Word::Filler) => {}
            None => {
                let name = rest.zone_name()?;
                return set(
                    &mut self.zone,
                    words::offset_of(name).map_or(Suffix::Name(name), Suffix::Offset),
                );
            }
        }
        *rest = after;
        Some(())
    }

    fn parts(&self, order: DateOrder) -> Result<Parts<'a>, Invalid> {
        let days =
            self.date.as_ref().map_or(Ok(0), |date| date.days(order, self.is_before_era == Some(true)))?;
        let Clock { hour, minute, second, micros } = self.clock.unwrap_or_default();
        let hour = match self.is_afternoon {
            Some(_) if hour > 12 => return Err(Invalid::OutOfRange),
            Some(is_afternoon) => hour % 12 + 12 * i32::from(is_afternoon),
            None => hour,
        };
        let micros = i64::from((hour * 60 + minute) * 60 + second) * SECOND + micros;
        if minute > 59 || second > 60 || micros > DAY || self.has_invalid_offset {
            return Err(Invalid::OutOfRange);
        }
        Ok(Parts { days, micros, zone: self.zone })
    }
}

/// Whether the default cast would take one or two digits for the year, as in `01-02-03`.
pub fn has_short_year(text: &str) -> bool {
    matches!(text.trim_start().as_bytes(), [b'0'..=b'9', b'-', ..] | [b'0'..=b'9', _, b'-', ..])
}
