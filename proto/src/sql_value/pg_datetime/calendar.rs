//! Decides which field of a date is the year, the month and the day.

use super::cursor::Cursor;
use super::words::Word;
use chrono::{Datelike as _, NaiveDate};

/// January 1, 2000, as a day of the common era.
pub const EPOCH_DAY: i32 = 730_120;

/// The second part of `DateStyle`. It applies unless a date begins with a year of three or more digits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

/// The reason why a text is not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Invalid {
    Malformed,
    OutOfRange,
    NotFinite,
}

#[derive(Clone, Copy, Default)]
struct Number {
    value: i32,
    digits: usize,
}

impl Number {
    /// Whether it has too many digits for a month or a day.
    fn is_long(self) -> bool {
        self.digits > 2
    }
}

/// The fields of a date in the order of its text. Methods return `None` if it is malformed.
#[derive(Default)]
pub(super) struct DateFields {
    numbers: [Number; 3],
    count: usize,
    named_month: Option<i32>,
}

impl DateFields {
    pub(super) fn is_complete(&self) -> bool {
        matches!(
            (&self.numbers[..self.count], self.named_month),
            ([_, _, _] | [Number { digits: 6 | 8, .. }] | [_, Number { digits: 3, .. }], None)
                | ([_, _], Some(_))
        )
    }

    /// Reads one field, or a whole date with separators.
    pub(super) fn read(&mut self, rest: &mut Cursor<'_>) -> Option<()> {
        let is_first = self.count == 0 && self.named_month.is_none();
        self.field(rest)?;
        if is_first
            && self.numbers[0].digits < 8
            && let Some(separator) = rest.one_of(b"-/.")
        {
            self.field(rest)?;
            if !self.is_complete() {
                rest.one_of(&[separator])?;
                self.field(rest)?;
            } else if rest.one_of(&[separator]).is_some() {
                return None;
            }
            // Web servers log `14/Mar/2024:13:05:00`.
            rest.one_of(b":");
        }
        // A further hyphen begins an offset only after an ISO date.
        (!rest.0.starts_with(b"-") || (is_first && self.numbers[0].is_long())).then_some(())
    }

    fn field(&mut self, rest: &mut Cursor<'_>) -> Option<()> {
        match rest.digits() {
            0 => match (Word::of(rest.letters()?)?, self.named_month) {
                (Word::Month(month), None) => self.named_month = Some(month),
                _ => return None,
            },
            // A later number of six digits is a clock.
            digits if digits <= if self.count == 0 { 8 } else { 5 } => {
                *self.numbers.get_mut(self.count)? = Number { value: rest.number(digits)?, digits };
                self.count += 1;
            }
            _ => return None,
        }
        Some(())
    }

    /// Returns the days since [`EPOCH_DAY`].
    pub(super) fn days(&self, order: DateOrder, is_before_era: bool) -> Result<i64, Invalid> {
        let order = if self.numbers[0].is_long() { DateOrder::Ymd } else { order };
        let (year, month, day) = match (&self.numbers[..self.count], self.named_month, order) {
            (&[year, month, day], None, DateOrder::Ymd)
            | (&[day, month, year], None, DateOrder::Dmy)
            | (&[month, day, year], None, DateOrder::Mdy) => (year, Some(month.value), day.value),
            (&[year, day], Some(month), DateOrder::Ymd) if year.is_long() || !day.is_long() => {
                (year, Some(month), day.value)
            }
            (&[day, year], Some(month), _) => (year, Some(month), day.value),
            (&[year, Number { value, digits: 3 }], None, DateOrder::Ymd) => (year, None, value),
            (&[Number { value, digits: digits @ (6 | 8) }], None, _) => {
                (Number { value: value / 10_000, digits: digits - 4 }, Some(value / 100 % 100), value % 100)
            }
            _ => return Err(Invalid::Malformed),
        };
        let year = match year.value {
            short if !year.is_long() && !is_before_era => short + if short < 70 { 2000 } else { 1900 },
            0 => return Err(Invalid::OutOfRange),
            year if is_before_era => 1 - year,
            year => year,
        };
        let date = match month {
            Some(month) => NaiveDate::from_ymd_opt(year, month as u32, day as u32),
            None => NaiveDate::from_yo_opt(year, day as u32),
        };
        Ok((date.ok_or(Invalid::OutOfRange)?.num_days_from_ce() - EPOCH_DAY).into())
    }
}
