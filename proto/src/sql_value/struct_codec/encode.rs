//! Encodes values and JSON text as the fields of a Struct.

use super::json_scanner::{MAX_SHORT_FRACTION, Scanner, Token, is_long_number};
use super::wire::{begin_member, bytes, field_len, nested, text};
use crate::sql_value::Value;
use crate::sql_value::number::MAX_EXACT;
use crate::structure::MAX_DEPTH;
use chrono::{DateTime, Datelike as _, Timelike as _, Utc};
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::fmt;
use std::io::Write as _;

/// Writes one field of a Struct. Numbers and non-JSON types get a type label.
///
/// # Errors
/// The value is nested too deep.
#[inline]
pub fn write_field(out: &mut Vec<u8>, name: &str, value: &Value<'_>) -> Result<(), serde_json::Error> {
    // The lengths of the most common values are known in advance, so nothing is patched or moved.
    match value {
        Value::Integer(value) => {
            let mut digits = itoa::Buffer::new();
            let digits = digits.format(*value).as_bytes();
            let front = integer_front(digits.len());
            begin_member(out, name.as_bytes(), front.len() + digits.len());
            out.extend_from_slice(&front);
            out.extend_from_slice(digits);
        }
        Value::Text(value) => {
            begin_member(out, name.as_bytes(), field_len(value.len()));
            text(out, 3, value);
        }
        _ => return write_any_member(out, name, value),
    }
    Ok(())
}

fn write_any_member(out: &mut Vec<u8>, name: &str, value: &Value<'_>) -> Result<(), serde_json::Error> {
    nested(out, 1, |out| {
        text(out, 1, name);
        nested(out, 2, |out| match value {
            Value::Json(json) => write_json(out, json, Form::Stored),
            Value::Bytes(_) => write_json(out, &value.to_json(), Form::Stored),
            scalar => {
                write_scalar(out, scalar);
                Ok(())
            }
        })
    })
}

/// Like [`write_field`], in the form that clients store: a number has a label only if it needs one.
///
/// # Errors
/// The value is nested too deep.
pub fn write_plain_field(out: &mut Vec<u8>, name: &str, value: &Value<'_>) -> Result<(), serde_json::Error> {
    nested(out, 1, |out| {
        text(out, 1, name);
        nested(out, 2, |out| match value {
            Value::Json(_) | Value::Bytes(_) => write_json(out, &value.to_json(), Form::Read),
            scalar => {
                Form::Read.write(out, scalar);
                Ok(())
            }
        })
    })
}

fn write_json(out: &mut Vec<u8>, json: &str, form: Form) -> Result<(), serde_json::Error> {
    let start = out.len();
    let mut scanner = Scanner::new(json.as_bytes());
    if write_scanned_tree(out, &mut scanner, 0, form).is_some() {
        return Ok(());
    }
    out.truncate(start);
    Tree { out, depth: 0, form }.deserialize(&mut serde_json::Deserializer::from_str(json))
}

