//! Decides whether a table takes the rows out of wrapped records:
//! `{"key": {"id": 1}, "value": {"id": 1, "name": "x"}}`.
//!
//! Change capture and producers for the upstream sinks write this form. `value` is the row, or null for a deletion.
//! `key` has the fields that identify the row, and `unchanged` lists columns whose values were left out.

use crate::{
    catalog::{CHANGE, Mode, ORDER, RECORD_ID, Stream},
    json,
    policy::Policy,
    schema::ColumnKind,
};
use hstreamdb_proto::change::{
    field::{KEY, UNCHANGED, VALUE},
    payload::{Change, Detector, Input},
};
use serde_json::Value;

/// The records that count as wrapped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Unwrapping {
    #[default]
    None,
    /// `value` must repeat every field of `key`, which rules out records that use these names by coincidence.
    IfKeyIsRepeated,
    /// The same, and the record must be a whole row: it has a `value`, and neither `unchanged` nor a kind of change.
    WholeRows,
    All,
}

impl Unwrapping {
    /// Records stay wrapped if the table has the columns `key` and `value`, or if either is part of the primary key or
    /// the cursor. Unless the table is standalone, a column of the wrapped row may have such a name.
    pub fn of<'a>(stream: &Stream, existing: impl Iterator<Item = &'a str>, policy: Policy) -> Unwrapping {
        let is_strict = policy.is_standalone;
        let is_inside =
            |name: &str| stream.value_fields.iter().any(|(field, _)| field.eq_ignore_ascii_case(name));
        let is_wrapper = |name: &str| {
            [KEY, VALUE].iter().any(|ours| name.eq_ignore_ascii_case(ours)) && (is_strict || !is_inside(name))
        };
        let needed = match &stream.mode {
            Mode::Append => false,
            Mode::Latest { key, cursor } => key.iter().chain(cursor).any(|name| is_wrapper(name)),
        };
        if policy.is_mirror || policy.input == Input::Changes {
            Unwrapping::All
        } else if policy.input == Input::Rows
            || needed
            || existing.filter(|name| is_wrapper(name)).count() >= 2
        {
            Unwrapping::None
        } else if policy.follows_catalog_only {
            Unwrapping::WholeRows
        } else if is_strict {
            Unwrapping::IfKeyIsRepeated
        } else {
            Unwrapping::All
        }
    }

    /// Returns the effect of a record whose fields `detector` has seen. `has_change` says whether [`CHANGE`] is one.
    pub fn change<'a>(self, detector: &Detector<&'a str>, has_change: bool) -> Change<&'a str> {
        let change = detector.change();
        let Change::Wrapped { key, row, .. } = change else { return change };
        let is_wrapped = match self {
            Unwrapping::None => false,
            Unwrapping::IfKeyIsRepeated => is_repeated(key, row.unwrap_or(key)),
            Unwrapping::WholeRows => {
                let is_partial = detector.wrapper_fields().any(|(name, _)| name == UNCHANGED);
                !is_partial && !has_change && row.is_some_and(|row| is_repeated(key, row))
            }
            Unwrapping::All => true,
        };
        if is_wrapped { change } else { detector.unwrapped() }
    }
}

/// Whether a field is one of those that wrap a row.
pub fn is_wrapper(name: &str) -> bool {
    matches!(name, KEY | VALUE | UNCHANGED)
}

/// Whether a field may accompany the wrapper.
pub fn is_beside_wrapper(name: &str) -> bool {
    matches!(name, RECORD_ID | ORDER | CHANGE)
}

/// The declared fields of a stream.
pub struct Declared {
    /// The fields that get a column at once.
    pub now: Vec<(String, ColumnKind)>,
    /// The fields that get a column with their first value.
    pub later: Vec<(String, ColumnKind)>,
    /// Whether the stream declares only wrapped records.
    pub is_wrapped: bool,
}

impl Declared {
    pub fn of(stream: &Stream, unwrapping: Unwrapping) -> Declared {
        let is_object =
            |name: &str| stream.fields.iter().any(|(field, kind)| field == name && *kind == ColumnKind::Json);
        if unwrapping == Unwrapping::None || !is_object(KEY) {
            return Declared { now: stream.fields.clone(), later: Vec::new(), is_wrapped: false };
        }
        let (mut later, mut now): (Vec<_>, Vec<_>) =
            stream.fields.iter().cloned().partition(|(name, _)| is_wrapper(name));
        let mut row = stream.value_fields.clone();
        let is_missing =
            |(name, _): &&(String, ColumnKind)| !stream.value_fields.iter().any(|(field, _)| field == name);
        row.splice(0..0, stream.key_fields.iter().filter(is_missing).cloned());
        let is_wrapped = is_object(VALUE) && now.iter().all(|(name, _)| is_beside_wrapper(name));
        if is_wrapped {
            now.retain(|(name, _)| name != CHANGE);
            now.splice(0..0, row);
        } else {
            later.extend(row);
        }
        Declared { now, later, is_wrapped }
    }
}

/// Whether `key` has fields, and `row` has all of them with the same values.
fn is_repeated(key: &str, row: &str) -> bool {
    let parsed = |text: &str| serde_json::from_str::<Value>(text).ok();
    let mut fields = 0;
    let mut found = 0;
    let read = json::members(key, |field, expected| {
        let mut is_same = false;
        let read = json::members(row, |name, text| {
            is_same |= name == field && (text == expected || parsed(text) == parsed(expected));
        });
        fields += 1;
        found += usize::from(is_same && read.is_ok());
    });
    read.is_ok() && fields > 0 && found == fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::change::payload::Reader;

    /// Returns the row of a record that counts as wrapped.
    fn wrapped(record: &str, unwrapping: Unwrapping) -> Option<Option<&str>> {
        let mut detector = Detector::new(Reader::Destination, Input::Auto);
        json::members(record, |name, text| _ = detector.field(name.as_bytes(), text)).unwrap();
        let Change::Wrapped { row, .. } = unwrapping.change(&detector, false) else { return None };
        Some(row)
    }

    #[test]
    fn value_is_unwrapped_only_if_it_repeats_the_key() {
        for (record, inside) in [
            (r#"{"key":{"a":1},"value":{"a":1,"b":1.50}}"#, Some(r#"{"a":1,"b":1.50}"#)),
            (
                r#"{"_hstream_record_id":"1-1-0","value":{"b":2,"a":[1, 2]},"key":{"a":[1,2]}}"#,
                Some(r#"{"b":2,"a":[1, 2]}"#),
            ),
            (r#"{"key":{"a":1},"value":{"a":2}}"#, None),
            (r#"{"key":{"a":1},"value":{"b":1}}"#, None),
            (r#"{"key":{},"value":{"b":1}}"#, None),
            (r#"{"key":{},"value":null}"#, None),
            (r#"{"key":"a","value":{"a":1}}"#, None),
            (r#"{"key":{"a":1},"value":{"a":1},"at":5}"#, None),
            (r#"{"a":1}"#, None),
        ] {
            assert_eq!(wrapped(record, Unwrapping::IfKeyIsRepeated), inside.map(Some), "{record}");
        }
    }

    #[test]
    fn a_null_value_is_a_deletion() {
        for unwrapping in [Unwrapping::IfKeyIsRepeated, Unwrapping::All] {
            assert_eq!(wrapped(r#"{"key":{"a":1},"value":null}"#, unwrapping), Some(None));
            assert_eq!(wrapped(r#"{"key":{"a":1}}"#, unwrapping), None);
        }
    }
}
