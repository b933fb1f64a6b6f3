//! How people and programs write times, numbers, sizes, names and texts.
//!
//! Server, clients and the command line read what users write here, and only here: what one of them accepts, all accept. Each
//! module has one table of accepted spellings as its test.

pub mod duration;
pub mod encoding;
pub mod json;
pub mod lines;
pub mod name;
pub mod number;
pub mod size;
pub mod time;

/// A user's text for an error message: quoted, with escapes, and cut off after 80 characters.
pub(crate) fn quoted(text: &str) -> String {
    const MAX_QUOTED_CHARS: usize = 80;
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        None => format!("{text:?}"),
        Some((end, _)) => format!("{:?}…", text.get(..end).unwrap_or_default()),
    }
}
