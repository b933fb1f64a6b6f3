//! Encodes scalars as the content of a `google.protobuf.Value`.

use super::wire::{nested, text};
use crate::sql_value::Value;
use chrono::{DateTime, Datelike as _, Timelike as _, Utc};
use std::io::Write as _;

/// Numbers and the types that JSON lacks get a type label.
pub(super) fn write_scalar(out: &mut Vec<u8>, value: &Value<'_>) {
    match value {
        Value::Boolean(value) => out.extend_from_slice(&[4 << 3, u8::from(*value)]),
        Value::Text(value) => text(out, 3, value),
        Value::Integer(value) => write_integer(out, *value),
        _ => match value.label() {
            Some(label) => nested(out, 5, |out| {
                nested(out, 1, |out| {
                    text(out, 1, label);
                    nested(out, 2, |out| nested(out, 3, |out| write_number(out, value)));
                });
            }),
            None => out.extend_from_slice(&[1 << 3, 0]),
        },
    }
}

/// Fast path for `{"$numberLong": "7"}`, the most common value in results.
pub(super) fn write_integer(out: &mut Vec<u8>, value: i64) {
    let mut digits = itoa::Buffer::new();
    let digits = digits.format(value).as_bytes();
    out.extend_from_slice(&integer_front(digits.len()));
    out.extend_from_slice(digits);
}

/// The bytes that precede the text of a labelled integer.
#[inline(always)]
pub(super) fn integer_front(text_length: usize) -> [u8; 21] {
    let mut front = *b"\x2a\x13\x0a\x11\x0a\x0b$numberLong\x12\x02\x1a\x00";
    // Patch the lengths of the Struct, its entry, the entry's value and its string. All of them end with the text.
    for offset in [1, 3, 18, 20] {
        front[offset] += text_length as u8;
    }
    front
}

fn write_number(out: &mut Vec<u8>, value: &Value<'_>) {
    // Writing into memory does not fail.
    let _ = match value {
        Value::Float(number) => match value.as_integer() {
            Some(integer) => serde_json::to_writer(out, &integer),
            None => serde_json::to_writer(out, number),
        },
        Value::Timestamp(time) if write_timestamp(out, time).is_some() => Ok(()),
        Value::Decimal(number) => return number.write_text(|part| out.extend_from_slice(part.as_bytes())),
        Value::Date(date) => write!(out, "{date}").map_err(serde_json::Error::io),
        other => {
            out.extend_from_slice(other.to_text().as_bytes());
            Ok(())
        }
    };
}

/// Fast path for the text of a timestamp. It writes nothing for a leap second or a year without four digits.
fn write_timestamp(out: &mut Vec<u8>, time: &DateTime<Utc>) -> Option<()> {
    let time = time.naive_utc();
    let year = u32::try_from(time.year()).ok().filter(|year| *year <= 9999)?;
    let nanos = Some(time.nanosecond()).filter(|nanos| *nanos < 1_000_000_000 && nanos % 1000 == 0)?;
    let micros = nanos / 1000;
    let mut text = *b"0000-00-00T00:00:00.000000";
    for (offset, pair) in [
        (0, year / 100),
        (2, year % 100),
        (5, time.month()),
        (8, time.day()),
        (11, time.hour()),
        (14, time.minute()),
        (17, time.second()),
        (20, micros / 10_000),
        (22, micros / 100 % 100),
        (24, micros % 100),
    ] {
        text[offset] += (pair / 10) as u8;
        text[offset + 1] += (pair % 10) as u8;
    }
    let length = match (micros, micros % 1000) {
        (0, _) => 19,
        (_, 0) => 23,
        _ => 26,
    };
    out.extend_from_slice(&text[..length]);
    out.push(b'Z');
    Some(())
}

#[inline(always)]
pub(super) fn write_double(out: &mut Vec<u8>, number: f64) {
    let mut field = [2 << 3 | 1; 9];
    field[1..].copy_from_slice(&number.to_le_bytes());
    out.extend_from_slice(&field);
}
