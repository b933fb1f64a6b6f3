//! Classifies the payload of a record as a change, for tables, sinks and destinations.
//!
//! `docs/reference/connectors/records.md` describes the forms, and `tests/conformance/vectors/changes.json` has the
//! cases.

use super::field::{ADDED_PREFIX, CHANGE, DELETE, DELETED_AT, KEY, TRUNCATE, UNCHANGED, UPDATE, VALUE};
use crate::parse::json_fields::members;

/// The kind of records that a table or a sink is declared to read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Input {
    /// Changes, with the exceptions of each [`Reader`].
    #[default]
    Auto,
    /// Every record is a row, whatever its fields.
    Rows,
    /// Changes, which all readers interpret alike.
    Changes,
}

impl Input {
    /// Parses the value of the option.
    pub fn parse(name: &str) -> Option<Input> {
        [Input::Auto, Input::Rows, Input::Changes]
            .into_iter()
            .find(|input| input.name().eq_ignore_ascii_case(name))
    }

    pub fn name(self) -> &'static str {
        match self {
            Input::Auto => "auto",
            Input::Rows => "rows",
            Input::Changes => "changes",
        }
    }
}

/// The component that reads a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// A SQL table. With [`Input::Auto`] it ignores `"_hstream_change": "delete"`, and an empty `_ab_cdc_deleted_at`
    /// deletes.
    Table,
    /// The runtime of a sink, which reads stored records.
    Sink,
    /// A destination program. The fields that the sink has added do not affect the form.
    Destination,
}

/// The effect of a record. `V` is the encoded value of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change<V> {
    /// The record is the new row.
    Row,
    /// The record is a row that the named field marks as deleted.
    Marked(&'static str),
    /// `key` identifies the row, also if `row` has other values for its fields. Without `row`, it is a deletion.
    Wrapped { key: V, row: Option<V>, unchanged: Option<V> },
    /// Removes all rows.
    Truncate,
    /// It has an object in `key` and only the fields of a wrapper, but is malformed or has the clauses of a statement.
    /// A sink takes it as a row.
    Irregular,
}

/// The encoded value of a top-level field.
pub trait FieldValue: Copy {
    fn is_null(self) -> bool;
    /// A type label is no object.
    fn is_object(self) -> bool;
    fn is_array(self) -> bool;
    /// Whether the value is this string, which needs no escapes in JSON.
    fn is_text(self, text: &str) -> bool;
}

/// JSON text without surrounding spaces and without type labels.
impl FieldValue for &str {
    fn is_null(self) -> bool {
        self == "null"
    }

    fn is_object(self) -> bool {
        self.starts_with('{')
    }

    fn is_array(self) -> bool {
        self.starts_with('[')
    }

    fn is_text(self, text: &str) -> bool {
        let Some(content) = self.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else {
            return false;
        };
        content == text
            || (content.contains('\\') && serde_json::from_str::<String>(self).is_ok_and(|own| own == text))
    }
}

/// Finds the [`Change`] while the fields of one record are read. Of two fields with the same name, the later one
/// counts.
#[derive(Debug, Clone, Copy)]
pub struct Detector<V> {
    reader: Reader,
    input: Input,
    key: Option<V>,
    value: Option<V>,
    unchanged: Option<V>,
    change: Option<V>,
    deleted_at: Option<V>,
    has_clauses: bool,
    has_columns: bool,
}

impl<V: FieldValue> Detector<V> {
    #[inline]
    pub fn new(reader: Reader, input: Input) -> Detector<V> {
        let [key, value, unchanged, change, deleted_at] = [None; 5];
        Detector {
            reader,
            input,
            key,
            value,
            unchanged,
            change,
            deleted_at,
            has_clauses: false,
            has_columns: false,
        }
    }

    /// Takes a field. Returns whether it is `key`, `value` or `unchanged`.
    #[inline]
    pub fn field(&mut self, name: impl AsRef<[u8]>, value: V) -> bool {
        let name = name.as_ref();
        let is = |known: &str| name == known.as_bytes();
        let part = match () {
            () if is(KEY) => &mut self.key,
            () if is(VALUE) => &mut self.value,
            () if is(UNCHANGED) => &mut self.unchanged,
            () => {
                self.other_field(name, value);
                return false;
            }
        };
        *part = Some(value);
        true
    }

    #[inline]
    fn other_field(&mut self, name: &[u8], value: V) {
        if name == CHANGE.as_bytes() {
            self.change = Some(value);
        } else if name == UPDATE.as_bytes() || name == DELETE.as_bytes() {
            self.has_clauses = true;
        } else if name == DELETED_AT.as_bytes() {
            (self.deleted_at, self.has_columns) = (Some(value), true);
        } else if self.reader != Reader::Destination || !name.starts_with(ADDED_PREFIX.as_bytes()) {
            self.has_columns = true;
        }
    }

