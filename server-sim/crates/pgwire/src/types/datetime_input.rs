//! Reads dates and times.
//!
//! Unlike SQL's conversions, PostgreSQL ignores the parts that a type lacks. Drivers rely on that: JDBC sends a date as
//! `2024-01-15 +01`, and node-postgres sends a `timestamp` with the client's offset.

use super::Base;
use super::datetime::{EPOCH_DAY, EPOCH_MICROS};
use super::input::Refusal;
use chrono::{DateTime, Datelike as _, NaiveDate, NaiveTime, Offset as _, TimeDelta, TimeZone as _};
use chrono_tz::Tz;
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::interval::{DAY, SECOND};

/// November 24, 4714 BC, which is PostgreSQL's first day, in days since 2000.
const FIRST_DAY: i64 = -2_451_545;

/// Converts the count of a binary form: days for a date, and otherwise microseconds.
pub(super) fn of_count(base: Base, count: i64) -> Result<Value<'static>, Refusal> {
    let value = match (base, count) {
        (Base::Time, 0..DAY) => Some(Value::Time(NaiveTime::MIN + TimeDelta::microseconds(count))),
        (Base::Date, -0x8000_0000 | 0x7fff_ffff) | (_, i64::MIN | i64::MAX) => {
            return Err(Refusal::NotFinite);
        }
        (Base::Date, FIRST_DAY..) => EPOCH_DAY
            .checked_add(count as i32)
            .and_then(NaiveDate::from_num_days_from_ce_opt)
            .map(Value::Date),
        (Base::Timestamp | Base::TimestampTz, _) if count >= FIRST_DAY * DAY => {
            count.checked_add(EPOCH_MICROS).and_then(DateTime::from_timestamp_micros).map(Value::Timestamp)
        }
        _ => None,
    };
    value.ok_or(Refusal::OutOfRange)
}

pub(super) fn parse(base: Base, text: &str) -> Result<Value<'static>, Refusal> {
    let Some(parts) = Cursor(text.as_bytes()).parts() else {
        return match text.to_ascii_lowercase().as_str() {
            "epoch" if base != Base::Time => parse(base, "1970-01-01"),
            "infinity" | "+infinity" | "-infinity" => Err(Refusal::NotFinite),
            _ => Err(Refusal::Malformed),
        };
    };
    if parts.is_out_of_range {
        return Err(Refusal::OutOfRange);
    }
    let count = match (base, parts.days) {
        (Base::Time, _) => parts.micros,
        (Base::Date, days) | (_, days @ None) => days,
        (_, Some(days)) => {
            let local = days * DAY + parts.micros.unwrap_or(0);
            let offset = match parts.zone {
                _ if base == Base::Timestamp => 0,
                None => parts.offset,
                Some(zone) => offset_at(zone, local).ok_or(Refusal::OutOfRange)?,
            };
            Some(local - offset * SECOND)
        }
    };
    of_count(base, count.ok_or(Refusal::Malformed)?)
}

/// The offset of a wall-clock time in seconds: the later if the time occurs twice, and the earlier if the clocks skip
/// it.
fn offset_at(zone: Tz, local: i64) -> Option<i64> {
    let at = |local| {
        let time = DateTime::from_timestamp_micros(local + EPOCH_MICROS)?.naive_utc();
        zone.offset_from_local_datetime(&time).latest()
    };
    Some(at(local).or_else(|| at(local - DAY))?.fix().local_minus_utc().into())
}

#[derive(Default)]
struct Parts {
    /// Since 2000.
    days: Option<i64>,
    /// Since midnight.
    micros: Option<i64>,
    /// In seconds.
    offset: i64,
    zone: Option<Tz>,
    is_out_of_range: bool,
}

/// The unread text. Methods return `None` if it is malformed.
struct Cursor<'a>(&'a [u8]);

