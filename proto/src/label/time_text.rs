//! Parses times in every notation that SQL reads.

use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, SubsecRound as _, TimeDelta, Utc};

/// Returns the start of a day in UTC.
pub fn midnight(date: NaiveDate) -> DateTime<Utc> {
    date.and_time(NaiveTime::MIN).and_utc()
}

pub(crate) fn time(text: &str) -> Option<NaiveTime> {
    text.parse().ok().map(|time: NaiveTime| time.trunc_subsecs(6))
}

/// Parses a timestamp. The zone defaults to UTC and the time to midnight.
pub(crate) fn timestamp(text: &str) -> Option<DateTime<Utc>> {
    Cursor(text.trim_ascii().as_bytes()).timestamp().or_else(|| rare_timestamp(text))
}

/// Leap seconds, years beyond 9999, numbers without leading zeros, RFC 2822, and milliseconds in a string.
#[cold]
fn rare_timestamp(text: &str) -> Option<DateTime<Utc>> {
    let plain = |format| NaiveDateTime::parse_from_str(text, format).ok().map(|time| time.and_utc());
    let zoned =
        |time: chrono::ParseResult<DateTime<chrono::FixedOffset>>| time.ok().map(|time| time.to_utc());
    let time = zoned(DateTime::parse_from_rfc3339(text))
        .or_else(|| plain("%Y-%m-%dT%H:%M:%S%.f"))
        .or_else(|| plain("%Y-%m-%d %H:%M:%S%.f"))
        .or_else(|| plain("%Y-%m-%d %H:%M"))
        .or_else(|| text.parse().ok().map(midnight))
        .or_else(|| zoned(text.parse()))
        .or_else(|| zoned(DateTime::parse_from_rfc2822(text.trim())))
        .or_else(|| DateTime::from_timestamp_millis(text.parse().ok().filter(|_| text.len() == 13)?))?;
    Some(time.trunc_subsecs(6))
}

/// The unread part of a timestamp in the extended or basic format of ISO 8601.
struct Cursor<'a>(&'a [u8]);

impl Cursor<'_> {
    fn timestamp(mut self) -> Option<DateTime<Utc>> {
        let year = self.digits(4)?;
        let separator = self.one_of(b"-/");
        let month = self.digits(2)?;
        if self.one_of(b"-/") != separator {
            return None;
        }
        let date = NaiveDate::from_ymd_opt(year as i32, month, self.digits(2)?)?;
        if self.0.is_empty() {
            return Some(midnight(date));
        }
        // Without any separator, only the full form is distinct from a number of milliseconds.
        if self.one_of(b"Tt ").is_none() && (separator.is_some() || self.0.len() != 6) {
            return None;
        }
        let hour = self.digits(2)?;
        let minute = self.sixtieths()?;
        let second = self.sixtieths()?;
        let micros = if second.is_some() { self.fraction()? } else { 0 };
        let time = date.and_hms_micro_opt(hour, minute.unwrap_or(0), second.unwrap_or(0), micros)?.and_utc();
        match self.offset().filter(|_| self.0.is_empty())? {
            0 => Some(time),
            seconds => time.checked_sub_signed(TimeDelta::seconds(seconds)),
        }
    }

    /// Optional minutes or seconds.
    fn sixtieths(&mut self) -> Option<Option<u32>> {
        if self.one_of(b":").is_none() && !self.0.first().is_some_and(u8::is_ascii_digit) {
            return Some(None);
        }
        self.digits(2).filter(|count| *count < 60).map(Some)
    }

    /// An optional fraction of a second, in microseconds.
    fn fraction(&mut self) -> Option<u32> {
        if self.one_of(b".,").is_none() {
            return Some(0);
        }
        let mut micros = self.digits(1)? * 100_000;
        let mut weight = 10_000;
        while let Some(digit) = self.digits(1) {
            micros += digit * weight;
            weight /= 10;
        }
        Some(micros)
    }

    /// An optional offset from UTC, in seconds.
    fn offset(&mut self) -> Option<i64> {
        self.one_of(b" ");
        if self.one_of(b"Zz").is_some() {
            return Some(0);
        }
        self.utc();
        let Some(sign) = self.one_of(b"+-") else { return Some(0) };
        let hours = self.digits(2).or_else(|| self.digits(1)).filter(|hours| *hours < 24)?;
        let seconds = hours * 3600 + self.sixtieths()?.unwrap_or(0) * 60 + self.sixtieths()?.unwrap_or(0);
        // Go writes `+0000 UTC`.
        self.one_of(b" ");
        self.utc();
        Some(if sign == b'-' { -i64::from(seconds) } else { seconds.into() })
    }

    fn utc(&mut self) {
        if let Some((word, rest)) = self.0.split_at_checked(3)
            && (word.eq_ignore_ascii_case(b"UTC") || word.eq_ignore_ascii_case(b"GMT"))
        {
            self.0 = rest;
        }
    }

    #[inline]
    fn one_of(&mut self, bytes: &[u8]) -> Option<u8> {
        let (first, rest) =
            self.0.split_first().filter(|(first, _)| bytes.iter().any(|byte| byte == *first))?;
        self.0 = rest;
        Some(*first)
    }

    #[inline]
    fn digits(&mut self, count: usize) -> Option<u32> {
        let (digits, rest) = self.0.split_at_checked(count)?;
        let number =
            digits.iter().try_fold(0, |sum, digit| Some(sum * 10 + char::from(*digit).to_digit(10)?))?;
        self.0 = rest;
        Some(number)
    }
}
