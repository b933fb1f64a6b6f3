//! Which field goes into which column.

use crate::{
    catalog::{RECORD_ID, Stream},
    json,
    key_value::{self, KeyValueDetector},
    schema::ColumnKind,
};
use std::collections::HashMap;

/// The columns of a table that a stream writes to, and the record at hand, spread over them.
#[derive(Debug, Default)]
pub struct Columns {
    names: Vec<String>,
    by_field: HashMap<String, usize>,
    /// Where in the record the value of each column stands; kept from record to record for its memory.
    values: Vec<Option<(usize, usize)>>,
    /// Whether a row may be inside its record, see [`key_value`].
    unwraps: bool,
    /// Declared fields that get their column with the first record that has them.
    later: Vec<(String, ColumnKind)>,
}

impl Columns {
    /// None yet, for a table that has these columns already. Also gives the declared fields that get their column at once.
    pub fn new<'a>(
        stream: &Stream,
        existing: impl Iterator<Item = &'a str>,
    ) -> (Columns, Vec<(String, ColumnKind)>) {
        let unwraps = key_value::are_unwrapped(stream, existing);
        let [fields, later] = key_value::fields(stream, unwraps);
        (Columns { unwraps, later, ..Columns::default() }, fields)
    }

    /// A field gets a column. Two fields never share one.
    pub fn add(&mut self, field: &str, name: String) -> usize {
        self.by_field.insert(field.to_owned(), self.names.len());
        self.names.push(name);
        self.names.len() - 1
    }

    /// The field of a column gets another one in its place.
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

    /// Finds the values of a record. Gives the fields that have no column yet; the record has to be read again when they have.
    /// A field that is null needs none: its type is not known yet.
    ///
    /// # Errors
    /// When it is no JSON object.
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
            Some(place) => {
                let plain = json::plain(value);
                // The value is a part of the record.
                let start = plain.as_ptr() as usize - record.as_ptr() as usize;
                *place = (value != "null").then_some((start, start + plain.len()));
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

    /// The JSON text of a column in the record that was read last; none for null and for a missing field.
    pub fn value<'a>(&self, record: &'a str, column: usize) -> Option<&'a str> {
        let (start, end) = (*self.values.get(column)?)?;
        record.get(start..end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_spread_over_its_columns() {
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
    fn a_row_inside_its_record_is_spread_in_its_place() {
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
