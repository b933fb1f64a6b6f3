//! Rewrites a change record of an earlier schema version to the current columns.
//!
//! A mirror that is behind declares only the newest schema, because an existing table must not be migrated backwards.

use crate::sink::json_fields::{Malformed, elements, members};
use hstream_records::commit_log::TableSchema;
use hstreamdb_proto::change::field::{KEY, UNCHANGED, VALUE};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::HashMap;

/// The mapping between two versions of a table.
#[derive(Debug)]
pub(super) struct Projection {
    /// The current name of each column that still exists, as JSON text, by its earlier name.
    names: HashMap<String, String>,
    /// See [`fills`].
    fills: Vec<(String, String)>,
    /// Whether a record may have a column of `fills` itself.
    may_have_fills: bool,
    /// Whether the records fit as they are.
    pub is_identity: bool,
    /// Otherwise the records identify no row, and the source takes a snapshot.
    pub has_same_key: bool,
}

/// Returns the JSON text of the name and the fill of the columns that `is_new` accepts.
fn fills(current: &TableSchema, is_new: impl Fn(&str) -> bool) -> Vec<(String, String)> {
    let new = current.histories().filter(|column| is_new(column.name));
    let is_json = |text: &&str| !text.contains('\n') && serde_json::from_str::<IgnoredAny>(text).is_ok();
    new.filter_map(|column| Some((json_text(column.name), column.fill.filter(is_json)?.to_owned()))).collect()
}

fn json_text(name: &str) -> String {
    Value::from(name).to_string()
}

impl Projection {
    pub fn new(earlier: &TableSchema, current: &TableSchema) -> Projection {
        let [old_table, new_table] =
            [earlier, current].map(|one| &one.json_schema["hstream_source"]["table_id"]);
        let has_ids = !old_table.is_null() && old_table == new_table;
        let id = |column: &Value| column["hstream_source"]["id"].as_u64().filter(|_| has_ids);
        let successor = |(name, column)| {
            let is_same = |(other, declared): &(&String, &Value)| match id(column).zip(id(declared)) {
                Some((old, new)) => old == new,
                None => *other == name,
            };
            Some((name, current.columns().find(is_same)?.0))
        };
        let names: HashMap<&String, &String> = earlier.columns().filter_map(successor).collect();
        let is_in_key = |name| names.get(name).is_some_and(|new| current.key.contains(new));
        let fills = fills(current, |name| names.values().all(|kept| *kept != name));
        Projection {
            is_identity: fills.is_empty()
                && earlier.columns().all(|(name, _)| names.get(name) == Some(&name)),
            has_same_key: earlier.key.len() == current.key.len() && earlier.key.iter().all(is_in_key),
            names: names.iter().map(|(old, new)| ((*old).clone(), json_text(new))).collect(),
            fills,
            may_have_fills: false,
        }
    }

    /// Maps the records of any version since the last snapshot.
    pub fn by_names(current: &TableSchema) -> Projection {
        let mut names = HashMap::new();
        for column in current.histories() {
            names.extend(column.former_names.iter().map(|name| ((*name).to_owned(), json_text(column.name))));
        }
        names.extend(current.columns().map(|(name, _)| (name.clone(), json_text(name))));
        Projection {
            names,
            fills: fills(current, |_| true),
            may_have_fills: true,
            is_identity: false,
            has_same_key: true,
        }
    }

    /// Replaces `out` with the rewritten record.
    pub fn apply(&self, record: &str, out: &mut String) -> Result<(), Malformed> {
        out.clear();
        out.push('{');
        members(record, |name, value| {
            separate(out);
            match name {
                KEY | VALUE if value.starts_with('{') => {
                    out.extend(["\"", name, "\":{"]);
                    // The object was parsed with its record.
                    let _ = members(value, |column, value| self.push(column, [":", value], out));
                    for (column, fill) in self.fills.iter().filter(|_| name == VALUE) {
                        if !(self.may_have_fills && self.has(record, column)) {
                            separate(out);
                            out.extend([column.as_str(), ":", fill.as_str()]);
                        }
                    }
                    out.push('}');
                }
                UNCHANGED => {
                    out.extend(["\"", name, "\":["]);
                    let columns: Vec<String> = serde_json::from_str(value).unwrap_or_default();
                    columns.iter().for_each(|column| self.push(column, ["", ""], out));
                    out.push(']');
                }
                _ => out.extend([&Value::from(name).to_string(), ":", value]),
            }
        })?;
        out.push('}');
        Ok(())
    }

