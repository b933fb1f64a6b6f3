//! Reads times from numbers.

use crate::parse::time::check;
use crate::sql_error::{Fault, SqlState};
use chrono::{DateTime, NaiveDate, TimeDelta, Utc};
use std::ops::RangeInclusive;

/// Smaller numbers are before March 1973 as milliseconds. They are far more likely to be seconds or dates such
/// as 20260105.
const MIN_PLAUSIBLE_MILLIS: f64 = 1e11;

/// The day numbers of 1990 to 2059 in spreadsheets.
const SPREADSHEET_DAYS: RangeInclusive<i64> = 32_874..=58_440;

/// Converts milliseconds since the Unix epoch.
pub fn from_millis(millis: f64) -> Option<DateTime<Utc>> {
    if let Some(millis) = crate::sql_value::number::whole(millis) {
        return DateTime::from_timestamp_millis(millis);
    }
    let time = DateTime::from_timestamp_millis(millis.floor() as i64)?;
    time.checked_add_signed(TimeDelta::microseconds(((millis - millis.floor()) * 1e3).round() as i64))
}

/// Like [`from_millis`], for conversions that the statement does not ask for.
pub fn plausible_millis(millis: f64) -> Result<DateTime<Utc>, Fault> {
    if millis != 0.0 && millis.abs() < MIN_PLAUSIBLE_MILLIS {
        return Err(format!(
            "{millis} is too small for a time in milliseconds: convert seconds with TO_TIMESTAMP"
        )
        .into());
    }
    from_millis(millis).ok_or_else(|| {
        SqlState::OutOfRange.fault(format!("{millis:?} is too large for a time in milliseconds"))
    })
}

/// Refuses a number that is evidently not in milliseconds since the Unix epoch.
pub fn checked_millis(number: i64) -> Result<i64, Fault> {
    let looks_like = match number {
        _ if SPREADSHEET_DAYS.contains(&number) => "the day number of a spreadsheet",
        19_000_101..=20_991_231 if is_date(number) => "a date written as YYYYMMDD",
        19_000_101_000_000..=20_991_231_235_959 if is_date(number / 1_000_000) => {
            "a time written as YYYYMMDDhhmmss"
        }
        _ => return Ok(check(number).map(|()| number)?),
    };
    Err(format!(
        "{number} looks like {looks_like}, milliseconds since 1970 are expected: convert it to a TIMESTAMP"
    )
    .into())
}

fn is_date(number: i64) -> bool {
    NaiveDate::from_ymd_opt((number / 10_000) as i32, (number / 100 % 100) as u32, (number % 100) as u32)
        .is_some()
}
