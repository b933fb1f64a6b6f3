//! Maps the fields of records to table columns.

use crate::{
    catalog::{RECORD_ID, Stream},
    json,
    key_value::{self, KeyValueDetector},
    label::KeyLabel,
    schema::ColumnKind,
};
use std::{borrow::Cow, collections::HashMap};

/// The columns that a stream writes to, and their values in the current record.
#[derive(Debug, Default)]
pub struct Columns {
    names: Vec<String>,
    by_field: HashMap<String, usize>,
    /// The range of each column's value in the record. The allocation is reused.
    values: Vec<Option<(usize, usize)>>,
    /// Whether wrapped records are unwrapped. See [`key_value`].
    unwraps: bool,
    /// Declared fields whose column is created with the first record that has them.
    later: Vec<(String, ColumnKind)>,
    /// The key columns whose stored values have a type label.
    key_labels: Vec<(usize, KeyLabel)>,
}

impl Columns {
    /// Creates an empty mapping for a table with the `existing` columns. Also returns the declared
    /// fields that need a column at once.
    pub fn new<'a>(
        stream: &Stream,
        existing: impl Iterator<Item = &'a str>,
    ) -> (Columns, Vec<(String, ColumnKind)>) {
        let unwraps = key_value::are_unwrapped(stream, existing);
        let [fields, later] = key_value::fields(stream, unwraps);
        (Columns { unwraps, later, ..Columns::default() }, fields)
    }

    /// Maps a field to a column and returns its index. Two fields never share a column.
    pub fn add(&mut self, field: &str, name: String) -> usize {
        self.by_field.insert(field.to_owned(), self.names.len());
        self.names.push(name);
        self.names.len() - 1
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
        self.by_field.get(field).copied()
    }

    /// The field of a column.
    pub fn field(&self, column: usize) -> &str {
        self.by_field.iter().find(|(_, found)| **found == column).map_or("", |(field, _)| field)
    }

    /// Locates the values of a record, and returns the fields that have no column yet.
    ///
    /// Read the record again after adding their columns. A null field needs no column, because its
    /// type is still unknown.
    ///
    /// # Errors
    /// The record is not a JSON object.
    pub fn read(&mut self, record: &str) -> serde_json::Result<Vec<(String, ColumnKind)>> {
        self.values.clear();
        self.values.resize(self.names.len(), None);
        let (mut unknown, mut seen) = (Vec::new(), KeyValueDetector::default());
        json::members(record, |field, value| {
            seen.member(&field, value);
            self.take(record, &field, value, &mut unknown);
        })?;
        let Some(row) = seen.row().filter(|_| self.unwraps) else { return Ok(unknown) };
        for field in ["key", "value"] {
            unknown.retain(|(unknown, _)| unknown != field);
            if let Some(value) = self.of_field(field).and_then(|column| self.values.get_mut(column)) {
                *value = None;
            }
        }
        json::members(row, |field, value| self.take(record, &field, value, &mut unknown))?;
        Ok(unknown)
    }

    fn take(&mut self, record: &str, field: &str, value: &str, unknown: &mut Vec<(String, ColumnKind)>) {
        match self.by_field.get(field).and_then(|column| self.values.get_mut(*column)) {
            Some(position) => {
                let plain = json::plain(value);
                // `plain` is a slice of `record`.
                let start = plain.as_ptr() as usize - record.as_ptr() as usize;
                *position = (value != "null").then_some((start, start + plain.len()));
            }
            None if value == "null" || unknown.iter().any(|(known, _)| known == field) => {}
            None => {
                let declared = self.later.iter().find(|(name, _)| name == field);
                unknown.push((field.to_owned(), declared.map_or(ColumnKind::Text, |(_, kind)| *kind)));
            }
        }
    }

    /// The id of the record that was read last, if it is from HStream.
    pub fn id<'a>(&self, record: &'a str) -> Option<&'a str> {
        let id = self.of_field(RECORD_ID).and_then(|column| self.value(record, column))?;
        Some(id.trim_matches('"'))
    }

    /// Returns the JSON text of a column in the last record read, or `None` if it is null or
    /// missing.
    pub fn value<'a>(&self, record: &'a str, column: usize) -> Option<&'a str> {
        let (start, end) = (*self.values.get(column)?)?;
        record.get(start..end)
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
        let record = r#"{ "b" : "x", "new": 1, "a": null, "new": 2, "nothing": null }"#;
        assert_eq!(columns.read(record).unwrap(), [("new".to_owned(), ColumnKind::Text)]);
        assert_eq!((columns.value(record, 0), columns.value(record, 1)), (None, Some("\"x\"")));
        assert_eq!(columns.add("new", "new".to_owned()), 2);
        assert!(columns.read(record).unwrap().is_empty());
        assert_eq!(columns.value(record, 2), Some("2"));
        assert!(columns.read("{}").unwrap().is_empty());
        assert_eq!(columns.value("{}", 2), None, "nothing is left of the record before");
        assert!(columns.read("7").is_err());
    }

    #[test]
    fn key_value_record_is_unwrapped_into_columns() {
        let mut columns = Columns { unwraps: true, ..Columns::default() };
        let record = r#"{"_hstream_record_id":"1-1-0","key":{"a":{"$numberLong":"7"}},"value":{"a":{"$numberLong":"7"},"b":null}}"#;
        let unknown: Vec<String> =
            columns.read(record).unwrap().into_iter().map(|(field, _)| field).collect();
        assert_eq!(unknown, [RECORD_ID, "a"]);
        for field in [RECORD_ID, "a", "key", "value"] {
            columns.add(field, field.to_owned());
        }
        assert!(columns.read(record).unwrap().is_empty());
        assert_eq!((columns.id(record), columns.value(record, 1)), (Some("1-1-0"), Some("7")));
        assert_eq!((columns.value(record, 2), columns.value(record, 3)), (None, None));
        columns.unwraps = false;
        columns.read(record).unwrap();
        assert_eq!(
            (columns.value(record, 1), columns.value(record, 2)),
            (None, Some(r#"{"a":{"$numberLong":"7"}}"#))
        );
    }
}
