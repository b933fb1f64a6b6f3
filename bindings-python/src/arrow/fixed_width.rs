//! Converts a value to the bits of a number or a time in an Arrow column. Only the narrow floats round.

use super::value::{Value, significant_fraction_digits};
use arrow_array::{ArrowPrimitiveType, types::Float16Type};
use arrow_buffer::i256;
use arrow_schema::{DataType, IntervalUnit, TimeUnit};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hstreamdb::{
    Interval,
    bindings::chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, Timelike as _, Utc},
};

const SECOND_NANOS: i128 = 1_000_000_000;
const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;

/// The reason why a column does not take a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The value has another type.
    Type,
    /// The type fits, but the value does not. The text continues "the value …".
    Value(&'static str),
}

const NO_ZONE: Refusal = Refusal::Value("has no time zone");
pub const INEXACT: Refusal = Refusal::Value("does not fit exactly");
pub const MALFORMED: Refusal = Refusal::Value("has the wrong format");

/// Returns the bytes per value, or `None` if [`bits`] does not support the type.
pub fn width(data_type: &DataType) -> Option<usize> {
    match data_type {
        DataType::Decimal256(..) | DataType::Interval(IntervalUnit::YearMonth | IntervalUnit::DayTime) => {
            None
        }
        _ => data_type.primitive_width(),
    }
}

/// Returns a number whose low bytes are the value in Arrow's layout.
#[inline]
pub fn bits(value: Value<'_>, data_type: &DataType) -> Result<i128, Refusal> {
    match *data_type {
        DataType::Int8 => integer::<i8>(value),
        DataType::Int16 => integer::<i16>(value),
        DataType::Int32 => integer::<i32>(value),
        DataType::Int64 => integer::<i64>(value),
        DataType::UInt8 => integer::<u8>(value),
        DataType::UInt16 => integer::<u16>(value),
        DataType::UInt32 => integer::<u32>(value),
        DataType::UInt64 => integer::<u64>(value),
        DataType::Float64 => Ok(float(value)?.to_bits().into()),
        DataType::Float32 => {
            let double = float(value)?;
            let single = double as f32;
            (single.is_finite() == double.is_finite()).then_some(single.to_bits().into()).ok_or(INEXACT)
        }
        DataType::Float16 => {
            let double = float(value)?;
            let half = <Float16Type as ArrowPrimitiveType>::Native::from_f64(double);
            (half.is_finite() == double.is_finite()).then_some(half.to_bits().into()).ok_or(INEXACT)
        }
        DataType::Decimal32(precision, scale)
        | DataType::Decimal64(precision, scale)
        | DataType::Decimal128(precision, scale) => {
            let units = decimal(value, scale)?;
            let limit = 10_u128.checked_pow(precision.into()).unwrap_or(u128::MAX);
            (units.unsigned_abs() < limit).then_some(units).ok_or(INEXACT)
        }
        DataType::Date32 => date(value),
        DataType::Date64 => in_unit(date(value)? * DAY_NANOS, TimeUnit::Millisecond),
        DataType::Time32(unit) | DataType::Time64(unit) => in_unit(time(value)?, unit),
        DataType::Timestamp(unit, ref zone) => in_unit(timestamp(value, zone.is_some())?, unit),
        DataType::Duration(unit) => match interval(value)? {
            Interval { months: 0, days, micros } => {
                in_unit(i128::from(days) * DAY_NANOS + i128::from(micros) * 1000, unit)
            }
            _ => Err(Refusal::Value("has months, which have no fixed length")),
        },
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            let Interval { months, days, micros } = interval(value)?;
            let nanos = in_unit(i128::from(micros) * 1000, TimeUnit::Nanosecond)?;
            Ok(i128::from(months.cast_unsigned()) | (i128::from(days.cast_unsigned()) << 32) | (nanos << 64))
        }
        _ => Err(Refusal::Type),
    }
}

#[inline]
fn integer<T: TryFrom<i128>>(value: Value<'_>) -> Result<i128, Refusal> {
    let number = match value {
        Value::Integer(number) => number.into(),
        Value::Text(_) => return Err(Refusal::Type),
        _ => decimal(value, 0)?,
    };
    T::try_from(number).map(|_| number).map_err(|_| INEXACT)
}

