//! The columns of a CSV table, and the conversion of rows to records.

use super::object;
use super::outbox::Outbox;
use super::record_mapping::{Key, RecordMapping};
use super::types::{self, Column};
use crate::decoding::checked;
use crate::formula::unguarded;
use csv::ByteRecord;
use encoding_rs::Encoding;
use hstreamdb::Record;
use hstreamdb_proto::parse::number;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::collections::HashSet;

/// Maximum number of numeric columns listed in a hint.
const MAX_HINT_NAMES: usize = 5;

pub(super) struct Columns {
    /// Line number of the header.
    line: u64,
    columns: Vec<Column>,
    /// Empty cells from this index on are left out. Spreadsheets add such columns without a name.
    padding: usize,
    /// Index of the key column.
    key: Option<usize>,
    delimiter: u8,
    decoded: Option<&'static Encoding>,
    observed_rows: u64,
}

impl Columns {
    /// # Errors
    /// The header has duplicate names or lacks a requested column.
    pub fn new(
        line: u64,
        row: &ByteRecord,
        delimiter: u8,
        decoded: Option<&'static Encoding>,
        recipe: &RecordMapping,
    ) -> Result<Self, String> {
        let mut names = Vec::with_capacity(row.len());
        for (at, name) in cells(row, decoded).enumerate() {
            let name = name.map_err(|reason| format!("line {line} {reason}"))?;
            names.push(match name.trim() {
                "" => format!("column{}", at + 1),
                name => name.to_owned(),
            });
        }
        let mut seen = HashSet::new();
        if let Some(twice) = names.iter().find(|name| !seen.insert(name.as_str())) {
            return Err(match recipe.names {
                Some(_) => format!("--columns has {twice:?} twice"),
                None => format!(
                    "line {line} names two columns {twice:?}; rename one of them, or give all names with --header {line} --columns NAME,..."
                ),
            });
        }
        let index_of = |wanted: &String| {
            let index = names.iter().position(|name| name == wanted);
            index.ok_or_else(|| {
                format!("there is no column {wanted:?}; line {line} names {}", names.join(", "))
            })
        };
        let key = match &recipe.key {
            Key::Field(wanted) => Some(index_of(wanted)?),
            _ => None,
        };
        for (name, _) in &recipe.typing.named {
            index_of(name).map_err(|reason| format!("--types: {reason}"))?;
        }
        let unnamed = row.iter().rev().take_while(|name| name.trim_ascii().is_empty()).count();
        let has_padding = recipe.typing.converts() && recipe.names.is_none();
        let padding = row.len() - if has_padding { unnamed } else { 0 };
        if let Some(declared) = &recipe.typing.declared {
            let has_type = |name: &String| recipe.typing.named.iter().any(|(named, _)| named == name);
            let column_for = |name: &String| declared.column_for(name).filter(|_| !has_type(name));
            let renamed =
                Vec::from_iter(names.iter().map(|name| column_for(name).unwrap_or_else(|| name.clone())));
            let distinct = |names: &[String]| {
                HashSet::<String>::from_iter(names.iter().map(|name| name.to_lowercase())).len()
            };
            if distinct(&renamed) == distinct(&names) {
                names = renamed;
            }
            declared.check_header(line, names.get(..padding).unwrap_or_default())?;
        }
        let columns = names.into_iter().map(|name| Column::new(name, &recipe.typing)).collect();
        Ok(Columns { line, columns, padding, key, delimiter, decoded, observed_rows: 0 })
    }

    /// Adds a row to the column profiles. Invalid rows are ignored.
    pub fn observe(&mut self, line: u64, row: &ByteRecord) {
        self.observed_rows += 1;
        if row.len() != self.columns.len() {
            return;
        }
        for (column, cell) in self.columns.iter_mut().zip(cells(row, self.decoded)) {
            column.observe(line, &cell.unwrap_or_default());
        }
    }

    pub fn observed_rows(&self) -> u64 {
        self.observed_rows
    }

    /// # Errors
    /// As [`types::decide`].
    pub fn decide_types(&mut self) -> Result<Vec<String>, String> {
        types::decide(&mut self.columns, self.delimiter)
    }

    /// A note about the observed columns that are stored as text although they hold numbers.
    pub fn hint(&self) -> Option<String> {
        let numeric = self.columns.iter().filter(|column| column.looks_numeric());
        let names: Vec<_> = numeric.take(MAX_HINT_NAMES).map(|column| column.name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "all cells are stored as text, so SQL sorts 1200 before 5; --typed stores numbers, as in {}",
                names.join(", ")
            )
        })
    }

    /// # Errors
    /// The row is invalid. The message completes a sentence that starts with the line number.
    pub fn record(
        &mut self,
        line: u64,
        row: &ByteRecord,
        recipe: &RecordMapping,
        outbox: &mut Outbox,
    ) -> Result<Record, String> {
        if row.len() != self.columns.len() {
            let columns = row.len();
            let names = self.columns.len();
            return Err(format!("has {columns} columns, but line {} names {names}", self.line));
        }
        let mut object = Map::new();
        let mut misfits = Vec::new();
        let mut key = match &recipe.key {
            Key::Same(key) => key.clone(),
            _ => String::new(),
        };
        for (at, (column, text)) in self.columns.iter_mut().zip(cells(row, self.decoded)).enumerate() {
            let text = &*text?;
            if at >= self.padding && text.is_empty() {
                continue;
            }
            let value = column.value(line, text, outbox.notes())?;
            misfits.extend(column.changed_text(text, &value));
            if self.key == Some(at) {
                key = match &value {
                    Value::Number(number) => number::key(&number.to_string()).into_owned(),
                    Value::String(digits) if column.keeps_digits() => number::key(digits).into_owned(),
                    _ => number::key_of_cell(text).to_owned(),
                };
            }
            object.insert(column.name.clone(), value);
        }
        let object = Value::Object(object);
        let record = match recipe.raw {
            true => Record::raw(object.to_string()),
            false => Record::hrecord(&object::hrecord(&object.to_string())?),
        };
        if let Some(check) = &mut outbox.check {
            check.of_cells = misfits;
        }
        Ok(record.with_key(key))
    }
}

/// The cells of a row, without formula guards.
fn cells<'a>(
    row: &'a ByteRecord,
    decoded: Option<&'static Encoding>,
) -> impl Iterator<Item = Result<Cow<'a, str>, String>> {
    row.iter().map(move |cell| checked(cell, decoded).map(unguarded))
}
