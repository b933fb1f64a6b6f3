//! Writes column values as JSON. The snapshot and the binlog both go through here, so their values are the same.

use super::{binary_json, column::Kind, decimal, moment::Moment, wire::Input};
use crate::json;
use base64::{prelude::BASE64_STANDARD, write::EncoderWriter};
use serde::de::IgnoredAny;
use std::{
    io::Write as _,
    net::{Ipv4Addr, Ipv6Addr},
};

/// The value of one column in one row.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Cell<'a> {
    /// The row image does not have the column.
    Absent,
    Null,
    Signed(i64),
    Unsigned(u64),
    Float(f32),
    Double(f64),
    Moment(Moment),
    /// A string in the column's character set, or the text of a decimal.
    Bytes(&'a [u8]),
    BinaryDecimal(&'a [u8]),
    BinaryJson(&'a [u8]),
}

impl Cell<'_> {
    /// Appends a value other than text, which its character set writes. Returns `None` if it is not a value of `kind`.
    pub fn write(self, kind: &Kind, text: &mut Vec<u8>) -> Option<()> {
        match (self, kind) {
            (Cell::Null, _) => text.extend_from_slice(b"null"),
            (Cell::Signed(number), Kind::Enum(_) | Kind::Set(_)) => {
                Cell::Unsigned(number as u64).write(kind, text)?
            }
            // The index 0 stands for an invalid value, which the server shows as an empty string.
            (Cell::Unsigned(0), Kind::Enum(_)) => json::string(text, ""),
            (Cell::Unsigned(index), Kind::Enum(labels)) => {
                json::string(text, labels.get(index as usize - 1)?)
            }
            (Cell::Unsigned(members), Kind::Set(labels)) => set(members, labels, text)?,
            (Cell::Signed(number), _) => serde_json::to_writer(text, &number).ok()?,
            (Cell::Unsigned(number), _) => serde_json::to_writer(text, &number).ok()?,
            (Cell::Float(number), _) if number.is_finite() => serde_json::to_writer(text, &number).ok()?,
            (Cell::Double(number), _) if number.is_finite() => serde_json::to_writer(text, &number).ok()?,
            (Cell::Moment(moment), _) => time(&moment, kind, text)?,
            (Cell::Bytes(bytes), _) => string(bytes, kind, text)?,
            (Cell::BinaryDecimal(bytes), Kind::Decimal { precision, scale }) => {
                decimal::write(bytes, *precision, *scale, text)?;
            }
            (Cell::BinaryJson(bytes), Kind::Json) => binary_json::write(bytes, text)?,
            _ => return None,
        }
        Some(())
    }
}

fn set(members: u64, labels: &[String], text: &mut Vec<u8>) -> Option<()> {
    if members == 0 {
        json::string(text, "");
    }
    for (count, index) in (0..64).filter(|index| members >> index & 1 == 1).enumerate() {
        // Each label is written as a string, and a comma replaces the two quotes between neighbours.
        let start = text.len() - usize::from(count > 0);
        text.truncate(start);
        json::string(text, labels.get(index)?);
        if count > 0 {
            text[start] = b',';
        }
    }
    Some(())
}

fn time(moment: &Moment, kind: &Kind, text: &mut Vec<u8>) -> Option<()> {
    text.push(b'"');
    match kind {
        Kind::Date => moment.write_date(text),
        Kind::Time(places) => moment.write_time(*places, text),
        Kind::DateTime(places) | Kind::Timestamp(places) => {
            moment.write_date(text);
            text.push(b'T');
            moment.write_time(*places, text);
            if matches!(kind, Kind::Timestamp(_)) {
                text.push(b'Z');
            }
        }
        _ => return None,
    }
    text.push(b'"');
    Some(())
}

fn string(bytes: &[u8], kind: &Kind, text: &mut Vec<u8>) -> Option<()> {
    match kind {
        Kind::Bytes { padded_to } => {
            text.push(b'"');
            let mut encoder = EncoderWriter::new(text, &BASE64_STANDARD);
            encoder.write_all(bytes).ok()?;
            encoder.write_all([0; 255].get(..padded_to.saturating_sub(bytes.len()))?).ok()?;
            encoder.finish().ok()?.push(b'"');
        }
        Kind::Decimal { .. } => {
            // ZEROFILL adds zeros that JSON does not allow.
            let zeros = bytes.windows(2).take_while(|pair| matches!(pair, [b'0', b'0'..=b'9'])).count();
            bytes.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-')).then_some(())?;
            text.extend_from_slice(&bytes[zeros..]);
        }
        Kind::Bit(_) => serde_json::to_writer(text, &Input(bytes).big(bytes.len())?).ok()?,
        Kind::Json => document(str::from_utf8(bytes).ok()?, text),
        Kind::Uuid => {
            let number = u128::from_be_bytes(padded(bytes)?);
            let [a, b, c, d, e] = [(96, 32), (80, 16), (64, 16), (48, 16), (0, 48)]
                .map(|(shift, bits)| number >> shift & ((1_u128 << bits) - 1));
            write!(text, "\"{a:08x}-{b:04x}-{c:04x}-{d:04x}-{e:012x}\"").ok()?;
        }
        Kind::Inet4 => write!(text, "\"{}\"", Ipv4Addr::from(padded::<4>(bytes)?)).ok()?,
        Kind::Inet6 => write!(text, "\"{}\"", Ipv6Addr::from(padded::<16>(bytes)?)).ok()?,
        _ => return None,
    }
    Some(())
}

/// Restores the trailing zero bytes that the binlog omits.
fn padded<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    let mut array = [0; N];
    array.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some(array)
}

/// Appends JSON text without its white space. MariaDB can store text that is not JSON, which becomes a string.
fn document(document: &str, text: &mut Vec<u8>) {
    if serde_json::from_str::<IgnoredAny>(document).is_err() {
        return json::string(text, document);
    }
    let mut is_in_string = false;
    let mut is_escaped = false;
    text.extend(document.bytes().filter(|byte| {
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_in_string || !byte.is_ascii_whitespace()
    }));
}