#[inline]
fn float(value: Value<'_>) -> Result<f64, Refusal> {
    match value {
        Value::Float(number, _) => Ok(number),
        Value::Integer(number) => {
            let double = number as f64;
            (double as i128 == i128::from(number)).then_some(double).ok_or(INEXACT)
        }
        Value::Decimal(text) => {
            let double: f64 = text.parse().map_err(|_| MALFORMED)?;
            let scale = i8::try_from(significant_fraction_digits(text)).map_err(|_| INEXACT)?;
            (decimal(Value::Float(double, None), scale)? == scaled(text, scale)?)
                .then_some(double)
                .ok_or(INEXACT)
        }
        _ => Err(Refusal::Type),
    }
}

/// Returns a number in units of `10^-scale`.
fn decimal(value: Value<'_>, scale: i8) -> Result<i128, Refusal> {
    match value {
        Value::Integer(number) => shifted(number.into(), scale.into()),
        Value::Decimal(text) | Value::Text(text) | Value::Float(_, Some(text)) => scaled(text, scale),
        Value::Float(number, None) if number.fract() == 0.0 && number.abs() < 1e38 => {
            shifted(number as i128, scale.into())
        }
        // The shortest digits that identify the double, as in JSON.
        Value::Float(number, None) => scaled(&format!("{number:e}"), scale),
        _ => Err(Refusal::Type),
    }
}

/// Returns a number of up to 76 digits in units of `10^-scale`.
pub fn wide_decimal(value: Value<'_>, precision: u8, scale: i8) -> Result<i256, Refusal> {
    let text = match value {
        Value::Integer(number) => number.to_string(),
        Value::Float(number, None) => number.to_string(),
        Value::Decimal(text) | Value::Text(text) | Value::Float(_, Some(text)) => text.to_owned(),
        _ => return Err(Refusal::Type),
    };
    let (sign, digits, exponent) = digits_of(&text)?;
    let mut digits = digits.skip_while(|digit| *digit == 0).collect::<Vec<_>>();
    let ten = i256::from_i128(10);
    let mut shift = exponent + i64::from(scale);
    while digits.pop_if(|digit| *digit == 0).is_some() {
        shift += 1;
    }
    if digits.is_empty() {
        return Ok(i256::ZERO);
    }
    let zeros = usize::try_from(shift).map_err(|_| INEXACT)?;
    if digits.len().saturating_add(zeros) > precision.into() {
        return Err(INEXACT);
    }
    let mut digits = digits.into_iter().chain(std::iter::repeat_n(0, zeros));
    let add = |units: i256, digit| units.checked_mul(ten)?.checked_add(i256::from_i128(sign * digit));
    digits.try_fold(i256::ZERO, add).ok_or(INEXACT)
}

/// Parses digits with an optional sign, point and exponent. Returns the sign, the digits and their power of ten.
fn digits_of(text: &str) -> Result<(i128, impl Iterator<Item = i128>, i64), Refusal> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, unsigned) = number.strip_prefix('-').map_or((1, number), |unsigned| (-1, unsigned));
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits = whole.bytes().chain(fraction.bytes());
    if whole.is_empty() || !digits.clone().all(|digit| digit.is_ascii_digit()) {
        return Err(MALFORMED);
    }
    let exponent = i64::from(exponent.parse::<i32>().map_err(|_| MALFORMED)?);
    let places = i64::try_from(fraction.len()).map_err(|_| INEXACT)?;
    Ok((sign, digits.map(|digit| i128::from(digit - b'0')), exponent - places))
}

/// Returns the digits that a number needs before and after the point.
pub fn digit_counts(value: Value<'_>) -> Option<(i64, i64)> {
    let count = |text: &str| {
        let (_, digits, exponent) = digits_of(text).ok()?;
        let digits = i64::try_from(digits.skip_while(|digit| *digit == 0).count()).ok()?;
        Some(((digits + exponent).max(0), (-exponent).max(0)))
    };
    match value {
        Value::Decimal(text) | Value::Text(text) | Value::Float(_, Some(text)) => count(text),
        Value::Integer(number) => count(&number.to_string()),
        Value::Float(number, None) => count(&format!("{number:e}")),
        _ => None,
    }
}

/// Returns the number of a text in units of `10^-scale`.
fn scaled(text: &str, scale: i8) -> Result<i128, Refusal> {
    let (sign, mut digits, exponent) = digits_of(text)?;
    let units = digits.try_fold(0_i128, |units, digit| units.checked_mul(10)?.checked_add(digit));
    shifted(sign * units.ok_or(INEXACT)?, exponent + i64::from(scale))
}

