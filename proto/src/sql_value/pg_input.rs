//! The rules that a PostgreSQL session applies alike to literals, parameters and `COPY`.

use super::Value;
use super::conversion::from_hex;
use super::decimal::{Decimal, MAX_DIGITS};
use crate::label::name;
use crate::sql_error::{Fault, SqlState};
use serde_json::Value as Json;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// Reads `bytea` in the hex format or the escape format.
pub fn bytea(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    if let Some(digits) = text.strip_prefix("\\x") {
        for group in digits.split_ascii_whitespace() {
            bytes.extend(from_hex(group)?);
        }
        return Some(bytes);
    }
    loop {
        let (byte, after) = match rest {
            [] => return Some(bytes),
            [b'\\', b'\\', after @ ..] => (b'\\', after),
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', after @ ..] => {
                ((high & 7) << 6 | (middle & 7) << 3 | low & 7, after)
            }
            [b'\\', ..] => return None,
            [byte, after @ ..] => (*byte, after),
        };
        bytes.push(byte);
        rest = after;
    }
}

/// Converts a `real` to the double with the same shortest digits, so 0.1 stays 0.1.
pub fn widened(number: f32) -> f64 {
    let mut digits = [b' '; 32];
    let written = serde_json::to_writer(&mut digits[..], &number).ok();
    written.and_then(|()| str::from_utf8(digits.trim_ascii_end()).ok()?.parse().ok()).unwrap_or(number.into())
}

/// Returns `None` if the number is too large or too close to 0 for a `real`.
pub fn narrowed(number: f64) -> Option<f32> {
    Some(number as f32).filter(|narrow| narrow.is_finite() && (*narrow != 0.0 || number == 0.0))
}

/// The error for a JSON value that is only `null`.
pub const JSON_NULL: &str = "a JSON null outside of an object or an array is not supported, because it would become NULL: \
    use NULL instead, as with NULLIF(value, 'null')";

/// The error for an object that would be read back as a typed value.
pub fn label_error(label: &str) -> Fault {
    SqlState::Unsupported.fault(format!(
        "a JSON object with the key {label} is not supported here, because records use it as a type label: \
         rename the key, or store the document as text"
    ))
}

/// Converts JSON to the text from which [`Value::of_any_json`] reads the same value. Malformed text stays malformed.
///
/// # Errors
/// SQL has no such value.
pub fn json(text: &str) -> Result<Cow<'_, str>, Fault> {
    if text.trim_ascii() == "null" { Err(SqlState::Unsupported.fault(JSON_NULL)) } else { json_part(text) }
}

/// Like [`json()`], for a value that becomes part of a document, and so can be `null`.
pub fn json_part(text: &str) -> Result<Cow<'_, str>, Fault> {
    check_unlabelled(text)?;
    let mut exact = String::new();
    let mut copied = 0;
    let mut at = 0;
    let mut is_in_string = false;
    while let Some(byte) = text.as_bytes().get(at) {
        is_in_string ^= *byte == b'"';
        at += match byte {
            b'\\' => 2,
            b'-' | b'0'..=b'9' if !is_in_string => {
                let is_of_number = |byte: &u8| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
                let length = text[at..].bytes().take_while(is_of_number).count();
                if let Some(number) = exact_number(&text[at..at + length])? {
                    exact.push_str(&text[copied..at]);
                    number.write_json(&mut exact);
                    copied = at + length;
                }
                length
            }
            _ => 1,
        };
    }
    Ok(if copied == 0 { text.into() } else { (exact + &text[copied..]).into() })
}

/// The value of a JSON number whose digits would change if it were read as a double.
fn exact_number(text: &str) -> Result<Option<Value<'static>>, Fault> {
    fn digits(number: &str) -> impl Iterator<Item = u8> {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa.trim_matches(['-', '0', '.']).bytes().filter(|byte| *byte != b'.')
    }
    if (text.len() <= f64::DIGITS as usize && !text.contains(['e', 'E']))
        || text.parse::<i64>().is_ok()
        || Value::of_json(text).is_some_and(|read| digits(&read.to_text()).eq(digits(text)))
        || serde_json::from_str::<&RawValue>(text).is_err()
    {
        return Ok(None);
    }
    // Documents are compared by their text, so equal numbers need one form.
    let shortest = Decimal::parse(text).and_then(|number| match number.scale() {
        0 => Some(number),
        _ => Decimal::parse(number.to_string().trim_end_matches('0').trim_end_matches('.')),
    });
    let number = shortest.map(Value::Decimal).ok_or_else(|| {
        SqlState::Unsupported.fault(format!(
            "the JSON number {text:.50} is not supported, because neither a double nor {MAX_DIGITS} digits can hold it: \
             round it, or write it as a string"
        ))
    })?;
    Ok(Some(number.as_integer().map_or(number, Value::Integer)))
}

/// Refuses JSON with an object that would be read back as a typed value. Malformed text passes.
pub fn check_unlabelled(json: &str) -> Result<(), Fault> {
    let may_have_label = json.contains("\"$") || json.contains("\"\\u0024");
    let label = may_have_label.then(|| first_label(&serde_json::from_str(json).ok()?)).flatten();
    label.map_or(Ok(()), |label| Err(label_error(label)))
}

fn first_label(json: &Json) -> Option<&'static str> {
    let Json::Object(fields) = json else { return json.as_array()?.iter().find_map(first_label) };
    let is_label = |label: &&str| match fields.get(*label) {
        // MongoDB's `$date` has a time, so it is an ordinary object.
        Some(Json::String(text)) if *label == name::DATE => Value::of_label(label, text).is_some(),
        value => value.is_some(),
    };
    let own = name::ALL.iter().copied().filter(|_| fields.len() == 1).find(is_label);
    own.or_else(|| fields.values().find_map(first_label))
}
