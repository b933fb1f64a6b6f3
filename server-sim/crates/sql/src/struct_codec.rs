//! Reads and writes the wire format of `google.protobuf.Struct` directly, without building the message.

use crate::number::MAX_EXACT;
use crate::value::{Value, quoted};
use hstreamdb_proto::structure::MAX_DEPTH;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// One field of a message.
pub(crate) enum Field<'a> {
    Bytes(&'a [u8]),
    Number(u64),
    Double(f64),
    Other,
}

/// Decodes one field from the front of a message.
// Without inlining, these calls take a quarter of a query's time.
#[inline(always)]
pub(crate) fn field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Field<'a>)> {
    let key = varint(rest)?;
    let length = match key & 7 {
        0 => return Some((key >> 3, Field::Number(varint(rest)?))),
        1 => 8,
        BYTES => usize::try_from(varint(rest)?).ok()?,
        5 => 4,
        _ => return None,
    };
    let (bytes, after) = rest.split_at_checked(length)?;
    *rest = after;
    let field = match (key & 7, bytes.first_chunk()) {
        (1, Some(double)) => Field::Double(f64::from_le_bytes(*double)),
        (BYTES, _) => Field::Bytes(bytes),
        _ => Field::Other,
    };
    Some((key >> 3, field))
}

/// The length-delimited wire type.
const BYTES: u64 = 2;

/// Decodes a varint from the front of `rest`.
// Not `prost::encoding::decode_varint`: that rejects a tenth byte with excess bits, which this accepts.
#[inline]
pub(crate) fn varint(rest: &mut &[u8]) -> Option<u64> {
    // Most take one byte.
    if let Some((byte @ ..=0x7f, after)) = rest.split_first() {
        *rest = after;
        return Some(u64::from(*byte));
    }
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, after) = rest.split_first()?;
        *rest = after;
        value |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Some(value);
        }
    }
    None
}

pub(crate) fn write_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Iterates over a Struct's field names and encoded values. Yields `None` for corrupt data.
pub(crate) fn members(fields: &[u8]) -> impl Iterator<Item = Option<(&str, &[u8])>> {
    entries(fields).map(|entry| entry.and_then(with_text))
}

/// Like [`members`], but does not check that names are UTF-8.
#[inline]
pub(crate) fn entries(fields: &[u8]) -> impl Iterator<Item = Option<(&[u8], &[u8])>> {
    Entries(fields)
}

struct Entries<'a>(&'a [u8]);

impl<'a> Iterator for Entries<'a> {
    type Item = Option<(&'a [u8], &'a [u8])>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        while !self.0.is_empty() {
            if let [0x0a, length @ ..=0x7f, rest @ ..] = self.0
                && let Some((found, rest)) = rest.split_at_checked(usize::from(*length))
            {
                self.0 = rest;
                return Some(entry(found));
            }
            match field(&mut self.0) {
                Some((1, Field::Bytes(found))) => return Some(entry(found)),
                Some(_) => {}
                None => {
                    self.0 = &[];
                    return Some(None);
                }
            }
        }
        None
    }
}

/// Name and value of an entry of a map.
pub(crate) fn member(found: &[u8]) -> Option<(&str, &[u8])> {
    entry(found).and_then(with_text)
}

fn with_text<'a>((name, value): (&'a [u8], &'a [u8])) -> Option<(&'a str, &'a [u8])> {
    Some((std::str::from_utf8(name).ok()?, value))
}

#[inline(always)]
fn entry(entry: &[u8]) -> Option<(&[u8], &[u8])> {
    // Almost all have a short name and a short value, in this order.
    if let [0x0a, length @ ..=0x7f, rest @ ..] = entry
        && let Some((name, [0x12, length @ ..=0x7f, value @ ..])) =
            rest.split_at_checked(usize::from(*length))
        && value.len() == usize::from(*length)
    {
        return Some((name, value));
    }
    any_entry(entry)
}

fn any_entry(mut entry: &[u8]) -> Option<(&[u8], &[u8])> {
    let (mut name, mut value) = (&entry[..0], &entry[..0]);
    while !entry.is_empty() {
        match field(&mut entry)? {
            (1, Field::Bytes(found)) => name = found,
            (2, Field::Bytes(found)) => value = found,
            _ => {}
        }
    }
    Some((name, value))
}

