//! Shows the beginning of a payload as text.

use crate::content::Content;
use crate::labels::write_plain;

/// Maximum ratio between the sizes of a labelled and a plain value.
const MAX_LABEL_EXPANSION: usize = 16;
/// Maximum bytes of binary data shown.
const MAX_BINARY_BYTES: usize = 4096;

/// Formats at most `limit` bytes of a payload, and returns whether it is longer. Binary data becomes hexadecimal.
pub fn preview(content: Content<'_>, limit: usize) -> (String, bool) {
    match content {
        Content::Object(text) => shorten_plain(text, limit),
        Content::Text(text) => shorten(text, limit),
        Content::Binary(bytes) => digits(bytes, limit.min(MAX_BINARY_BYTES)),
    }
}

/// Like [`shorten`], with plain values instead of type labels.
fn shorten_plain(json: &str, limit: usize) -> (String, bool) {
    // Labels shrink, so a longer prefix is converted.
    let (prefix, is_cut) = shorten(json, limit.saturating_mul(MAX_LABEL_EXPANSION));
    let mut plain = String::new();
    write_plain(&prefix, &mut plain);
    let (text, is_longer) = shorten(&plain, limit);
    (text, is_cut || is_longer)
}

/// Truncates a text to `limit` bytes, and returns whether it was longer.
pub fn shorten(text: &str, limit: usize) -> (String, bool) {
    let end = text.floor_char_boundary(limit);
    (text.get(..end).unwrap_or_default().to_owned(), end < text.len())
}

fn digits(bytes: &[u8], limit: usize) -> (String, bool) {
    let shown = bytes.iter().take(limit).map(|byte| format!("{byte:02x}"));
    (shown.collect::<Vec<_>>().join(" "), bytes.len() > limit)
}
