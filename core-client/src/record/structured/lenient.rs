//! Converts stored text to the form that a date, a duration or a decimal expects, where nothing is lost.

use chrono::{DateTime, NaiveDate, NaiveTime, Utc};
use hstreamdb_proto::label::Interval;

/// The number of fractional digits that `rust_decimal` holds. It also holds any shorter number.
const DECIMAL_DIGITS: usize = 28;

/// Returns the date of a timestamp at midnight UTC.
pub(super) fn date_of(timestamp: &str) -> Option<NaiveDate> {
    let time: DateTime<Utc> = timestamp.parse().ok()?;
    (time.time() == NaiveTime::MIN).then(|| time.date_naive())
}

/// Returns the seconds and nanoseconds of an interval without months. A day has 24 hours.
pub(crate) fn duration_of(text: &str) -> Option<[i64; 2]> {
    let Interval { months: 0, days, micros } = text.parse().ok()? else { return None };
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction.trim_end_matches(['S', '0']));
    let seconds = i64::from(days) * 86_400 + micros.div_euclid(1_000_000);
    // The parser has dropped any digits beyond microseconds.
    (fraction.len() <= 6).then_some([seconds, micros.rem_euclid(1_000_000) * 1000])
}

/// Returns whether the text is a number that `rust_decimal` cannot hold exactly.
#[inline]
pub(crate) fn exceeds_decimal(text: &str) -> bool {
    (text.len() > DECIMAL_DIGITS || text.contains(['e', 'E'])) && fits_decimal(text) == Some(false)
}

/// Returns `None` if the text is not a number.
fn fits_decimal(text: &str) -> Option<bool> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let number = number.strip_prefix(['-', '+']).unwrap_or(number);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let fraction = fraction.trim_end_matches('0');
    let mut digits = whole.chars().chain(fraction.chars()).map(|digit| digit.to_digit(10));
    let mantissa =
        digits.try_fold(0_u128, |sum, digit| Some(sum.saturating_mul(10).saturating_add(digit?.into())))?;
    let max_digits = DECIMAL_DIGITS.checked_add_signed(exponent.parse().ok()?);
    Some(mantissa < 1 << 96 && max_digits.is_some_and(|max_digits| fraction.len() <= max_digits))
}
