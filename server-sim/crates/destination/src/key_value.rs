//! Recognises wrapped records: `{"key": {"id": 1}, "value": {"id": 1, "name": "x"}}`.
//!
//! Change capture and producers for the upstream sinks write this form. `value` is the row, or null for a deletion.
//! `key` has the fields that identify the row, and `unchanged` lists columns whose values were left out.

use crate::{
    catalog::{CHANGE, Mode, ORDER, RECORD_ID, Stream},
    json,
    policy::Policy,
    schema::ColumnKind,
};
use serde_json::Value;

const KEY: &str = "key";
const VALUE: &str = "value";
const UNCHANGED: &str = "unchanged";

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
        if needed || existing.filter(|name| is_wrapper(name)).count() >= 2 {
            Unwrapping::None
        } else if policy.follows_catalog_only {
            Unwrapping::WholeRows
        } else if is_strict {
            Unwrapping::IfKeyIsRepeated
        } else {
            Unwrapping::All
        }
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

/// Collects the wrapper while the fields of a record are read. The values are JSON text.
#[derive(Debug, Default)]
pub struct Wrapper<'a> {
    key: Option<&'a str>,
    value: Option<&'a str>,
    unchanged: Option<&'a str>,
    has_other_fields: bool,
    has_change: bool,
}

/// The parts of a wrapped record, as JSON text.
#[derive(Debug, PartialEq, Eq)]
pub struct Wrapped<'a> {
    pub key: &'a str,
    /// `None` for a deletion.
    pub row: Option<&'a str>,
    pub unchanged: Option<&'a str>,
}

impl<'a> Wrapper<'a> {
    /// Returns whether the field belongs to the wrapper.
    pub fn member(&mut self, name: &str, text: &'a str) -> bool {
        match name {
            KEY => self.key = Some(text),
            VALUE => self.value = Some(text),
            UNCHANGED => self.unchanged = Some(text),
            CHANGE => self.has_change = true,
            _ => self.has_other_fields |= !is_beside_wrapper(name),
        }
        is_wrapper(name)
    }

    /// Returns the collected fields, for a record that is not wrapped.
    pub fn members(&self) -> impl Iterator<Item = (&'static str, &'a str)> {
        let members = [(KEY, self.key), (VALUE, self.value), (UNCHANGED, self.unchanged)];
        members.into_iter().filter_map(|(name, text)| Some((name, text?)))
    }

    pub fn wrapped(&self, unwrapping: Unwrapping) -> Option<Wrapped<'a>> {
        let (Some(key), Some(value), false) = (self.key, self.value, self.has_other_fields) else {
            return None;
        };
        let row = Some(value).filter(|value| *value != "null");
        let unchanged = self.unchanged.filter(|names| *names != "null");
        let has_form = key.starts_with('{')
            && row.is_none_or(|row| row.starts_with('{'))
            && unchanged.is_none_or(|names| names.starts_with('['));
        let is_wrapped = match unwrapping {
            Unwrapping::None => false,
            Unwrapping::IfKeyIsRepeated => has_form && is_repeated(key, row.unwrap_or(key)),
            Unwrapping::WholeRows => {
                self.unchanged.is_none() && !self.has_change && row.is_some_and(|row| is_repeated(key, row))
            }
            Unwrapping::All => has_form,
        };
        is_wrapped.then_some(Wrapped { key, row, unchanged })
    }
}

/// Whether `key` has fields, and `row` has all of them with the same values.
fn is_repeated(key: &str, row: &str) -> bool {
    let parsed = |text: &str| serde_json::from_str::<Value>(text).ok();
    let (mut fields, mut found) = (0, 0);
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

    fn wrapped(record: &str, unwrapping: Unwrapping) -> Option<Wrapped<'_>> {
        let mut wrapper = Wrapper::default();
        json::members(record, |name, text| _ = wrapper.member(&name, text)).unwrap();
        wrapper.wrapped(unwrapping)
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
            assert_eq!(
                wrapped(record, Unwrapping::IfKeyIsRepeated).map(|found| found.row),
                inside.map(Some),
                "{record}"
            );
        }
    }

    #[test]
    fn a_null_value_is_a_deletion() {
        for unwrapping in [Unwrapping::IfKeyIsRepeated, Unwrapping::All] {
            let deletion = Wrapped { key: r#"{"a":1}"#, row: None, unchanged: None };
            assert_eq!(wrapped(r#"{"key":{"a":1},"value":null}"#, unwrapping), Some(deletion));
            assert_eq!(wrapped(r#"{"key":{"a":1}}"#, unwrapping), None);
        }
    }
}
