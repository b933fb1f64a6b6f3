//! Maps the fields of records to table columns.

use crate::{
    catalog::{CHANGE, RECORD_ID},
    json,
    key_value::Unwrapping,
    schema::ColumnKind,
    standalone::label::KeyLabel,
};
use hstreamdb_proto::change::payload::{self, Detector, Input, Reader};
use std::{borrow::Cow, collections::HashMap};

/// A field that is not mapped yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    pub name: String,
    pub kind: ColumnKind,
    /// A null field gets no new column, because its type is still unknown.
    pub is_null: bool,
}

impl Field {
    pub fn new(name: &str, kind: ColumnKind) -> Field {
        Field { name: name.to_owned(), kind, is_null: false }
    }
}

/// The content of a column in one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cell {
    /// The record lacks the field, so the column gets its default.
    Missing,
    Null,
    /// The column keeps its stored value.
    Unchanged,
    /// The start and the end of the value's text.
    Value(usize, usize),
}

impl Cell {
    pub fn text(self, all: &str) -> Option<&str> {
        let Cell::Value(start, end) = self else { return None };
        all.get(start..end)
    }

    /// `part` must be a slice of `all`.
    fn of(all: &str, part: &str) -> Cell {
        let start = part.as_ptr() as usize - all.as_ptr() as usize;
        Cell::Value(start, start + part.len())
    }
}

/// The handling of a field without a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// Its first value makes the field unknown again.
    UntilValue,
    Skipped,
    /// A record with a value for it does not fit.
    Refused,
}

/// The effect of a record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Change {
    #[default]
    Upsert,
    /// A deletion that this field marks.
    Marked(&'static str),
    /// A wrapped record without a value.
    Delete,
    Truncate,
}

/// The properties of the record that was read last.
#[derive(Debug, Default)]
pub struct Current {
    pub change: Change,
    /// The `key` object, if the record is wrapped.
    pub key: Option<Cell>,
    /// A field that has a value and is [`Absence::Refused`].
    pub refused: Option<String>,
    /// Whether the record leaves a column unchanged.
    pub is_partial: bool,
    id: Option<Cell>,
}

/// The columns that a stream writes to, and their values in the current record.
#[derive(Debug, Default)]
pub struct Columns {
    names: Vec<String>,
    by_field: HashMap<String, Result<usize, Absence>>,
    /// One for each column. The allocation is reused.
    cells: Vec<Cell>,
    current: Current,
    unwrapping: Unwrapping,
    input: Input,
    /// Declared fields whose column is created with the first record that has them.
    later: Vec<(String, ColumnKind)>,
    /// Whether a number's type label stands for the number.
    reads_labels: bool,
    /// The key columns whose stored values have a type label.
    key_labels: Vec<(usize, KeyLabel)>,
}

impl Columns {
    pub fn new(
        unwrapping: Unwrapping,
        input: Input,
        later: Vec<(String, ColumnKind)>,
        reads_labels: bool,
    ) -> Columns {
        Columns { unwrapping, input, later, reads_labels, ..Columns::default() }
    }

    /// Maps a field to a column and returns its index. Two fields never share a column.
    pub fn add(&mut self, field: &str, name: String) -> usize {
        self.by_field.insert(field.to_owned(), Ok(self.names.len()));
        self.names.push(name);
        self.names.len() - 1
    }

    /// Notes that a field has no column.
    pub fn leave_out(&mut self, field: &str, absence: Absence) {
        self.by_field.insert(field.to_owned(), Err(absence));
    }

    /// Maps the field of `column` to another column name.
    pub fn rename(&mut self, column: usize, name: String) {
        if let Some(old) = self.names.get_mut(column) {
            *old = name;
        }
    }

