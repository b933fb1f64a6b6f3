//! Binary encoding of values that keeps their exact type, such as the FLOAT 7.0 and the DECIMAL 1.50.
//!
//! It extends `state_codec`, which stores a whole FLOAT as an INTEGER. The format is stored and must never change.

use crate::state::state_codec::{self, signed, write_signed};
use crate::values::Value;
use crate::values::number::finite;
use chrono::{DateTime, SubsecRound as _};

/// A type tag that `state_codec` does not use.
const WHOLE_FLOAT: u8 = 0x80;

pub(crate) fn write(out: &mut Vec<u8>, value: &Value<'_>) {
    match value {
        Value::Float(_) if value.as_integer().is_some() => {
            out.push(WHOLE_FLOAT);
            write_signed(out, value.as_integer().unwrap_or_default());
        }
        _ => state_codec::write_exact(out, value),
    }
}

/// Removes what this encoding does not keep: nanoseconds, and the leap second of a timestamp.
#[inline]
pub(crate) fn normalize(value: &mut Value<'_>) {
    match value {
        Value::Time(time) => *time = time.trunc_subsecs(6),
        Value::Timestamp(time)
            if time.timestamp_subsec_nanos() != time.timestamp_subsec_micros() % 1_000_000 * 1000 =>
        {
            *time = DateTime::from_timestamp_micros(time.timestamp_micros()).unwrap_or(*time);
        }
        _ => {}
    }
}

/// Decodes a value from the front of `rest`. Returns `None` if it is malformed.
pub(crate) fn read<'a>(rest: &mut &'a [u8]) -> Option<Value<'a>> {
    match *rest {
        [WHOLE_FLOAT, after @ ..] => {
            *rest = after;
            Some(Value::Float(signed(rest)? as f64))
        }
        _ => state_codec::read(rest),
    }
}

/// Decodes values up to the end of `stored`.
pub(super) fn read_all(mut stored: &[u8]) -> Option<Vec<Value<'_>>> {
    let mut values = Vec::new();
    while !stored.is_empty() {
        values.push(read(&mut stored)?);
    }
    Some(values)
}

/// Writes two signed varints: the low 64 bits, and the multiple of 2^64 that remains.
pub(super) fn write_wide(out: &mut Vec<u8>, number: i128) {
    let low = number as i64;
    write_signed(out, low);
    write_signed(out, (number.wrapping_sub(low.into()) >> 64) as i64);
}

pub(super) fn wide(rest: &mut &[u8]) -> Option<i128> {
    let (low, high) = (signed(rest)?, signed(rest)?);
    Some((i128::from(high) << 64).wrapping_add(low.into()))
}

pub(super) fn write_float(out: &mut Vec<u8>, number: f64) {
    out.extend_from_slice(&number.to_le_bytes());
}

pub(super) fn float(rest: &mut &[u8]) -> Option<f64> {
    let (number, after) = rest.split_first_chunk()?;
    *rest = after;
    finite(f64::from_le_bytes(*number))
}
