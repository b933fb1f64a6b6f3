//! Splits a record into its fields, and flattens change records.

use crate::{catalog::Stream, json, schema::ColumnKind};
use hstreamdb_proto::change::{
    field::{ADDED_PREFIX, CHANGE, KEY, UNCHANGED, VALUE},
    payload::{Change, Detector, Input, Reader},
};
use std::borrow::Cow;

/// The column that lists the columns which an update has left out.
pub const UNCHANGED_COLUMN: &str = "_hstream_unchanged";

/// The names and JSON texts of a record's fields. One value serves many records, to reuse its memory.
#[derive(Debug, Default)]
pub struct Fields<'a> {
    list: Vec<(Cow<'a, str>, &'a str)>,
    flat: Vec<(Cow<'a, str>, &'a str)>,
}

impl<'a> Fields<'a> {
    /// Replaces the fields with those of `record`.
    ///
    /// # Errors
    /// The record is not an object.
    pub fn read(&mut self, record: &'a str) -> serde_json::Result<()> {
        self.list.clear();
        json::members(record, |name, value| self.list.push((name, value)))
    }

    /// Returns the text of a field. Of fields with the same name, the last counts.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.list.iter().rfind(|(known, _)| known == name).map(|(_, value)| *value)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &'a str)> {
        self.list.iter().map(|(name, value)| (&**name, *value))
    }

    /// Replaces `key` and `value` of a change record with the row's fields and the kind of change.
    /// Any other record stays as it is. So does one whose row contradicts its key, unless all records are changes.
    pub fn flatten(&mut self, input: Input) {
        let Fields { list, flat } = self;
        let mut detector = Detector::new(Reader::Destination, input);
        list.iter().for_each(|(name, value)| _ = detector.field(name.as_bytes(), *value));
        let Change::Wrapped { key, row, .. } = detector.change() else { return };
        flat.clear();
        if row.is_some_and(|row| json::members(row, |name, value| flat.push((name, value))).is_err()) {
            return;
        }
        let mut agrees = true;
        let read =
            json::members(key, |name, value| match flat.iter_mut().rfind(|(known, _)| *known == name) {
                Some((_, in_row)) => agrees &= std::mem::replace(in_row, value) == value,
                None => flat.push((name, value)),
            });
        if read.is_err() || !(agrees || input == Input::Changes) {
            return;
        }
        flat.push((CHANGE.into(), if row.is_none() { "\"delete\"" } else { "\"upsert\"" }));
        flat.extend(list.drain(..).filter_map(|(name, value)| match &*name {
            KEY | VALUE => None,
            UNCHANGED => Some((UNCHANGED_COLUMN.into(), value)),
            _ => Some((name, value)),
        }));
        std::mem::swap(list, flat);
    }
}

fn is_envelope(name: &str) -> bool {
    matches!(name, KEY | VALUE | UNCHANGED) || name.starts_with(ADDED_PREFIX)
}

/// Returns whether records in the form of a change are flattened. A `schema` of the user may describe only their rows.
pub fn may_have_changes(stream: &Stream) -> bool {
    change_columns(stream).is_some() || !stream.fields.iter().any(|(name, _)| name == KEY || name == VALUE)
}

/// Returns the columns of the flattened records, if the catalog describes change records.
pub fn change_columns(stream: &Stream) -> Option<Vec<(String, ColumnKind)>> {
    let kind = |wanted: &str| stream.fields.iter().find(|(name, _)| name == wanted).map(|(_, kind)| *kind);
    let has_changes = kind(KEY) == Some(ColumnKind::Json)
        && matches!(kind(VALUE), None | Some(ColumnKind::Json))
        && stream.fields.iter().all(|(name, _)| is_envelope(name));
    let row = stream.value_fields.iter().chain(&stream.key_fields);
    let added = stream.fields.iter().filter(|(name, _)| name.starts_with(ADDED_PREFIX));
    let change = [(CHANGE.to_owned(), ColumnKind::Text), (UNCHANGED_COLUMN.to_owned(), ColumnKind::Json)];
    has_changes.then(|| row.chain(added).cloned().chain(change).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_change_records_are_flattened() {
        for (record, flat) in [
            (r#"{"key":{"a":1},"value":{"b":2,"a":1}}"#, r#"b=2 a=1 _hstream_change="upsert""#),
            (
                r#"{"key":{"a":1},"value":null,"_hstream_x":5}"#,
                r#"a=1 _hstream_change="delete" _hstream_x=5"#,
            ),
            (
                r#"{"key":{"a":1},"value":{},"unchanged":["b"]}"#,
                r#"a=1 _hstream_change="upsert" _hstream_unchanged=["b"]"#,
            ),
            (r#"{"key":{"a":1},"value":{"a":2}}"#, r#"key={"a":1} value={"a":2}"#),
            (r#"{"key":{"a":1},"value":3}"#, r#"key={"a":1} value=3"#),
            (r#"{"key":"a","value":{}}"#, r#"key="a" value={}"#),
            (r#"{"key":{},"value":{},"at":1}"#, "key={} value={} at=1"),
        ] {
            let mut fields = Fields::default();
            fields.read(record).unwrap();
            fields.flatten(Input::Auto);
            let found: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
            assert_eq!(found.join(" "), flat);
        }
    }
}