    /// Names of the columns, in the order in which they were added.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    pub fn of_field(&self, field: &str) -> Option<usize> {
        self.by_field.get(field)?.ok()
    }

    pub fn of_name(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|known| known == name)
    }

    /// The field of a column.
    pub fn field(&self, column: usize) -> &str {
        self.by_field.iter().find(|(_, found)| **found == Ok(column)).map_or("", |(field, _)| field)
    }

    /// The first of the refused fields, by name.
    pub fn first_refused(&self) -> Option<&str> {
        self.by_field
            .iter()
            .filter(|(_, found)| **found == Err(Absence::Refused))
            .map(|(field, _)| &**field)
            .min()
    }

    /// Locates the values of a record, and returns the fields that are not mapped yet. Read the record again after
    /// mapping them.
    ///
    /// # Errors
    /// The record is not a JSON object.
    pub fn read(&mut self, record: &str) -> serde_json::Result<Vec<Field>> {
        self.cells.clear();
        self.cells.resize(self.names.len(), Cell::Missing);
        self.current = Current::default();
        let mut unknown = Vec::new();
        let mut has_change = false;
        let mut detector = Detector::new(Reader::Destination, self.input);
        json::members(record, |field, value| {
            if !detector.field(field.as_bytes(), value) {
                has_change |= field == CHANGE;
                if field == RECORD_ID && value != "null" {
                    self.current.id = Some(Cell::of(record, value.trim_matches('"')));
                }
                self.take(record, &field, value, &mut unknown);
            }
        })?;
        let change = self.unwrapping.change(&detector, has_change);
        self.current.change = match (change, detector.unwrapped()) {
            (payload::Change::Truncate, _) => Change::Truncate,
            (payload::Change::Wrapped { row: None, .. }, _) => Change::Delete,
            (_, payload::Change::Marked(field)) => Change::Marked(field),
            _ => Change::Upsert,
        };
        let payload::Change::Wrapped { key, row, unchanged } = change else {
            detector
                .wrapper_fields()
                .for_each(|(field, value)| self.take(record, field, value, &mut unknown));
            return Ok(unknown);
        };
        self.current.key = Some(Cell::of(record, key));
        // The key comes first for the order of new columns. With `Input::Changes`, it also overrides the row.
        for object in [Some(key), row, (self.input == Input::Changes).then_some(key)].into_iter().flatten() {
            json::members(object, |field, value| self.take(record, &field, value, &mut unknown))?;
        }
        for name in unchanged.map(json::elements).transpose()?.unwrap_or_default() {
            let column = self.of_field(&json::text(name, &mut 0));
            if let Some(cell @ (Cell::Missing | Cell::Null)) =
                column.and_then(|column| self.cells.get_mut(column))
            {
                *cell = Cell::Unchanged;
                self.current.is_partial = true;
            }
        }
        Ok(unknown)
    }

    fn take(&mut self, record: &str, field: &str, value: &str, unknown: &mut Vec<Field>) {
        let is_null = value == "null";
        match self.by_field.get(field) {
            Some(Ok(column)) => {
                let value = if self.reads_labels { json::plain(value) } else { value };
                self.cells[*column] = if is_null { Cell::Null } else { Cell::of(record, value) };
            }
            Some(Err(absence)) if is_null || *absence == Absence::Skipped => {}
            Some(Err(Absence::Refused)) => self.current.refused = Some(field.to_owned()),
            _ if unknown.iter().any(|known| known.name == field) => {}
            _ => {
                let declared = self.later.iter().find(|(name, _)| name == field);
                let kind = declared.map_or(ColumnKind::Text, |(_, kind)| *kind);
                unknown.push(Field { name: field.to_owned(), kind, is_null });
            }
        }
    }

    pub fn current(&self) -> &Current {
        &self.current
    }

    /// The id of the record that was read last, if it is from HStream.
    pub fn id<'a>(&self, record: &'a str) -> Option<&'a str> {
        self.current.id?.text(record)
    }

    /// Returns the content of a column in the last record read.
    pub fn cell(&self, column: usize) -> Cell {
        self.cells.get(column).copied().unwrap_or(Cell::Missing)
    }

    /// Returns the JSON text of a column in the last record read, or `None` if it is null or
    /// missing.
    pub fn value<'a>(&self, record: &'a str, column: usize) -> Option<&'a str> {
        self.cell(column).text(record)
    }

    /// Registers a stored value of a key column. If it has a type label, new values get that label.
    pub fn match_key(&mut self, column: usize, stored: &str) {
        self.key_labels.extend(KeyLabel::of(stored).map(|label| (column, label)));
    }

    /// Like [`Columns::value`], but in the form in which the column stores its values.
    pub fn stored_value<'a>(&self, record: &'a str, column: usize) -> Option<Cow<'a, str>> {
        let value = self.value(record, column)?;
        let label = self.key_labels.iter().find(|(labelled, _)| *labelled == column);
        Some(label.and_then(|(_, label)| label.apply(value)).map_or(Cow::Borrowed(value), Cow::Owned))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_fields_are_mapped_to_columns() {
        let mut columns = Columns::default();
        columns.add("a", "a".to_owned());
        columns.add("b", "B_1".to_owned());
        let nothing = Field { is_null: true, ..Field::new("nothing", ColumnKind::Text) };
        let record = r#"{ "b" : "x", "new": 1, "a": null, "new": 2, "nothing": null }"#;
        assert_eq!(columns.read(record).unwrap(), [Field::new("new", ColumnKind::Text), nothing]);
        assert_eq!((columns.value(record, 0), columns.value(record, 1)), (None, Some("\"x\"")));
        assert_eq!(columns.add("new", "new".to_owned()), 2);
        columns.leave_out("nothing", Absence::UntilValue);
        assert!(columns.read(record).unwrap().is_empty());
        assert_eq!(columns.value(record, 2), Some("2"));
        assert_eq!(columns.cell(0), Cell::Null);
        assert!(columns.read("{}").unwrap().is_empty());
        assert_eq!(columns.value("{}", 2), None, "nothing is left of the record before");
        assert!(columns.read("7").is_err());
    }

    #[test]
    fn key_value_record_is_unwrapped_into_columns() {
        let mut columns = Columns::new(Unwrapping::IfKeyIsRepeated, Input::Auto, Vec::new(), true);
        let record = r#"{"_hstream_record_id":"1-1-0","key":{"a":{"$numberLong":"7"}},"value":{"a":{"$numberLong":"7"},"b":null}}"#;
        let unknown: Vec<String> =
            columns.read(record).unwrap().into_iter().map(|field| field.name).collect();
        assert_eq!(unknown, [RECORD_ID, "a", "b"]);
        columns.leave_out("b", Absence::UntilValue);
        for field in [RECORD_ID, "a", "key", "value"] {
            columns.add(field, field.to_owned());
        }
        assert!(columns.read(record).unwrap().is_empty());
        assert_eq!((columns.id(record), columns.value(record, 1)), (Some("1-1-0"), Some("7")));
        assert_eq!((columns.value(record, 2), columns.value(record, 3)), (None, None));
        columns.unwrapping = Unwrapping::None;
        columns.read(record).unwrap();
        assert_eq!(
            (columns.value(record, 1), columns.value(record, 2)),
            (None, Some(r#"{"a":{"$numberLong":"7"}}"#))
        );
    }
}