/// Reads a `google.protobuf.Value`.
#[inline(always)]
pub(crate) fn read(value: &[u8]) -> Option<Value<'_>> {
    // Fast path: a number.
    if let [0x11, number @ ..] = value
        && let Ok(number) = number.try_into()
    {
        return Some(Value::of_number(f64::from_le_bytes(number)));
    }
    // Fast path: a short string.
    if let [0x1a, length @ ..=0x7f, text @ ..] = value
        && text.len() == usize::from(*length)
    {
        return std::str::from_utf8(text).ok().map(Value::text);
    }
    read_within(value, 0)
}

fn read_within(mut value: &[u8], depth: usize) -> Option<Value<'_>> {
    let mut read = Value::Null;
    while !value.is_empty() {
        read = match field(&mut value)? {
            (1, _) => Value::Null,
            (2, Field::Double(number)) => Value::of_number(number),
            (3, Field::Bytes(text)) => Value::text(std::str::from_utf8(text).ok()?),
            (4, Field::Number(value)) => Value::Boolean(value != 0),
            (5, Field::Bytes(object)) => match labelled(object) {
                Some(value) => value,
                None => {
                    let mut text = String::new();
                    write_object(object, depth, &mut text)?;
                    Value::of_json(&text)?.into_owned()
                }
            },
            (6, Field::Bytes(mut list)) => {
                let mut text = String::from("[");
                while !list.is_empty() {
                    if let (1, Field::Bytes(element)) = field(&mut list)? {
                        if text.len() > 1 {
                            text.push(',');
                        }
                        write_json(element, depth, &mut text)?;
                    }
                }
                text.push(']');
                Value::Json(text.into())
            }
            _ => continue,
        };
    }
    Some(read)
}

/// The value of an object such as `{"$numberLong": "7"}`.
fn labelled(mut object: &[u8]) -> Option<Value<'static>> {
    let (1, Field::Bytes(entry)) = field(&mut object)? else { return None };
    let (label, mut value) = member(entry).filter(|(name, _)| object.is_empty() && name.starts_with('$'))?;
    let (3, Field::Bytes(text)) = field(&mut value)? else { return None };
    Value::of_label(label, std::str::from_utf8(text).ok()?)
}

/// Writes a value as canonical JSON.
fn write_json(value: &[u8], depth: usize, text: &mut String) -> Option<()> {
    // Allow one level more than clients write, for the type labels of numbers.
    let depth = Some(depth + 1).filter(|depth| *depth <= MAX_DEPTH + 1)?;
    read_within(value, depth)?.write_json(text);
    Some(())
}

fn write_object(object: &[u8], depth: usize, text: &mut String) -> Option<()> {
    let mut sorted = members(object).collect::<Option<Vec<_>>>()?;
    sorted.sort_by_key(|(name, _)| *name);
    text.push('{');
    for (index, (name, value)) in sorted.iter().enumerate() {
        // If a name occurs twice, the last value wins.
        if sorted.get(index + 1).is_some_and(|(next, _)| next == name) {
            continue;
        }
        if !text.ends_with('{') {
            text.push(',');
        }
        text.push_str(&quoted(name));
        text.push(':');
        write_json(value, depth, text)?;
    }
    text.push('}');
    Some(())
}

/// Writes a length-delimited field. `write` adds its content.
#[inline(always)]
pub(crate) fn nested<R>(out: &mut Vec<u8>, number: u8, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    out.push(number << 3 | BYTES as u8);
    sized(out, write)
}

/// Writes the output of `write` with a length prefix.
#[inline(always)]
pub(crate) fn sized<R>(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    let start = out.len();
    out.push(0);
    let result = write(out);
    let length = out.len() - start - 1;
    match u8::try_from(length) {
        Ok(length @ ..=127) => out[start] = length,
        _ => put_long_length(out, start, length),
    }
    result
}

#[inline(never)]
fn put_long_length(out: &mut Vec<u8>, at: usize, length: usize) {
    let mut varint = Vec::new();
    write_varint(&mut varint, length as u64);
    out.splice(at..=at, varint);
}