    /// Returns the fields for which [`Detector::field`] was true. They are columns unless the record is wrapped.
    pub fn wrapper_fields(&self) -> impl Iterator<Item = (&'static str, V)> + use<V> {
        let fields = [(KEY, self.key), (VALUE, self.value), (UNCHANGED, self.unchanged)];
        fields.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    /// Returns the effect of the record, after its last field.
    #[inline]
    pub fn change(&self) -> Change<V> {
        if self.input == Input::Rows || self.has_columns {
            return self.unwrapped();
        }
        let has_parts = self.value.is_some() || self.unchanged.is_some() || self.has_clauses;
        // The export of a view adds the kind of change to each of its rows.
        let may_be_wrapped = has_parts && (self.change.is_none() || self.reader == Reader::Destination);
        match self.key {
            Some(key) if may_be_wrapped && key.is_object() => self.wrapped(key),
            None if !has_parts && self.change.is_some_and(|change| change.is_text(TRUNCATE)) => {
                Change::Truncate
            }
            _ => self.unwrapped(),
        }
    }

    /// Returns [`Change::Row`] or [`Change::Marked`], for a reader whose own columns have the names of the wrapper.
    #[inline]
    pub fn unwrapped(&self) -> Change<V> {
        let has_table_rules = (self.reader, self.input) == (Reader::Table, Input::Auto);
        if self.input == Input::Rows {
            Change::Row
        } else if !has_table_rules && self.change.is_some_and(|change| change.is_text(DELETE)) {
            Change::Marked(CHANGE)
        } else if self
            .deleted_at
            .is_some_and(|time| !time.is_null() && (has_table_rules || !time.is_text("")))
        {
            Change::Marked(DELETED_AT)
        } else {
            Change::Row
        }
    }

    fn wrapped(&self, key: V) -> Change<V> {
        let [row, unchanged] = [self.value, self.unchanged].map(|part| part.filter(|part| !part.is_null()));
        let is_valid =
            self.value.is_some() && row.is_none_or(V::is_object) && unchanged.is_none_or(V::is_array);
        if is_valid && !self.has_clauses {
            Change::Wrapped { key, row, unchanged }
        } else {
            Change::Irregular
        }
    }
}

impl<'a> Change<&'a str> {
    /// Classifies JSON text.
    ///
    /// # Errors
    /// The text is not one JSON object.
    pub fn of_json(record: &'a str, reader: Reader, input: Input) -> serde_json::Result<Change<&'a str>> {
        let mut detector = Detector::new(reader, input);
        members(record, |name, value| _ = detector.field(name.as_bytes(), value))?;
        Ok(detector.change())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql_value::change::{detect, fields_of};
    use crate::sql_value::struct_codec::write_object_of_text;

    fn name<V>(change: Change<V>) -> &'static str {
        match change {
            Change::Row => "row",
            Change::Marked(_) => "marked",
            Change::Wrapped { row: Some(_), .. } => "upsert",
            Change::Wrapped { row: None, .. } => "delete",
            Change::Truncate => "truncate",
            Change::Irregular => "irregular",
        }
    }

    #[test]
    fn the_shared_vectors_hold_for_json_and_for_structs() {
        let vectors = std::fs::read_to_string("../tests/conformance/vectors/changes.json").unwrap();
        let vectors: serde_json::Value = serde_json::from_str(&vectors).unwrap();
        for case in vectors["cases"].as_array().unwrap() {
            let (record, mut encoded) = (case["record"].to_string(), Vec::new());
            write_object_of_text(&mut encoded, record.as_bytes()).unwrap();
            let expected = |exception| case.get(exception).unwrap_or(&case["change"]).as_str().unwrap();
            let in_table = |input| name(detect(&fields_of(&encoded).unwrap(), input).change());
            let in_json = |reader, input| name(Change::of_json(&record, reader, input).unwrap());
            assert_eq!(in_table(Input::Changes), expected("change"), "{record}");
            assert_eq!(in_table(Input::Auto), expected("table_by_default"), "{record}");
            assert_eq!(in_json(Reader::Sink, Input::Auto), expected("change"), "{record}");
            assert_eq!(in_json(Reader::Destination, Input::Auto), expected("destination"), "{record}");
            assert_eq!([in_table(Input::Rows), in_json(Reader::Sink, Input::Rows)], ["row"; 2], "{record}");
        }
    }
}
