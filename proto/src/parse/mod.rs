//! Parsers for user input: times, numbers, sizes, names and text.
//!
//! The server, the clients and the CLI all use these parsers, so they accept the same input. The tests of each
//! module have a table of the accepted forms.

pub mod duration;
pub mod encoding;
pub mod json;
#[doc(hidden)]
pub mod json_fields;
pub mod lines;
pub mod name;
pub mod number;
pub mod size;
#[doc(hidden)]
pub mod sql;
pub mod time;

/// Quotes and escapes user input for an error message, truncated to 80 characters.
pub(crate) fn quoted(text: &str) -> String {
    const MAX_QUOTED_CHARS: usize = 80;
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        None => format!("{text:?}"),
        Some((end, _)) => format!("{:?}…", text.get(..end).unwrap_or_default()),
    }
}
