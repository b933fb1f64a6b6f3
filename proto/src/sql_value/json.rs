//! Navigates canonical JSON text without building a tree.

use std::borrow::Cow;

/// Encodes a string as JSON.
pub fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    write_quoted(&mut out, text);
    out
}

pub fn write_quoted(out: &mut String, text: &str) {
    if text.bytes().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
        // Serialising a string cannot fail.
        out.push_str(&serde_json::to_string(text).unwrap_or_default());
    } else {
        out.extend(["\"", text, "\""]);
    }
}

/// Decodes a JSON string.
pub fn unquoted(json: &str) -> Option<Cow<'_, str>> {
    let text = json.strip_prefix('"')?.strip_suffix('"')?;
    if text.contains('\\') { serde_json::from_str(json).ok().map(Cow::Owned) } else { Some(text.into()) }
}

/// Iterates over the elements of an array. For an object, it yields names and values alternately.
pub fn elements(json: &str) -> impl Iterator<Item = &str> {
    let mut rest = json.get(1..json.len().saturating_sub(1)).unwrap_or_default();
    std::iter::from_fn(move || {
        let (element, after) = rest.split_at_checked(value_length(rest.as_bytes()))?;
        rest = after.get(1..).unwrap_or_default();
        (!element.is_empty()).then_some(element)
    })
}

/// Iterates over the names and values of an object.
pub fn fields(json: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    let mut parts = elements(if json.starts_with('{') { json } else { "" });
    std::iter::from_fn(move || Some((unquoted(parts.next()?)?, parts.next()?)))
}

/// The value of one field of an object.
pub fn field<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    fields(json).find(|(found, _)| found == name).map(|(_, value)| value)
}

/// The offset of the comma or colon that follows the first value.
fn value_length(json: &[u8]) -> usize {
    let mut offset = 0;
    let mut depth = 0_usize;
    while let Some(byte) = json.get(offset) {
        match byte {
            b'"' => offset = closing_quote(json, offset + 1),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' | b':' if depth == 0 => return offset,
            _ => {}
        }
        offset += 1;
    }
    json.len()
}

fn closing_quote(json: &[u8], mut offset: usize) -> usize {
    while let Some(found) = json.get(offset..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        if json[offset + found] == b'"' {
            return offset + found;
        }
        offset += found + 2;
    }
    json.len()
}
