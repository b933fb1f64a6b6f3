//! Dates and times, which may be zero or out of the calendar's range.

use chrono::{Datelike as _, NaiveDateTime, Timelike as _};

/// The fields of a `DATE`, `TIME`, `DATETIME` or `TIMESTAMP`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Moment {
    pub is_negative: bool,
    pub year: u32,
    pub month: u32,
    pub day: u32,
    /// Up to 838 in a `TIME`.
    pub hour: u32,
    pub minute: u32,
    pub second: u32,
    pub micros: u32,
}

impl Moment {
    /// Reads MySQL's packed form of a `TIME`: hour, minute, second and 24 bits of microseconds.
    pub fn of_packed_time(packed: i64) -> Moment {
        let field = |shift: u32, bits: u32| (packed.unsigned_abs() >> shift & ((1 << bits) - 1)) as u32;
        let hour = field(36, 10);
        let minute = field(30, 6);
        let second = field(24, 6);
        let micros = field(0, 24);
        Moment { is_negative: packed < 0, hour, minute, second, micros, ..Moment::default() }
    }

    /// Reads MySQL's packed form of a `DATETIME`, which has the months and the day before a time.
    pub fn of_packed_date_time(packed: u64) -> Moment {
        let months = (packed >> 46) as u32;
        let day = (packed >> 41 & 31) as u32;
        let time = Moment::of_packed_time((packed & ((1 << 41) - 1)) as i64);
        Moment { year: months / 13, month: months % 13, day, ..time }
    }

    /// Converts a `TIMESTAMP` to UTC. Zero stands for the zero date.
    pub fn of_unix_time(seconds: u32, micros: u32) -> Option<Moment> {
        if seconds == 0 && micros == 0 {
            return Some(Moment::default());
        }
        Some(Moment::of(chrono::DateTime::from_timestamp(seconds.into(), 0)?.naive_utc(), micros))
    }

    pub fn of(time: NaiveDateTime, micros: u32) -> Moment {
        let year = time.year().unsigned_abs();
        let month = time.month();
        let day = time.day();
        let hour = time.hour();
        let minute = time.minute();
        let second = time.second();
        Moment { is_negative: false, year, month, day, hour, minute, second, micros }
    }

    pub fn write_date(&self, text: &mut Vec<u8>) {
        digits(self.year, 4, text);
        text.push(b'-');
        digits(self.month, 2, text);
        text.push(b'-');
        digits(self.day, 2, text);
    }

    /// Appends the time with `places` fractional digits.
    pub fn write_time(&self, places: u8, text: &mut Vec<u8>) {
        if self.is_negative {
            text.push(b'-');
        }
        digits(self.hour, if self.hour < 100 { 2 } else { 3 }, text);
        text.push(b':');
        digits(self.minute, 2, text);
        text.push(b':');
        digits(self.second, 2, text);
        if let places @ 1..=6 = u32::from(places) {
            text.push(b'.');
            digits(self.micros / 10_u32.pow(6 - places), places, text);
        }
    }
}

fn digits(number: u32, count: u32, text: &mut Vec<u8>) {
    text.extend((0..count).rev().map(|place| b'0' + (number / 10_u32.pow(place) % 10) as u8));
}