fn write_scalar(out: &mut Vec<u8>, value: &Value<'_>) {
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
fn write_integer(out: &mut Vec<u8>, value: i64) {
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

/// Encodes the fields of a JSON object, which need not be canonical.
///
/// # Errors
/// The text is not a JSON object, or is nested too deeply. Nothing is written in that case.
pub fn write_object_of_text(out: &mut Vec<u8>, json: &[u8]) -> Result<(), serde_json::Error> {
    write_members(out, json, Form::Stored, &|_| true).map(drop)
}

/// Encodes only the wanted fields of a JSON object. Unlike those of results, its numbers have no labels.
/// Returns whether a number may have lost digits.
///
/// # Errors
/// As [`write_object_of_text`].
pub fn write_wanted(
    out: &mut Vec<u8>,
    json: &[u8],
    is_wanted: &impl Fn(&[u8]) -> bool,
) -> Result<bool, serde_json::Error> {
    write_members(out, json, Form::Read, is_wanted)
}

#[inline(always)]
fn write_members(
    out: &mut Vec<u8>,
    json: &[u8],
    form: Form,
    is_wanted: &impl Fn(&[u8]) -> bool,
) -> Result<bool, serde_json::Error> {
    let start = out.len();
    let mut scanner = Scanner::new(json);
    if write_scanned_fields(out, &mut scanner, 0, form, is_wanted).and_then(|()| scanner.end()).is_some() {
        return Ok(scanner.has_long_number);
    }
    out.truncate(start);
    write_parsed(out, json, form, is_wanted).map(|()| true)
}

#[inline(always)]
fn write_scanned_fields(
    out: &mut Vec<u8>,
    scanner: &mut Scanner<'_>,
    depth: usize,
    form: Form,
    is_wanted: &impl Fn(&[u8]) -> bool,
) -> Option<()> {
    scanner.fields(|scanner, name| {
        if !is_wanted(name) {
            return scanner.skip_value();
        }
        nested(out, 1, |out| {
            bytes(out, 1, name);
            nested(out, 2, |out| write_scanned(out, scanner, depth, form))
        })
    })
}

/// Writes the next value as the content of a `google.protobuf.Value`.
#[inline(always)]
fn write_scanned(out: &mut Vec<u8>, scanner: &mut Scanner<'_>, depth: usize, form: Form) -> Option<()> {
    match scanner.token()? {
        Token::Null => write_scalar(out, &Value::Null),
        Token::Boolean(value) => write_scalar(out, &Value::Boolean(value)),
        Token::Integer(value) => form.write_integer(out, value),
        Token::Fraction(text) => {
            scanner.has_long_number |= text.len() > MAX_SHORT_FRACTION;
            form.write(out, &Value::of_number(std::str::from_utf8(text).ok()?.parse().ok()?))
        }
        Token::Text(text) => bytes(out, 3, text),
        Token::Rare(json) => {
            scanner.has_long_number |= is_long_number(json);
            Tree { out, depth, form }.deserialize(&mut serde_json::Deserializer::from_str(json)).ok()?
        }
        Token::Object | Token::Array => write_scanned_tree(out, scanner, depth, form)?,
    }
    Some(())
}

/// Like [`write_scanned`], for an object or an array.
#[inline(never)]
fn write_scanned_tree(out: &mut Vec<u8>, scanner: &mut Scanner<'_>, depth: usize, form: Form) -> Option<()> {
    let depth = deeper::<serde_json::Error>(depth).ok()?;
    match scanner.token()? {
        Token::Object => nested(out, 5, |out| write_scanned_fields(out, scanner, depth, form, &|_| true)),
        Token::Array => nested(out, 6, |out| {
            scanner.elements(|scanner| nested(out, 1, |out| write_scanned(out, scanner, depth, form)))
        }),
        _ => None,
    }
}

/// Like [`write_members`], with the full parser.
#[cold]
pub(super) fn write_parsed(
    out: &mut Vec<u8>,
    json: &[u8],
    form: Form,
    is_wanted: &dyn Fn(&[u8]) -> bool,
) -> Result<(), serde_json::Error> {
    let start = out.len();
    let members = Fields { out, depth: 0, form, is_wanted };
    // Validating the whole text as UTF-8 once is faster than validating each string.
    let written = match std::str::from_utf8(json) {
        Ok(json) => members.of_whole(serde_json::Deserializer::from_str(json)),
        Err(_) => members.of_whole(serde_json::Deserializer::from_slice(json)),
    };
    if written.is_err() {
        out.truncate(start);
    }
    written
}

/// How JSON is written.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// Numbers have type labels.
    Stored,
    /// For in-process use and for clients. Numbers have no label unless they would lose precision, because labels are
    /// expensive.
    Read,
}

impl Form {
    fn write(self, out: &mut Vec<u8>, value: &Value<'_>) {
        match (self, value) {
            (_, Value::Integer(value)) => self.write_integer(out, *value),
            (Form::Read, Value::Float(value)) => write_double(out, *value),
            _ => write_scalar(out, value),
        }
    }

    #[inline(always)]
    fn write_integer(self, out: &mut Vec<u8>, value: i64) {
        match self {
            Form::Read if value.unsigned_abs() <= MAX_EXACT => write_double(out, value as f64),
            _ => write_integer(out, value),
        }
    }
}

#[inline(always)]
fn write_double(out: &mut Vec<u8>, number: f64) {
    let mut field = [2 << 3 | 1; 9];
    field[1..].copy_from_slice(&number.to_le_bytes());
    out.extend_from_slice(&field);
}

/// Writes JSON as the content of a `google.protobuf.Value`.
struct Tree<'a> {
    out: &'a mut Vec<u8>,
    depth: usize,
    form: Form,
}

