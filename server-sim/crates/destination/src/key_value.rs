//! Unwraps records of the form `{"key": {"id": 1}, "value": {"id": 1, "name": "x"}}`.
//!
//! Producers for the upstream sinks write this form. `value` is the row, and `key` has the fields
//! that identify it.

use crate::{
    catalog::{Mode, RECORD_ID, Stream},
    json,
    schema::ColumnKind,
};
use serde_json::{Map, Value};

const KEY: &str = "key";
const VALUE: &str = "value";
/// The ordering field that HStream adds to records, besides their id.
const ORDER: &str = "_hstream_order";

/// Returns whether wrapped records are unwrapped. They are not if the table has the columns `key`
/// and `value`, or if either is part of the primary key or the cursor.
pub fn are_unwrapped<'a>(stream: &Stream, existing: impl Iterator<Item = &'a str>) -> bool {
    let is_ours = |name: &str| [KEY, VALUE].iter().any(|ours| name.eq_ignore_ascii_case(ours));
    let needed = match &stream.mode {
        Mode::Append => false,
        Mode::Latest { key, cursor } => key.iter().chain(cursor).any(|name| is_ours(name)),
    };
    !needed && existing.filter(|name| is_ours(name)).count() < 2
}

/// Splits the declared fields into those that get a column at once, and those that wait for a
/// record that is not wrapped.
pub fn fields(stream: &Stream, are_unwrapped: bool) -> [Vec<(String, ColumnKind)>; 2] {
    let fields = stream.fields.clone();
    let (wrap, rest): (Vec<_>, Vec<_>) = fields
        .iter()
        .cloned()
        .partition(|(name, kind)| *kind == ColumnKind::Json && (name == KEY || name == VALUE));
    let alone = rest.iter().all(|(name, _)| name == RECORD_ID || name == ORDER);
    if are_unwrapped && wrap.len() == 2 && alone { [rest, wrap] } else { [fields, Vec::new()] }
}

/// Detects the wrapped form while the fields of a record are read.
#[derive(Debug, Default)]
pub struct KeyValueDetector<'a> {
    key: Option<&'a str>,
    value: Option<&'a str>,
    others: bool,
}

impl<'a> KeyValueDetector<'a> {
    pub fn member(&mut self, name: &str, text: &'a str) {
        let object = Some(text).filter(|text| text.starts_with('{'));
        match name {
            RECORD_ID | ORDER => {}
            KEY if object.is_some() => self.key = object,
            VALUE if object.is_some() => self.value = object,
            _ => self.others = true,
        }
    }

    /// Returns the row if the record has only `key` and `value`, and `value` repeats every field of
    /// `key`. The repetition rules out records that use these names by coincidence.
    pub fn row(&self) -> Option<&'a str> {
        let (Some(key), Some(value), false) = (self.key, self.value, self.others) else { return None };
        let key: Map<String, Value> = serde_json::from_str(key).ok()?;
        let mut found = 0;
        json::members(value, |name, text| {
            let same =
                |expected: &Value| serde_json::from_str::<Value>(text).is_ok_and(|text| text == *expected);
            found += usize::from(key.get(&*name).is_some_and(same));
        })
        .ok()?;
        (found > 0 && found == key.len()).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_unwrapped_only_if_it_repeats_the_key() {
        let row = |record: &'static str| {
            let mut seen = KeyValueDetector::default();
            json::members(record, |name, text| seen.member(&name, text)).unwrap();
            seen.row()
        };
        for (record, inside) in [
            (r#"{"key":{"a":1},"value":{"a":1,"b":1.50}}"#, Some(r#"{"a":1,"b":1.50}"#)),
            (
                r#"{"_hstream_record_id":"1-1-0","value":{"b":2,"a":[1, 2]},"key":{"a":[1,2]}}"#,
                Some(r#"{"b":2,"a":[1, 2]}"#),
            ),
            (r#"{"key":{"a":1},"value":{"a":2}}"#, None),
            (r#"{"key":{"a":1},"value":{"b":1}}"#, None),
            (r#"{"key":{},"value":{"b":1}}"#, None),
            (r#"{"key":"a","value":{"a":1}}"#, None),
            (r#"{"key":{"a":1},"value":null}"#, None),
            (r#"{"key":{"a":1},"value":{"a":1},"at":5}"#, None),
            (r#"{"a":1}"#, None),
        ] {
            assert_eq!(row(record), inside, "{record}");
        }
    }
}
