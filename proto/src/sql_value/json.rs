//! Navigates canonical JSON text without building a tree.

pub use crate::parse::json_fields::{fields, items as elements, unquoted};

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

/// The value of one field of an object.
pub fn field<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    fields(json).find(|(found, _)| found == name).map(|(_, value)| value)
}
