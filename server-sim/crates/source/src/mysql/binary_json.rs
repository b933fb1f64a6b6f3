//! Converts MySQL's binary JSON to the text that the server prints for it, without white space.
//!
//! The client library's conversion builds a tree, and loses decimals and times. `json_binary.h` of MySQL describes the
//! format.

use super::{decimal, moment::Moment, wire::Input};
use crate::json;
use base64::{Engine as _, prelude::BASE64_STANDARD};

/// MySQL allows 100 levels.
const MAX_DEPTH: u8 = 128;
/// MySQL breaks Base64 into lines of 76 characters.
const BASE64_LINE_BYTES: usize = 57;

/// Appends a document. Returns `None` if it is malformed.
pub fn write(document: &[u8], text: &mut Vec<u8>) -> Option<()> {
    // A NOT NULL column without a value holds an empty document, which the server reads as null.
    let (kind, data) = document.split_first().unwrap_or((&4, &[0]));
    value(*kind, Input(data), 0, text)
}

fn value(kind: u8, mut input: Input<'_>, depth: u8, text: &mut Vec<u8>) -> Option<()> {
    match kind {
        0..=3 if depth < MAX_DEPTH => container(kind, input.0, depth + 1, text)?,
        4 => text.extend_from_slice(["null", "true", "false"].get(usize::from(input.byte()?))?.as_bytes()),
        5 => serde_json::to_writer(text, &(input.little(2)? as i16)).ok()?,
        7 => serde_json::to_writer(text, &(input.little(4)? as i32)).ok()?,
        9 => serde_json::to_writer(text, &(input.little(8)? as i64)).ok()?,
        6 | 8 | 10 => serde_json::to_writer(text, &input.little(1 << ((kind - 4) / 2))?).ok()?,
        11 => serde_json::to_writer(text, &f64::from_bits(input.little(8)?)).ok()?,
        12 => json::string(text, str::from_utf8(sized(input)?).ok()?),
        15 => opaque(input.byte()?, Input(sized(input)?), text)?,
        _ => return None,
    }
    Some(())
}

fn container(kind: u8, data: &[u8], depth: u8, text: &mut Vec<u8>) -> Option<()> {
    let is_object = kind < 2;
    let width = if kind & 1 == 0 { 2 } else { 4 };
    let mut entries = Input(data);
    let count = entries.size(width)?;
    let data = data.get(..entries.size(width)?)?;
    let mut keys = Input(entries.take(if is_object { count.checked_mul(width + 2)? } else { 0 })?);
    text.push(if is_object { b'{' } else { b'[' });
    for index in 0..count {
        if index > 0 {
            text.push(b',');
        }
        if is_object {
            let key = data.get(keys.size(width)?..)?.get(..keys.size(2)?)?;
            json::string(text, str::from_utf8(key).ok()?);
            text.push(b':');
        }
        let kind = entries.byte()?;
        let mut slot = Input(entries.take(width)?);
        let is_inline = matches!((kind, width), (4..=6, _) | (7 | 8, 4));
        value(kind, if is_inline { slot } else { Input(data.get(slot.size(width)?..)?) }, depth, text)?;
    }
    text.push(if is_object { b'}' } else { b']' });
    Some(())
}

/// Reads a string whose length has seven bits per byte.
fn sized(mut input: Input<'_>) -> Option<&[u8]> {
    let mut length = 0;
    for shift in (0..35).step_by(7) {
        let byte = input.byte()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return input.take(length);
        }
    }
    None
}

/// Appends a value of a SQL type that JSON lacks.
fn opaque(column_type: u8, mut input: Input<'_>, text: &mut Vec<u8>) -> Option<()> {
    if column_type == 246 {
        let precision = input.byte()?;
        let scale = input.byte()?;
        return decimal::write(input.0, precision, scale, text);
    }
    text.push(b'"');
    match column_type {
        10 => Moment::of_packed_date_time(input.little(8)?).write_date(text),
        11 => Moment::of_packed_time(input.little(8)? as i64).write_time(6, text),
        7 | 12 => {
            let moment = Moment::of_packed_date_time(input.little(8)?);
            moment.write_date(text);
            text.push(b' ');
            moment.write_time(6, text);
        }
        _ => {
            let lines: Vec<String> =
                input.0.chunks(BASE64_LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
            text.extend_from_slice(format!("base64:type{column_type}:{}", lines.join("\\n")).as_bytes());
        }
    }
    text.push(b'"');
    Some(())
}