impl<'de> DeserializeSeed<'de> for Tree<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Tree<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.form.write(self.out, &Value::Null);
        Ok(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.form.write(self.out, &Value::Boolean(value));
        Ok(())
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.form.write(self.out, &Value::Integer(value));
        Ok(())
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.form.write(self.out, &Value::of_unsigned(value));
        Ok(())
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.form.write(self.out, &Value::of_number(value));
        Ok(())
    }

    fn visit_str<E>(self, value: &str) -> Result<(), E> {
        self.form.write(self.out, &Value::text(value));
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let depth = deeper(self.depth)?;
        let form = self.form;
        nested(self.out, 6, |out| {
            while nested(out, 1, |out| elements.next_element_seed(Tree { out, depth, form }))?.is_some() {}
            // Remove the empty element that was opened after the last one.
            out.truncate(out.len() - 2);
            Ok(())
        })
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<(), A::Error> {
        let depth = deeper(self.depth)?;
        let form = self.form;
        nested(self.out, 5, |out| Fields { out, depth, form, is_wanted: &|_| true }.visit_map(members))
    }
}

/// Writes a JSON object as the content of a `google.protobuf.Struct`.
struct Fields<'a> {
    out: &'a mut Vec<u8>,
    depth: usize,
    form: Form,
    is_wanted: &'a dyn Fn(&[u8]) -> bool,
}

impl Fields<'_> {
    /// Encodes an object and rejects trailing input.
    fn of_whole<'de>(
        self,
        mut json: serde_json::Deserializer<impl serde_json::de::Read<'de>>,
    ) -> Result<(), serde_json::Error> {
        self.deserialize(&mut json)?;
        json.end()
    }
}

impl<'de> DeserializeSeed<'de> for Fields<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Fields<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let Fields { out, depth, form, is_wanted } = self;
        loop {
            let start = out.len();
            let is_there = nested(out, 1, |out| match members.next_key_seed(Name { out, is_wanted })? {
                Some(true) => nested(out, 2, |out| members.next_value_seed(Tree { out, depth, form }))
                    .map(|()| Some(true)),
                Some(false) => members.next_value::<IgnoredAny>().map(|_| Some(false)),
                None => Ok(None),
            });
            match is_there? {
                Some(true) => {}
                Some(false) => out.truncate(start),
                None => {
                    out.truncate(start);
                    return Ok(());
                }
            }
        }
    }
}

/// Writes a field name if it is wanted, and returns whether it is.
struct Name<'a> {
    out: &'a mut Vec<u8>,
    is_wanted: &'a dyn Fn(&[u8]) -> bool,
}

impl<'de> DeserializeSeed<'de> for Name<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<bool, D::Error> {
        json.deserialize_str(self)
    }
}

impl Visitor<'_> for Name<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<bool, E> {
        let is_wanted = (self.is_wanted)(name.as_bytes());
        if is_wanted {
            text(self.out, 1, name);
        }
        Ok(is_wanted)
    }
}

/// Increments the depth, up to the limit that clients can read.
fn deeper<E: serde::de::Error>(depth: usize) -> Result<usize, E> {
    match depth + 1 {
        depth @ ..MAX_DEPTH => Ok(depth),
        _ => Err(E::custom(format_args!("nested deeper than {MAX_DEPTH} levels"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_with_known_lengths_have_the_general_encoding() {
        let lengths = || (0..140).chain(16_370..16_390);
        let texts = lengths().map(|length| Value::text("v".repeat(length)));
        for value in texts.chain([0, -7, i64::MIN, i64::MAX].map(Value::Integer)) {
            for name in lengths().map(|length| "n".repeat(length)) {
                let (mut direct, mut general) = (Vec::new(), Vec::new());
                write_field(&mut direct, &name, &value).unwrap();
                write_any_member(&mut general, &name, &value).unwrap();
                assert!(direct == general, "{} and {} bytes", name.len(), value.text_bytes());
            }
        }
    }
}
