//! Decodes the values of a Struct.

use super::scalars::integer_front;
use super::wire::members;
use crate::label::{self, Label};
use crate::sql_value::number::whole;
use crate::sql_value::{Value, json};
use crate::structure::MAX_DEPTH;
use crate::structure::wire::number::{BOOL, FIRST_FIELD, LIST, NULL, NUMBER, OBJECT, TEXT};
use crate::structure::wire::{Field, entry, field, tag};

/// Reads a `google.protobuf.Value`.
#[inline(always)]
pub fn read(value: &[u8]) -> Option<Value<'_>> {
    let mut read = Value::Null;
    read_into(value, &mut read).map(|()| read)
}

/// Like [`read`], but writes the value in place. Moving it through an `Option` takes a sixth of a simple query's time.
#[inline(always)]
pub fn read_into<'a>(value: &'a [u8], slot: &mut Value<'a>) -> Option<()> {
    if let [tag::NUMBER, number @ ..] = value
        && let Ok(number) = number.try_into().map(f64::from_le_bytes)
    {
        match whole(number) {
            Some(integer) => *slot = Value::Integer(integer),
            None if number.is_finite() => *slot = Value::Float(number),
            None => *slot = Value::Null,
        }
    } else if let [tag::TEXT, length @ ..=0x7f, text @ ..] = value
        && text.len() == usize::from(*length)
    {
        *slot = Value::text(std::str::from_utf8(text).ok()?);
    } else if let Some(integer) = short_integer(value) {
        *slot = Value::Integer(integer);
    } else if let [tag::OBJECT, length @ ..=0x7f, object @ ..] = value
        && object.len() == usize::from(*length)
        && let Some(scalar) = labelled(object)
    {
        *slot = scalar;
    } else {
        *slot = read_within(value, 0)?;
    }
    Some(())
}

/// Fast path for `{"$numberLong": "7"}` with up to 18 digits, the most common value in results.
#[inline(always)]
fn short_integer(value: &[u8]) -> Option<i64> {
    let (front, text) = value.split_first_chunk()?;
    if !(1..=18).contains(&text.len()) || *front != integer_front(text.len()) {
        return None;
    }
    let (sign, digits) = match text {
        [b'-', digits @ ..] if !digits.is_empty() => (-1, digits),
        digits => (1, digits),
    };
    let add = |sum: i64, digit: &u8| digit.is_ascii_digit().then(|| sum * 10 + i64::from(digit - b'0'));
    Some(sign * digits.iter().try_fold(0, add)?)
}

pub(super) fn read_within(mut value: &[u8], depth: usize) -> Option<Value<'_>> {
    let mut read = Value::Null;
    while !value.is_empty() {
        read = match field(&mut value)? {
            (NULL, _) => Value::Null,
            (NUMBER, Field::Double(number)) => Value::of_number(number),
            (TEXT, Field::Bytes(text)) => Value::text(std::str::from_utf8(text).ok()?),
            (BOOL, Field::Number(value)) => Value::Boolean(value != 0),
            (OBJECT, Field::Bytes(object)) => match labelled(object) {
                Some(value) => value,
                None => {
                    let mut text = String::new();
                    write_object(object, depth, &mut text)?;
                    if text.starts_with("{\"$") {
                        Value::of_json(&text)?.into_owned()
                    } else {
                        Value::Json(text.into())
                    }
                }
            },
            (LIST, Field::Bytes(mut list)) => {
                let mut text = String::from("[");
                while !list.is_empty() {
                    if let (FIRST_FIELD, Field::Bytes(element)) = field(&mut list)? {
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
    let (FIRST_FIELD, Field::Bytes(first)) = field(&mut object)? else { return None };
    let (name, mut value) = entry(first).filter(|_| object.is_empty())?;
    // This is faster than validating the name as UTF-8.
    let label = label::name::ALL.iter().find(|label| label.as_bytes() == name)?;
    let (TEXT, Field::Bytes(text)) = field(&mut value)? else { return None };
    Value::of_label(label, std::str::from_utf8(text).ok()?)
}

/// Returns the name of an encoded object's only field if SQL or a client would read the object as a type label.
pub fn label_name(object: &[u8]) -> Option<&str> {
    // If a name occurs twice, the last value wins.
    let mut fields = members(object);
    let first = fields.next()?.filter(|(name, _)| name.starts_with('$'))?;
    let (name, mut value) = fields.try_fold(first, |_, field| field.filter(|(name, _)| *name == first.0))?;
    let is_label = match field(&mut value)? {
        (TEXT, Field::Bytes(text)) => is_label(name, std::str::from_utf8(text).ok()?),
        _ => Label::of_struct(object).is_some(),
    };
    is_label.then_some(name)
}

fn is_label(name: &str, text: &str) -> bool {
    // Rust's codec also reads a decimal with an exponent that SQL cannot hold.
    let is_number = name == label::name::DECIMAL && text.parse().is_ok_and(f64::is_finite);
    is_number || Label::of_text(name, text).is_some() || Value::of_label(name, text).is_some()
}

/// Writes a value as canonical JSON.
fn write_json(value: &[u8], depth: usize, text: &mut String) -> Option<()> {
    // Allow one level more than clients write, for the type labels of numbers.
    let depth = Some(depth + 1).filter(|depth| *depth <= MAX_DEPTH + 1)?;
    read_within(value, depth)?.write_json(text);
    Some(())
}

pub(super) fn write_object(object: &[u8], depth: usize, text: &mut String) -> Option<()> {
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
        json::write_quoted(text, name);
        text.push(':');
        write_json(value, depth, text)?;
    }
    text.push('}');
    Some(())
}
