//! The rules that a PostgreSQL session applies alike to literals, parameters and `COPY`.

use super::Value;
use super::conversion::from_hex;
use crate::label::name;
use serde_json::Value as Json;

/// Reads `bytea` in the hex format or the escape format.
pub fn bytea(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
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

/// Refuses JSON with an object that would be read back as a typed value. Malformed text passes.
pub fn check_unlabelled(json: &str) -> Result<(), String> {
    let may_have_label = json.contains("\"$") || json.contains("\"\\u0024");
    match may_have_label.then(|| first_label(&serde_json::from_str(json).ok()?)).flatten() {
        Some(label) => Err(format!(
            "a JSON object with the single key {label} is not supported, because records use it as a type label: \
             rename the key, or store the document as text"
        )),
        None => Ok(()),
    }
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
