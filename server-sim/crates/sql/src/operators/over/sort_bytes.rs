//! Encodes sort keys so that comparing their bytes orders them as [`Direction::compare`] does.
//!
//! Equal values have equal encodings, and no encoding is a prefix of another, except before [`MORE_DIGITS`]. The format
//! is stored and must never change.

use crate::expressions::sort_key::Direction;
use crate::values::decimal::{Decimal, MAX_SCALE, NARROW_DIGITS, Rounding, Unrounded};
use crate::values::number::{MAX_EXACT, to_decimal, to_float};
use crate::values::{Value, json, midnight};
use chrono::Timelike as _;
use ethnum::I256;

/// The first byte of a value, in ascending order.
mod tag {
    pub(super) const ARRAY_END: u8 = 0;
    pub(super) const NULL_FIRST: u8 = 0;
    pub(super) const BOOLEAN: u8 = 1;
    pub(super) const NUMBER: u8 = 2;
    pub(super) const TIMESTAMP: u8 = 3;
    pub(super) const TIME: u8 = 4;
    pub(super) const INTERVAL: u8 = 5;
    pub(super) const TEXT: u8 = 6;
    pub(super) const BYTES: u8 = 7;
    pub(super) const ARRAY: u8 = 8;
    pub(super) const OBJECT: u8 = 9;
    pub(super) const NULL_LAST: u8 = 0xff;
}

/// The byte after a number's nearest float. It compares the number with that float.
const BELOW: u8 = 0;
const EXACT: u8 = 1;
const ABOVE: u8 = 2;

/// Precedes the digits beyond 28 places. The encodings of shorter numbers leave no gaps, so a longer number extends the
/// encoding of the one before it. These bytes exceed whatever else can follow there, which is at worst a run of NULLs.
const MORE_DIGITS: [u8; 64] = [0xff; 64];

pub(super) fn write(out: &mut Vec<u8>, value: &Value<'_>, direction: Direction) {
    if value.is_null() {
        return out.push(if direction.nulls_first { tag::NULL_FIRST } else { tag::NULL_LAST });
    }
    let start = out.len();
    ascending(out, value, direction.is_descending);
    if direction.is_descending {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

/// Encodes an integer without a tag.
pub(super) fn of_integer(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

pub(super) fn to_integer(bytes: [u8; 8]) -> i64 {
    i64::from_be_bytes(bytes) ^ i64::MIN
}

/// Writes bytes in ascending order. The caller inverts them if `is_inverted`.
fn ascending(out: &mut Vec<u8>, value: &Value<'_>, is_inverted: bool) {
    let mut tagged = |tag: u8, bytes: &[u8]| {
        out.push(tag);
        out.extend_from_slice(bytes);
    };
    match value {
        Value::Null => out.push(tag::NULL_LAST),
        Value::Boolean(value) => tagged(tag::BOOLEAN, &[u8::from(*value)]),
        Value::Integer(value) if value.unsigned_abs() <= MAX_EXACT => float(out, *value as f64, EXACT),
        Value::Integer(value) => decimal(out, (*value).into(), is_inverted),
        Value::Float(value) => float(out, *value, EXACT),
        Value::Decimal(value) => decimal(out, *value, is_inverted),
        Value::Date(date) => tagged(tag::TIMESTAMP, &of_integer(midnight(*date).timestamp_micros())),
        Value::Timestamp(time) => tagged(tag::TIMESTAMP, &of_integer(time.timestamp_micros())),
        Value::Time(time) => {
            tagged(tag::TIME, &time.num_seconds_from_midnight().to_be_bytes());
            out.extend_from_slice(&time.nanosecond().to_be_bytes());
        }
        Value::Interval(interval) => {
            tagged(tag::INTERVAL, &of_wide(interval.length_micros()));
            out.extend([interval.months, interval.days].into_iter().flat_map(|part| of_integer(part.into())));
        }
        Value::Text(text) => terminated(out, tag::TEXT, text.as_bytes()),
        Value::Bytes(bytes) => terminated(out, tag::BYTES, bytes),
        Value::Json(text) if text.starts_with('[') => {
            out.push(tag::ARRAY);
            json::elements(text).for_each(|element| {
                ascending(out, &Value::of_json(element).unwrap_or(Value::Null), is_inverted)
            });
            out.push(tag::ARRAY_END);
        }
        Value::Json(text) => terminated(out, tag::OBJECT, text.as_bytes()),
    }
}

fn of_wide(number: i128) -> [u8; 16] {
    (number ^ i128::MIN).to_be_bytes()
}

fn float(out: &mut Vec<u8>, number: f64, side: u8) {
    let bits = if number < 0.0 { !number.to_bits() } else { number.to_bits() | 1 << 63 };
    out.push(tag::NUMBER);
    out.extend_from_slice(&bits.to_be_bytes());
    out.push(side);
}

/// Writes the nearest float, and the exact digits if they differ from that float.
fn decimal(out: &mut Vec<u8>, number: Decimal, is_inverted: bool) {
    let nearest = to_float(number);
    // Only the floats beyond the largest and the smallest DECIMAL have no decimal form.
    let is_above = match to_decimal(nearest) {
        Some(exact) if exact == number => return float(out, nearest, EXACT),
        Some(exact) => number > exact,
        None => nearest < 0.0,
    };
    float(out, nearest, if is_above { ABOVE } else { BELOW });
    let short = number.round(NARROW_DIGITS, if is_inverted { Rounding::Ceiling } else { Rounding::Floor });
    let unit = 10_i128.pow(short.scale());
    let fraction = short.mantissa().rem_euclid(unit) * 10_i128.pow(NARROW_DIGITS - short.scale());
    out.extend_from_slice(&of_wide(short.mantissa().div_euclid(unit)));
    out.extend_from_slice(&of_wide(fraction));
    if short != number {
        out.extend(MORE_DIGITS.map(|byte| if is_inverted { !byte } else { byte }));
        let mantissa =
            I256::new(number.mantissa()).rem_euclid(I256::new(10).pow(number.scale() - NARROW_DIGITS));
        let rest = Unrounded { mantissa, scale: number.scale() };
        out.extend(rest.mantissa_at(MAX_SCALE, Rounding::Floor).to_be_bytes());
    }
}

/// Writes bytes with each 0 escaped as `0 1`, and `0 0` at the end.
fn terminated(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    for run in bytes.split(|byte| *byte == 0) {
        out.extend_from_slice(run);
        out.extend_from_slice(&[0, 1]);
    }
    out.pop();
    out.push(0);
}
