//! Prints query rows as a table or as JSON lines.

use super::live_table::LiveTable;
use super::statement::Statement;
use crate::show::Show;
use crate::stdout::written;
use crate::text::plain_json;
use anyhow::Result;
use hstreamdb::Row;
use std::io::{IsTerminal as _, Write as _, stdout};

/// Prints the rows of one SELECT as they arrive.
pub(super) enum RowPrinter {
    Lines,
    Table(LiveTable),
}

impl RowPrinter {
    pub fn new(statement: &Statement, show: Show) -> Self {
        match show.json || !stdout().is_terminal() {
            true => RowPrinter::Lines,
            false => RowPrinter::Table(LiveTable::new(statement.selected())),
        }
    }

    /// # Errors
    /// Writing to stdout failed.
    pub fn print(&mut self, rows: &[Row]) -> Result<()> {
        let text = match self {
            RowPrinter::Lines => rows.iter().map(|row| json_line(row) + "\n").collect(),
            RowPrinter::Table(table) => table.rows(rows, terminal_width()),
        };
        write(&text)
    }

    /// # Errors
    /// Writing to stdout failed.
    pub fn finish(self) -> Result<()> {
        match self {
            RowPrinter::Lines => Ok(()),
            RowPrinter::Table(table) => write(&table.end()),
        }
    }
}

fn write(text: &str) -> Result<()> {
    let mut out = stdout().lock();
    written(out.write_all(text.as_bytes()).and_then(|()| out.flush()))
}

/// The width of the terminal, if it reports one.
fn terminal_width() -> Option<usize> {
    comfy_table::Table::new().width().map(usize::from).filter(|width| *width > 0)
}

/// An object as JSON, without control characters.
pub(super) fn json_line(row: &Row) -> String {
    plain_json(&serde_json::Value::Object(row.clone()).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn json_has_no_control_characters_and_says_the_same() {
        let json = json!({"a": "\u{9b}2J\u{1b}\u{7f}ü", "b": [1]});
        let line = json_line(json.as_object().unwrap());
        assert_eq!(line, r#"{"a":"\u009b2J\u001b\u007fü","b":[1]}"#);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap(), json);
    }
}
