//! Options that control how input is converted to records.

use super::format::Format;
use super::line_numbers::LineNumbers;
use super::types::Typing;
use encoding_rs::Encoding;
use std::fmt;
use std::path::Path;

/// Maximum size of a line or row. No server accepts a larger record.
pub(super) const MAX_LINE_BYTES: u64 = 8 << 20;

impl RecordMapping {
    /// Determines the format of the input with this path.
    pub fn format_of(&self, path: Option<&Path>) -> Format {
        let named = path.and_then(Format::of);
        match (self.format.or(named), &self.key) {
            // `--key-from` needs fields, which lines and JSON text lack.
            (None | Some(Format::Json), Key::Field(_)) => Format::Ndjson,
            // A line that starts with a key is not JSON.
            (None | Some(Format::Json), Key::Before(_)) => Format::Lines,
            (format, _) => format.unwrap_or(Format::Lines),
        }
    }
}

/// Where a record's partition key comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Key {
    /// The same key for all records.
    Same(String),
    /// A field of the object, or a column.
    Field(String),
    /// The text before this separator on each line.
    Before(String),
}

/// Describes how input is converted to records.
#[derive(Debug, Clone)]
pub(super) struct RecordMapping {
    /// `None` selects the format by file extension.
    pub format: Option<Format>,
    pub key: Key,
    /// Objects stay JSON text.
    pub raw: bool,
    /// Lines that are JSON objects become HRecords.
    pub objects: bool,
    /// Whether the due times in the format `records` apply.
    pub keeps_due_times: bool,
    pub typing: Typing,
    /// Whether to print a hint about numeric columns that are stored as text.
    pub suggests_types: bool,
    pub delimiter: Option<u8>,
    /// Line number of the header.
    pub header: Option<u64>,
    /// The names of the columns, instead of a header. If the list is empty, they are numbered.
    pub names: Option<Vec<String>>,
    pub encoding: Option<&'static Encoding>,
    pub wanted: Option<LineNumbers>,
}

/// An input error that a retry cannot fix.
#[derive(Debug)]
pub(super) struct InvalidInput(pub String);

impl fmt::Display for InvalidInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for InvalidInput {}
