//! How inputs become records.

use super::line_numbers::LineNumbers;
use super::types::Typing;
use clap::ValueEnum;
use encoding_rs::Encoding;
use std::fmt;
use std::path::Path;

/// Longest line or row. No server takes a larger record.
pub(super) const MAX_LINE_BYTES: u64 = 8 << 20;

/// What an input holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Every line is a record
    Lines,
    /// JSON objects, on a line each, over several lines or in a list
    #[value(alias = "jsonl", alias = "json")]
    Ndjson,
    /// JSON values that are stored as their text.
    #[value(skip)]
    Json,
    /// A first line with the names of the columns, then a record in every row
    Csv,
    /// What `hstream read -o json` has written: keys and attributes come back
    Records,
}

impl RecordMapping {
    /// What an input with this name holds.
    pub fn format_of(&self, path: Option<&Path>) -> Format {
        let named = path.and_then(Format::of);
        match (self.format.or(named), &self.key) {
            // Lines and texts have no fields.
            (None | Some(Format::Json), Key::Field(_)) => Format::Ndjson,
            // Behind a key a line is not JSON.
            (None | Some(Format::Json), Key::Before(_)) => Format::Lines,
            (format, _) => format.unwrap_or(Format::Lines),
        }
    }
}

impl Format {
    /// What the name of a file tells.
    pub fn of(path: &Path) -> Option<Format> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "csv" | "tsv" => Some(Format::Csv),
            "ndjson" | "jsonl" => Some(Format::Ndjson),
            "json" => Some(Format::Json),
            _ => None,
        }
    }
}

/// Where a record's partition key comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Key {
    /// All records have this one.
    Same(String),
    /// A field of the object, or a column.
    Field(String),
    /// What stands in the line before this text.
    Before(String),
}

/// How records are made.
#[derive(Debug, Clone)]
pub(super) struct RecordMapping {
    /// `None`: as the name of the input says.
    pub format: Option<Format>,
    pub key: Key,
    /// Objects stay JSON text.
    pub raw: bool,
    /// Lines that are JSON objects become such.
    pub objects: bool,
    pub typing: Typing,
    /// A note names the columns of a table that hold numbers and are stored as text.
    pub suggests_types: bool,
    pub delimiter: Option<u8>,
    /// Line with the names of the columns.
    pub header: Option<u64>,
    pub encoding: Option<&'static Encoding>,
    pub wanted: Option<LineNumbers>,
}

/// An input that makes no records, now or later.
#[derive(Debug)]
pub(super) struct InvalidInput(pub String);

impl fmt::Display for InvalidInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for InvalidInput {}

/// Why a text that was decoded is not used: its bytes were none of the encoding.
pub(super) fn undecodable(text: &str, decoded: Option<&'static Encoding>) -> Option<String> {
    let encoding = decoded.filter(|_| text.contains(char::REPLACEMENT_CHARACTER))?;
    Some(format!("is no {} text", encoding.name()))
}
