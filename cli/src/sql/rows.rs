//! Prints query rows as a table, as JSON lines or as CSV.

use super::column_order::ColumnOrder;
use super::csv_rows::{CsvOptions, CsvRows};
use super::live_table::LiveTable;
use super::statement::Statement;
use crate::show::Show;
use crate::stdout::written;
use crate::text::plain_json;
use anyhow::Result;
use hstreamdb::{ReceivedRecord, Row, Rows};
use serde::Serializer as _;
use std::io::{IsTerminal as _, Write as _, stdout};

/// Prints the rows of one SELECT as they arrive.
pub(super) enum RowPrinter {
    /// One object per line, with its fields in column order.
    Lines(ColumnOrder),
    /// The output of `--json`.
    Json,
    Table(LiveTable),
    Csv(CsvRows),
}

impl RowPrinter {
    pub fn new(rows: &Rows, statement: &Statement, show: Show, csv: Option<CsvOptions>) -> Self {
        if show.json {
            return RowPrinter::Json;
        }
        let columns = rows.columns();
        let order = ColumnOrder::new(if columns.is_empty() { statement.selected() } else { columns.clone() });
        if let Some(options) = csv {
            RowPrinter::Csv(CsvRows::new(options, order, columns))
        } else if stdout().is_terminal() {
            RowPrinter::Table(LiveTable::new(order))
        } else {
            RowPrinter::Lines(order)
        }
    }

    /// Prints rows. `columns` are those of the result so far.
    ///
    /// # Errors
    /// A row cannot be decoded, or writing to stdout failed.
    pub fn print(&mut self, records: &[ReceivedRecord], columns: &[String]) -> Result<()> {
        match self {
            RowPrinter::Lines(order) | RowPrinter::Table(LiveTable { order, .. }) => order.update(columns),
            RowPrinter::Json | RowPrinter::Csv(_) => {}
        }
        let lines = |line: &dyn Fn(Row) -> Result<String>| -> Result<String> {
            records.iter().map(|record| Ok(line(record.to_plain()?)? + "\n")).collect()
        };
        let text = match self {
            RowPrinter::Lines(order) => lines(&|row| ordered_line(&row, order))?,
            RowPrinter::Json => lines(&|row| Ok(json_line(row)))?,
            RowPrinter::Csv(table) => table.lines(records, columns)?,
            RowPrinter::Table(table) => {
                let rows = records.iter().map(ReceivedRecord::to_typed).collect::<Result<Vec<_>, _>>()?;
                table.rows(&rows, terminal_width())
            }
        };
        write(&text)
    }

    /// Closes the table. `is_empty` says that the result is complete and has no rows.
    ///
    /// # Errors
    /// Writing to stdout failed.
    pub fn finish(self, is_empty: bool) -> Result<()> {
        match self {
            RowPrinter::Table(_) if is_empty => write("No rows.\n"),
            RowPrinter::Table(table) => write(&table.end()),
            RowPrinter::Csv(table) => write(&table.end()?),
            _ => Ok(()),
        }
    }
}

fn ordered_line(row: &Row, order: &ColumnOrder) -> Result<String> {
    let mut fields: Vec<_> = row.iter().collect();
    fields.sort_by_cached_key(|(name, _)| order.position(name));
    let mut line = Vec::new();
    serde_json::Serializer::new(&mut line).collect_map(fields)?;
    Ok(plain_json(&String::from_utf8(line)?))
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
pub(super) fn json_line(row: Row) -> String {
    plain_json(&serde_json::Value::Object(row).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn json_line_escapes_control_characters_losslessly() {
        let json = json!({"a": "\u{9b}2J\u{1b}\u{7f}ü", "b": [1]});
        let line = json_line(json.as_object().unwrap().clone());
        assert_eq!(line, r#"{"a":"\u009b2J\u001b\u007fü","b":[1]}"#);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap(), json);
    }
}