/// Writes a string field.
#[inline(always)]
pub(crate) fn text(out: &mut Vec<u8>, number: u8, text: &str) {
    out.push(number << 3 | BYTES as u8);
    write_varint(out, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

/// Writes one field of a Struct. Numbers and non-JSON types get a type label.
///
/// # Errors
/// The value is nested too deep.
pub(crate) fn write_member(
    out: &mut Vec<u8>,
    name: &str,
    value: &Value<'_>,
) -> Result<(), serde_json::Error> {
    nested(out, 1, |out| {
        text(out, 1, name);
        nested(out, 2, |out| match value {
            Value::Json(json) => parse(out, json),
            Value::Bytes(_) => parse(out, &value.to_json()),
            scalar => {
                write_scalar(out, scalar);
                Ok(())
            }
        })
    })
}

fn parse(out: &mut Vec<u8>, json: &str) -> Result<(), serde_json::Error> {
    Tree { out, depth: 0, form: Form::Stored }.deserialize(&mut serde_json::Deserializer::from_str(json))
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
    let mut front = *b"\x2a\x13\x0a\x11\x0a\x0b$numberLong\x12\x02\x1a\x00";
    // Patch the lengths of the Struct, its entry, the entry's value and its string. All of them end with the digits.
    for place in [1, 3, 18, 20] {
        front[place] += digits.len() as u8;
    }
    out.extend_from_slice(&front);
    out.extend_from_slice(digits);
}

fn write_number(out: &mut Vec<u8>, value: &Value<'_>) {
    // Writing into memory does not fail.
    let _ = match (value.as_integer(), value) {
        (Some(integer), _) => serde_json::to_writer(out, &integer),
        (None, Value::Float(value)) => serde_json::to_writer(out, value),
        (None, other) => {
            out.extend_from_slice(other.to_text().as_bytes());
            Ok(())
        }
    };
}

/// Encodes the fields of a JSON object, which need not be canonical.
///
/// # Errors
/// The text is not a JSON object, or is nested too deeply. Nothing is written in that case.
pub(crate) fn write_object_of_text(out: &mut Vec<u8>, json: &[u8]) -> Result<(), serde_json::Error> {
    write_members(out, json, Form::Stored)
}

/// Encodes only the wanted fields of a JSON object. The output is for in-process use and must not be stored.
///
/// # Errors
/// As [`write_object_of_text`].
pub(crate) fn write_wanted(
    out: &mut Vec<u8>,
    json: &[u8],
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<(), serde_json::Error> {
    write_members(out, json, Form::Read { is_wanted })
}

fn write_members(out: &mut Vec<u8>, json: &[u8], form: Form<'_>) -> Result<(), serde_json::Error> {
    let start = out.len();
    let members = Members { out, depth: 0, form };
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
enum Form<'a> {
    /// Numbers have type labels.
    Stored,
    /// For in-process use. Numbers have no label unless they would lose precision, because labels are expensive.
    Read {
        /// Selects the top-level fields to write.
        is_wanted: &'a dyn Fn(&str) -> bool,
    },
}

impl Form<'_> {
    fn write(self, out: &mut Vec<u8>, value: &Value<'_>) {
        let number = match (self, value) {
            (Form::Read { .. }, Value::Integer(value)) if value.unsigned_abs() <= MAX_EXACT => *value as f64,
            (Form::Read { .. }, Value::Float(value)) => *value,
            _ => return write_scalar(out, value),
        };
        out.push(2 << 3 | 1);
        out.extend_from_slice(&number.to_le_bytes());
    }
}

/// Writes JSON as the content of a `google.protobuf.Value`.
struct Tree<'a> {
    out: &'a mut Vec<u8>,
    depth: usize,
    form: Form<'a>,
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
        self.form.write(self.out, &i64::try_from(value).map_or(Value::Float(value as f64), Value::Integer));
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
        let (depth, form) = (deeper(self.depth)?, self.form);
        nested(self.out, 6, |out| {
            while nested(out, 1, |out| elements.next_element_seed(Tree { out, depth, form }))?.is_some() {}
            // Remove the empty element that was opened after the last one.
            out.truncate(out.len() - 2);
            Ok(())
        })
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<(), A::Error> {
        let (depth, form) = (deeper(self.depth)?, self.form);
        nested(self.out, 5, |out| Members { out, depth, form }.visit_map(members))
    }
}

/// Writes a JSON object as the content of a `google.protobuf.Struct`.
struct Members<'a> {
    out: &'a mut Vec<u8>,
    depth: usize,
    form: Form<'a>,
}

impl Members<'_> {
    /// Encodes an object and rejects trailing input.
    fn of_whole<'de>(
        self,
        mut json: serde_json::Deserializer<impl serde_json::de::Read<'de>>,
    ) -> Result<(), serde_json::Error> {
        self.deserialize(&mut json)?;
        json.end()
    }
}