/// Multiplies by `10^shift`.
fn shifted(number: i128, shift: i64) -> Result<i128, Refusal> {
    if number == 0 {
        return Ok(0);
    }
    let factor = u32::try_from(shift.unsigned_abs()).ok().and_then(|power| 10_i128.checked_pow(power));
    match factor.ok_or(INEXACT)? {
        factor if shift >= 0 => number.checked_mul(factor).ok_or(INEXACT),
        divisor => (number % divisor == 0).then_some(number / divisor).ok_or(INEXACT),
    }
}

pub fn nanos_per(unit: TimeUnit) -> i128 {
    match unit {
        TimeUnit::Second => SECOND_NANOS,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1000,
        TimeUnit::Nanosecond => 1,
    }
}

fn in_unit(nanos: i128, unit: TimeUnit) -> Result<i128, Refusal> {
    let count = nanos / nanos_per(unit);
    (count * nanos_per(unit) == nanos && i64::try_from(count).is_ok()).then_some(count).ok_or(INEXACT)
}

/// Returns the text of a label that is not valid for its type, such as `{"$date": "soon"}`. As in a typed row, it is a
/// string.
pub fn invalid_label_text(value: Value<'_>) -> Option<&str> {
    let (text, refusal) = match value {
        Value::Date(text) => (text, date(value).err()),
        Value::Time(text) => (text, time(value).err()),
        Value::Timestamp(text) => (text, timestamp(value, true).err()),
        Value::Interval(text) => (text, interval(value).err()),
        Value::Binary(text) => (text, BASE64_STANDARD.decode(text).err().map(|_| MALFORMED)),
        _ => return None,
    };
    (refusal == Some(MALFORMED) || refusal == Some(NO_ZONE)).then_some(text)
}

/// Returns the days since 1970.
fn date(value: Value<'_>) -> Result<i128, Refusal> {
    let (Value::Date(text) | Value::Timestamp(text) | Value::Text(text)) = value else {
        return Err(Refusal::Type);
    };
    match (text.parse::<NaiveDate>(), value) {
        (Ok(date), Value::Date(_) | Value::Text(_)) => {
            Ok((date - DateTime::UNIX_EPOCH.date_naive()).num_days().into())
        }
        (_, Value::Date(_)) => Err(MALFORMED),
        // JavaScript has no type for a date, and stores its midnight.
        _ => match timestamp(value, true).map_err(|_| MALFORMED)? {
            nanos if nanos % DAY_NANOS == 0 => Ok(nanos / DAY_NANOS),
            _ => Err(Refusal::Value("is not at midnight UTC")),
        },
    }
}

/// Returns the nanoseconds since midnight.
fn time(value: Value<'_>) -> Result<i128, Refusal> {
    let (Value::Time(text) | Value::Text(text)) = value else { return Err(Refusal::Type) };
    check_digits(text, 9)?;
    let time: NaiveTime = text.parse().map_err(|_| MALFORMED)?;
    let nanos = i128::from(time.num_seconds_from_midnight()) * SECOND_NANOS + i128::from(time.nanosecond());
    // A leap second at the end of the day.
    (nanos < DAY_NANOS).then_some(nanos).ok_or(INEXACT)
}

/// Returns the nanoseconds since 1970.
fn timestamp(value: Value<'_>, has_zone: bool) -> Result<i128, Refusal> {
    let (Value::Timestamp(text) | Value::Text(text)) = value else { return Err(Refusal::Type) };
    check_digits(text, 9)?;
    // The first parser is faster. The second also accepts years beyond 9999.
    let zoned = || DateTime::parse_from_rfc3339(text).map(|time| time.to_utc()).or_else(|_| text.parse());
    let naive = || {
        let time = text.parse().or_else(|_| NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M:%S%.f"));
        time.map(|time: NaiveDateTime| time.and_utc())
    };
    let time: DateTime<Utc> = match if has_zone { zoned() } else { naive() } {
        Ok(time) => time,
        Err(_) if naive().is_ok() => return Err(NO_ZONE),
        Err(_) if zoned().is_ok() => return Err(Refusal::Value("has a time zone")),
        Err(_) => return Err(MALFORMED),
    };
    Ok(i128::from(time.timestamp()) * SECOND_NANOS + i128::from(time.timestamp_subsec_nanos()))
}

fn interval(value: Value<'_>) -> Result<Interval, Refusal> {
    let (Value::Interval(text) | Value::Text(text)) = value else { return Err(Refusal::Type) };
    check_digits(text, 6)?;
    text.parse().map_err(|_| MALFORMED)
}

/// The parsers ignore the digits beyond their precision.
fn check_digits(text: &str, precision: usize) -> Result<(), Refusal> {
    (significant_fraction_digits(text) <= precision).then_some(()).ok_or(INEXACT)
}
