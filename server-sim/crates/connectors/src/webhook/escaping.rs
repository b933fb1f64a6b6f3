//! Escapes a body that sinks and SQL tables would apply as a change.
//!
//! The escape is part of the stored text. It therefore passes through queries, and protects readers of every release.

use crate::view_feed::CHANGE_COLUMN;
use hstream_records::{Schema, SchemaKind};
use hstreamdb_proto::change::field::{DELETED_AT, KEY, ORDER, UNCHANGED, VALUE};
use serde::de::{Deserializer as _, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// The fields that delete rows or decide which version of a row stays.
const MARKERS: [&str; 3] = [CHANGE_COLUMN, DELETED_AT, ORDER];
/// The fields that say what happens to the row with [`KEY`]. SQL statements write the last two.
const ACTIONS: [&str; 3] = [VALUE, "update", "delete"];
/// The text before the name of a marker, and before [`KEY`] if that is renamed.
const MARKER_PREFIX: &str = "_webhook";
const KEY_PREFIX: &str = "_webhook_";
/// A change record has no other fields than its own, so this one makes it a plain row.
const EXTRA_FIELD: &str = r#""_webhook":true,"#;

/// Returns the body as a plain row, or `None` if it is one already. `declaration` is that of the target stream.
pub(super) fn escape(body: &[u8], declaration: Option<&Schema>) -> Option<Vec<u8>> {
    // Readers of such a stream drop the extra field.
    let renames_key = declaration.is_some_and(|schema| {
        let names = || schema.columns.iter().map(|column| column.name.to_ascii_lowercase());
        schema.kind == SchemaKind::Stream
            && names().all(|name| may_be_in_change(&name))
            && names().any(|name| ACTIONS.contains(&name.as_str()))
    });
    let mut insertions = Vec::new();
    let mut key = None;
    let mut has_action = false;
    let mut has_others = false;
    let each = |quoted: &str| {
        let start = quoted.as_ptr().addr() - body.as_ptr().addr();
        // A name with half of a surrogate pair is an ordinary one.
        let name = serde_json::from_str::<String>(quoted).unwrap_or_default();
        // Declared columns and the columns of databases match fields in any letter case.
        if MARKERS.iter().any(|marker| name.eq_ignore_ascii_case(marker)) {
            insertions.push((start + 1, MARKER_PREFIX));
        } else if renames_key && name.eq_ignore_ascii_case(KEY) && has_object(body, start + quoted.len()) {
            insertions.push((start + 1, KEY_PREFIX));
        } else if name == KEY && has_object(body, start + quoted.len()) {
            key = Some(start);
        }
        has_action |= ACTIONS.contains(&name.as_str());
        has_others |= !may_be_in_change(&name);
    };
    // The values are not decoded, because SQL too accepts invalid text in the fields that it skips.
    let mut json = serde_json::Deserializer::from_slice(body);
    json.deserialize_map(Names(each)).and_then(|()| json.end()).ok()?;
    if insertions.is_empty() {
        insertions.push((key.filter(|_| has_action && !has_others)?, EXTRA_FIELD));
    }
    let mut escaped = Vec::with_capacity(body.len() + EXTRA_FIELD.len());
    let mut copied = 0;
    for (position, text) in insertions.into_iter().chain([(body.len(), "")]) {
        escaped.extend_from_slice(body.get(copied..position).unwrap_or_default());
        escaped.extend_from_slice(text.as_bytes());
        copied = position;
    }
    Some(escaped)
}

/// Returns whether some reader still takes a record with this field as a change. Sinks ignore the server's fields, and
/// `SELECT *` can drop a name that starts with NUL.
fn may_be_in_change(name: &str) -> bool {
    matches!(name, KEY | UNCHANGED)
        || ACTIONS.contains(&name)
        || name.starts_with("_hstream_")
        || name.starts_with('\0')
}

/// Returns whether the field whose name ends at `name_end` has an object as its value.
fn has_object(body: &[u8], name_end: usize) -> bool {
    body.iter().skip(name_end).find(|byte| **byte != b':' && !byte.is_ascii_whitespace()) == Some(&b'{')
}

/// Visits the names of an object as they are written, with their quotes.
struct Names<F>(F);

impl<'de, F: FnMut(&str)> Visitor<'de> for Names<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<(), A::Error> {
        while let Some((name, IgnoredAny)) = fields.next_entry::<&RawValue, IgnoredAny>()? {
            (self.0)(name.get());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_forms_of_changes_are_escaped() {
        // The text between two bars is inserted.
        for case in [
            r#" { "|_webhook|_hstream_change" : "truncate" } "#,
            r#"{"|_webhook|\u005fhstream_chang\u0065":"delete","|_webhook|_hstream_change":1}"#,
            r#"{"id":1.50,"|_webhook|_AB_cdc_deleted_at":"t","|_webhook|_hstream_order":"9"}"#,
            r#"{"\ud800":"\ud800","n":1e999,"|_webhook|_hstream_change":"truncate"}"#,
            r#"{"value":null, |"_webhook":true,|"k\u0065y" : {"id":1}}"#,
            r#"{"key":1,|"_webhook":true,|"key":{},"value":{},"unchanged":[],"_hstream_record_id":1,"\u0000":1}"#,
            r#"{|"_webhook":true,|"key":{},"update":{}}"#,
            r#"{|"_webhook":true,|"key":{},"delete":{}}"#,
            r#"{"key":{},"value":null,"|_webhook|_hstream_order":"9"}"#,
            r#"{"key":"colour","value":null}"#,
            r#"{"key":{"id":1},"value":null,"at":5}"#,
            r#"{"key":{"id":1}}"#,
            r#"{"inner":{"_hstream_change":"truncate"},"text":"_hstream_change"}"#,
            r#"[{"_hstream_change":"truncate"}]"#,
            r#"{"_hstream_change":"truncate"} {}"#,
            "",
        ] {
            let body: String = case.split('|').step_by(2).collect();
            let escaped = escape(body.as_bytes(), None).map(|bytes| String::from_utf8(bytes).unwrap());
            assert_eq!(escaped, case.contains('|').then(|| case.replace('|', "")), "{body}");
            assert_eq!(escaped.and_then(|once| escape(once.as_bytes(), None)), None, "{body}");
        }
        let escaped = escape(b"{\"a\":\"\xff\",\"_hstream_change\":1}", None).unwrap();
        assert_eq!(escaped, b"{\"a\":\"\xff\",\"_webhook_hstream_change\":1}");
    }
}