    /// Whether a record sets or keeps the column whose current name has this JSON text.
    fn has(&self, record: &str, column: &str) -> bool {
        let is_column = |name: &str| self.names.get(name).is_some_and(|current| current == column);
        let mut is_found = false;
        let _ = members(record, |part, value| {
            let _ = match part {
                VALUE => members(value, |name, _| is_found |= is_column(name)),
                UNCHANGED => elements(value, |name| {
                    is_found |= serde_json::from_str::<String>(name).is_ok_and(|name| is_column(&name));
                }),
                _ => Ok(()),
            };
        });
        is_found
    }

    fn push(&self, column: &str, rest: [&str; 2], out: &mut String) {
        if let Some(name) = self.names.get(column) {
            separate(out);
            out.push_str(name);
            out.extend(rest);
        }
    }
}

fn separate(out: &mut String) {
    if !out.ends_with(['{', '[']) {
        out.push(',');
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Map, json};

    fn schema(table_id: &str, key: &str, columns: &[(&str, u32)]) -> TableSchema {
        let columns: Map<_, _> = columns
            .iter()
            .map(|(name, id)| ((*name).to_owned(), json!({"hstream_source": {"id": id}})))
            .collect();
        let json_schema = json!({"hstream_source": {"table_id": table_id}, "properties": {"value": {"properties": columns}}});
        TableSchema { key: vec![key.to_owned()], json_schema, ..TableSchema::default() }
    }

    #[test]
    fn renamed_columns_keep_their_values_and_dropped_ones_lose_them() {
        let earlier = schema("1", "id", &[("id", 1), ("note", 2), ("total", 3), ("body", 4)]);
        let projection = Projection::new(
            &earlier,
            &schema("1", "no", &[("no", 1), ("a\"b", 3), ("text", 4), ("note", 5)]),
        );
        assert!(projection.has_same_key && !projection.is_identity);
        let mut out = String::new();
        for (record, expected) in [
            (
                r#"{"key":{"id":1},"value":{"note":"x","id":1,"total":1.50},"unchanged":["note","body"]}"#,
                r#"{"key":{"no":1},"value":{"no":1,"a\"b":1.50},"unchanged":["text"]}"#,
            ),
            (r#"{"key":{"id":1},"value":null}"#, r#"{"key":{"no":1},"value":null}"#),
        ] {
            projection.apply(record, &mut out).unwrap();
            assert_eq!(out, expected);
        }
    }

    #[test]
    fn only_a_record_from_before_a_column_gets_its_fill() {
        let mut current = schema("1", "id", &[("id", 1), ("b", 2)]);
        current.json_schema["properties"][VALUE]["properties"]["b"]["hstream_source"] =
            json!({"id": 2, "fill": "1.50", "former_names": ["a"]});
        let from = |columns| Projection::new(&schema("1", "id", columns), &current);
        let (first, second, mut out) =
            (from(&[("id", 1)][..]), from(&[("id", 1), ("a", 2)][..]), String::new());
        for (known, record, expected) in [
            (&first, r#"{"key":{"id":1},"value":{"id":1}}"#, r#"{"key":{"id":1},"value":{"id":1,"b":1.50}}"#),
            (&first, r#"{"value":null}"#, r#"{"value":null}"#),
            (&second, r#"{"value":{"a":null}}"#, r#"{"value":{"b":null}}"#),
            (&second, r#"{"value":{},"unchanged":["a"]}"#, r#"{"value":{},"unchanged":["b"]}"#),
        ] {
            for projection in [known, &Projection::by_names(&current)] {
                projection.apply(record, &mut out).unwrap();
                assert_eq!((out.as_str(), projection.is_identity), (expected, false));
            }
        }
    }

    #[test]
    fn the_columns_of_a_recreated_table_match_by_name() {
        let (earlier, swapped) =
            (schema("1", "id", &[("id", 1), ("n", 2)]), [("n", 1), ("id", 2), ("new", 3)]);
        let projection = Projection::new(&earlier, &schema("2", "id", &swapped));
        assert!(projection.is_identity && projection.has_same_key);
        assert!(!Projection::new(&earlier, &schema("2", "n", &swapped)).has_same_key);
    }
}
