//! The data of `COPY` as text, CSV and binary, in both directions.

mod binary;
mod lines;
mod options;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use options::{Argument, Direction, Options};
pub use reader::{Reader, Sink};
pub use writer::Writer;

use crate::error::{Error, code};

/// The fields of a row. `None` is NULL.
type Fields<'a> = Vec<Option<&'a [u8]>>;

/// A line with only this text ends the data.
const END_MARKER: &[u8] = b"\\.";

/// In the text format, these letters follow a backslash for the bytes from 8 to 13.
const CONTROL_LETTERS: &[u8; 6] = b"btnvfr";

/// The result of reading from the front of the input.
enum Step {
    Row,
    /// More input is needed.
    Incomplete,
    End,
}

fn malformed(message: impl Into<String>) -> Error {
    Error::new(code::BAD_COPY_FILE_FORMAT, message)
}
