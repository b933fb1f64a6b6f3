//! Writes JSON text into a buffer.

/// Appends `text` as a JSON string.
pub fn string(buffer: &mut Vec<u8>, text: &str) {
    // Writing to a `Vec` cannot fail.
    let _ = serde_json::to_writer(buffer, text);
}

/// Appends a number, without the cost of `fmt`.
pub fn number(buffer: &mut Vec<u8>, number: u64) {
    let _ = serde_json::to_writer(buffer, &number);
}