impl<'de> DeserializeSeed<'de> for Members<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Members<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let Members { out, depth, form } = self;
        let is_wanted = match form {
            Form::Read { is_wanted } if depth == 0 => is_wanted,
            _ => &|_: &str| true,
        };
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
    is_wanted: &'a dyn Fn(&str) -> bool,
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
        let is_wanted = (self.is_wanted)(name);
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
    use hstreamdb_proto::structure::{Object, parse as struct_of};
    use proptest::prelude::*;
    use prost::Message as _;
    use prost_types::Struct;

    fn written(json: &str) -> Vec<u8> {
        let mut out = Vec::new();
        write_object_of_text(&mut out, json.as_bytes()).unwrap();
        out
    }

    fn as_json(fields: &[u8]) -> String {
        let mut text = String::new();
        write_object(fields, 0, &mut text).unwrap();
        text
    }

    #[test]
    fn objects_come_back_in_canonical_form() {
        let text = r#"{ "b": [1.0, {"z": null, "a": 2.5}, []], "a": {"$numberLong": "7"}, "long": "LONG", "n": 9007199254740993 }"#;
        let text = text.replace("LONG", &"ü".repeat(200));
        let canonical = r#"{"a":7,"b":[1,{"a":2.5,"z":null},[]],"long":"LONG","n":9007199254740993}"#;
        assert_eq!(as_json(&written(&text)), canonical.replace("LONG", &"ü".repeat(200)));
        let mut read = Vec::new();
        write_wanted(&mut read, text.as_bytes(), &|name| name != "long").unwrap();
        assert_eq!(as_json(&read), canonical.replace(r#""long":"LONG","#, ""));
    }

    #[test]
    fn what_clients_write_is_read_and_what_is_written_clients_read() {
        let text = r#"{"a":null,"b":true,"c":[1,[],{"d":"ü\n"},-2.5],"e":{},"g":9007199254740991}"#;
        assert_eq!(as_json(&struct_of(text).unwrap().encode_to_vec()), text);
        let ours = Struct::decode(written(r#"{"a":7,"b":[2.5]}"#).as_slice()).unwrap();
        assert_eq!(
            serde_json::to_string(&Object(&ours)).unwrap(),
            r#"{"a":{"$numberLong":"7"},"b":[{"$numberDouble":"2.5"}]}"#
        );
    }

    #[test]
    fn what_is_nested_too_deep_is_refused() {
        let nested = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
        let deepest = written(&nested(MAX_DEPTH));
        assert!(Struct::decode(deepest.as_slice()).is_ok());
        assert_eq!(as_json(&deepest), nested(MAX_DEPTH));
        let mut out = Vec::new();
        assert!(write_object_of_text(&mut out, nested(MAX_DEPTH + 1).as_bytes()).is_err());
        assert!(write_member(&mut out, "a", &Value::Json(nested(MAX_DEPTH - 1).into())).is_ok());
        assert_eq!(as_json(&out), nested(MAX_DEPTH));
        assert!(write_member(&mut out, "a", &Value::Json(nested(MAX_DEPTH).into())).is_err());
    }

    proptest! {
        #![proptest_config(hstream_testkit::sample::seeded())]

        #[test]
        fn short_ways_give_what_the_long_ones_give(name: Vec<u8>, number: f64, place: usize, byte: u8, is_damaged: bool, words: Option<String>) {
            let mut value = Vec::new();
            match words {
                Some(words) => text(&mut value, 3, &words),
                None => value = [&[0x11][..], &number.to_le_bytes()].concat(),
            }
            let mut found = Vec::new();
            nested(&mut found, 1, |out| out.extend_from_slice(&name));
            nested(&mut found, 2, |out| out.extend_from_slice(&value));
            if is_damaged {
                let place = place % found.len();
                found[place] = byte;
            }
            prop_assert_eq!(entry(&found), any_entry(&found));
            if let Some((_, value)) = entry(&found) {
                prop_assert_eq!(read(value), read_within(value, 0));
            }
        }

        #[test]
        fn integers_of_every_length_are_written_as_clients_write_their_label(number: i64, shift in 0..64) {
            let mut out = Vec::new();
            write_member(&mut out, "a", &Value::Integer(number >> shift)).unwrap();
            let theirs = struct_of(&format!(r#"{{"a":{{"$numberLong":"{}"}}}}"#, number >> shift)).unwrap();
            prop_assert_eq!(out, theirs.encode_to_vec());
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let _ = read(&bytes);
            members(&bytes).for_each(drop);
            let _ = write_object(&bytes, 0, &mut String::new());
        }
    }
}
