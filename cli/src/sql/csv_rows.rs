//! Prints query rows as CSV.

use super::column_order::ColumnOrder;
use crate::read::printer::Columns;
use anyhow::Result;
use hstreamdb::ReceivedRecord;
use std::io::{IsTerminal as _, stdout};

#[derive(Debug, Clone, Copy)]
pub(super) struct CsvOptions {
    /// Text that looks like a formula is written as it is.
    pub is_raw: bool,
}

/// The CSV table of one SELECT. The first rows fix its columns.
pub(super) struct CsvRows {
    options: CsvOptions,
    order: ColumnOrder,
    /// The columns that the server has reported. With `*`, it may not know all of them.
    reported: Vec<String>,
    columns: Option<Columns>,
}

impl CsvRows {
    pub fn new(options: CsvOptions, order: ColumnOrder, reported: Vec<String>) -> Self {
        CsvRows { options, order, reported, columns: None }
    }

    /// Returns the lines of these rows, after the header if they are the first. `reported` are the result's columns so
    /// far.
    ///
    /// # Errors
    /// A row cannot be decoded.
    pub fn lines(&mut self, records: &[ReceivedRecord], reported: &[String]) -> Result<String> {
        let columns = match &mut self.columns {
            Some(columns) => columns,
            None if records.is_empty() => return Ok(String::new()),
            None => {
                let mut names: Vec<String> = reported.iter().filter(|name| *name != "*").cloned().collect();
                for record in records {
                    for (name, _) in record.to_plain()? {
                        names.extend((!names.contains(&name)).then_some(name));
                    }
                }
                self.order.update(reported);
                names.sort_by_cached_key(|name| self.order.position(name));
                self.columns.insert(Columns::of_result(names, self.options.is_raw, stdout().is_terminal()))
            }
        };
        let mut lines = Vec::new();
        records.iter().try_for_each(|record| columns.print(&mut lines, record))?;
        Ok(String::from_utf8(lines)?)
    }

    /// Returns the header if there was no row.
    ///
    /// # Errors
    /// The header cannot be formatted.
    pub fn end(mut self) -> Result<String> {
        let mut header = Vec::new();
        self.reported.retain(|name| name != "*");
        if self.columns.is_none() && !self.reported.is_empty() {
            Columns::of_result(self.reported, self.options.is_raw, stdout().is_terminal())
                .print_header(&mut header)?;
        }
        Ok(String::from_utf8(header)?)
    }
}