impl Cursor<'_> {
    fn parts(mut self) -> Option<Parts> {
        let mut parts = Parts::default();
        let date = if self.digits() >= 4 { Some(self.date()?) } else { None };
        if self.word("T") || self.digits() > 0 {
            parts.micros = Some(self.clock(&mut parts.is_out_of_range)?);
        }
        let is_before_era = self.word("BC");
        self.zone(&mut parts)?;
        let is_before_era = is_before_era || (!self.word("AD") && self.word("BC"));
        if let Some([year, month, day]) = date {
            let signed_year = if is_before_era { 1 - year } else { year };
            let date = NaiveDate::from_ymd_opt(signed_year as i32, month as u32, day as u32);
            parts.is_out_of_range |= year == 0 || date.is_none();
            parts.days = date.map(|date| (date.num_days_from_ce() - EPOCH_DAY).into());
        }
        self.0.is_empty().then_some(parts)
    }

    fn date(&mut self) -> Option<[i64; 3]> {
        if self.digits() == 8 {
            return Some([self.number(4)?, self.number(2)?, self.number(2)?]);
        }
        let (year, separator, month) = (self.number(7)?, self.one_of(b"-/.")?, self.number(2)?);
        self.one_of(&[separator])?;
        Some([year, month, self.number(2).filter(|_| self.digits() == 0)?])
    }

    fn clock(&mut self, is_out_of_range: &mut bool) -> Option<i64> {
        let ([mut hour, minute, second], count) = self.sexagesimal().filter(|(_, count)| *count > 1)?;
        let mut micros = second * SECOND;
        if count == 3 && self.0.starts_with(b".") {
            let (fraction, rest) = self.0.split_at(1 + Cursor(&self.0[1..]).digits());
            micros += (str::from_utf8(fraction).ok()?.parse::<f64>().ok()? * 1e6).round_ties_even() as i64;
            self.0 = rest;
        }
        let is_afternoon = self.word("PM");
        if is_afternoon || self.word("AM") {
            *is_out_of_range |= hour > 12;
            hour = hour % 12 + 12 * i64::from(is_afternoon);
        }
        micros += (hour * 60 + minute) * 60 * SECOND;
        *is_out_of_range |= minute > 59 || second > 60 || micros > DAY;
        Some(micros)
    }

    fn zone(&mut self, parts: &mut Parts) -> Option<()> {
        self.0 = self.0.trim_ascii_start();
        if let Some(sign) = self.one_of(b"+-") {
            let ([hours, minutes, seconds], _) = self.sexagesimal()?;
            parts.is_out_of_range |= hours > 15 || minutes > 59 || seconds > 59;
            parts.offset = (hours * 3600 + minutes * 60 + seconds) * if sign == b'-' { -1 } else { 1 };
        } else if self.word("Z") || self.word("UTC") || self.word("GMT") {
            parts.offset = 0;
        } else if self.0.contains(&b'/') {
            // Abbreviations are refused: CET has summer time in the zone database, but not in PostgreSQL.
            parts.zone = Some(str::from_utf8(std::mem::take(&mut self.0)).ok()?.parse().ok()?);
        }
        Some(())
    }

    /// Reads `1:02:03` or `010203`, or a prefix. Also returns the number of parts.
    fn sexagesimal(&mut self) -> Option<([i64; 3], usize)> {
        let is_basic = matches!(self.digits(), 4 | 6);
        let (mut parts, mut count) = ([self.number(2)?, 0, 0], 1);
        while count < 3 && if is_basic { self.digits() > 0 } else { self.one_of(b":").is_some() } {
            parts[count] = self.number(2)?;
            count += 1;
        }
        Some((parts, count))
    }

    /// Skips spaces, and then the word if it follows.
    #[inline]
    fn word(&mut self, word: &str) -> bool {
        self.0 = self.0.trim_ascii_start();
        let Some((found, rest)) = self.0.split_at_checked(word.len()) else { return false };
        let follows =
            found.eq_ignore_ascii_case(word.as_bytes()) && !rest.first().is_some_and(u8::is_ascii_alphabetic);
        if follows {
            self.0 = rest;
        }
        follows
    }

    #[inline]
    fn one_of(&mut self, bytes: &[u8]) -> Option<u8> {
        self.0.first().filter(|first| bytes.contains(first))?;
        self.0.split_off_first().copied()
    }

    /// The number of digits that follow.
    fn digits(&self) -> usize {
        self.0.iter().take_while(|byte| byte.is_ascii_digit()).count()
    }

    fn number(&mut self, max_digits: usize) -> Option<i64> {
        let digits = self.0.split_off(..self.digits().min(max_digits))?;
        digits.iter().map(|digit| i64::from(digit - b'0')).reduce(|sum, digit| sum * 10 + digit)
    }
}
