//! The formats of input files.

use clap::ValueEnum;
use std::path::Path;

/// An input format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// One record per line
    Lines,
    /// JSON objects: one per line, spanning several lines, or in an array
    #[value(alias = "json")]
    Ndjson,
    /// JSON values that are stored as their text.
    #[value(skip)]
    Json,
    /// A header line, then one record per row
    Csv,
    /// The output of `hstream read -o json`, including keys, attributes and due times
    Records,
    /// Each whole input as one record, with its bytes unchanged
    File,
}

impl Format {
    /// Determines the format from the file extension.
    pub fn of(path: &Path) -> Option<Format> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "csv" | "tsv" => Some(Format::Csv),
            "ndjson" | "jsonl" => Some(Format::Ndjson),
            "json" => Some(Format::Json),
            _ => None,
        }
    }
}
