//! Rewrites a change record of an earlier schema version to the current columns.
//!
//! A mirror that is behind declares only the newest schema, because an existing table must not be migrated backwards.

use crate::sink::json_fields::{Malformed, members};
use hstream_records::commit_log::TableSchema;
use hstreamdb_proto::change::field::{KEY, UNCHANGED, VALUE};
use serde_json::Value;
use std::collections::HashMap;

/// The mapping between two versions of a table.
#[derive(Debug)]
pub(super) struct Projection {
    /// The current name of each column that still exists, as JSON text, by its earlier name.
    names: HashMap<String, String>,
    /// Whether the records fit as they are.
    pub is_identity: bool,
    /// Otherwise the records identify no row, and the source takes a snapshot.
    pub has_same_key: bool,
}

fn columns(schema: &TableSchema) -> impl Iterator<Item = (&String, &Value)> {
    schema.json_schema["properties"][VALUE]["properties"].as_object().into_iter().flatten()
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
            Some((name, columns(current).find(is_same)?.0))
        };
        let names: HashMap<&String, &String> = columns(earlier).filter_map(successor).collect();
        let is_in_key = |name| names.get(name).is_some_and(|new| current.key.contains(new));
        Projection {
            is_identity: columns(earlier).all(|(name, _)| names.get(name) == Some(&name)),
            has_same_key: earlier.key.len() == current.key.len() && earlier.key.iter().all(is_in_key),
            names: names
                .iter()
                .map(|(old, new)| ((*old).clone(), Value::from(new.as_str()).to_string()))
                .collect(),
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
    fn the_columns_of_a_recreated_table_match_by_name() {
        let (earlier, swapped) =
            (schema("1", "id", &[("id", 1), ("n", 2)]), [("n", 1), ("id", 2), ("new", 3)]);
        let projection = Projection::new(&earlier, &schema("2", "id", &swapped));
        assert!(projection.is_identity && projection.has_same_key);
        assert!(!Projection::new(&earlier, &schema("2", "n", &swapped)).has_same_key);
    }
}
