//! Describes the columns and keys of a table as a catalog entry.

use crate::{
    catalog::StreamName,
    lineage::{Lineage, is_same_name},
    policy::Policy,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// A table whose records are `{"key": …, "value": …}`.
#[derive(Debug)]
pub struct Declaration<'a> {
    pub stream: &'a StreamName,
    pub columns: Vec<DeclaredColumn>,
    pub key: &'a [String],
    /// The database whose SQL types the columns have: `postgresql` or `mysql`.
    pub system: &'static str,
    /// Column ids are comparable only while this stays the same.
    pub table_id: Option<String>,
    pub foreign_keys: &'a [ForeignKey],
    /// The columns that records lack although the settings select them.
    pub missing_columns: Vec<&'a str>,
    pub lineage: &'a Lineage,
    pub policy: Policy,
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct DeclaredColumn {
    #[serde(skip)]
    pub name: String,
    /// The JSON Schema of its values.
    #[serde(skip)]
    pub schema: Value,
    #[serde(rename = "type")]
    pub sql_type: String,
    /// For a user-defined type, a built-in one that holds its values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base_type: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub not_null: bool,
    /// It stays the same when the column is renamed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    #[serde(skip)]
    pub comparison: Option<Comparison>,
}

/// A way in which the database compares values, and copies do not, because they have plain text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// It ignores case or accents.
    Folded,
    /// It orders by the labels of an enum.
    ByLabel,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    pub name: String,
    pub columns: Vec<String>,
    pub parent: StreamName,
    pub parent_columns: Vec<String>,
}

impl Declaration<'_> {
    /// The members of a JSON object have no order, so each column gets its index as `hstream_position`.
    pub fn entry(&self) -> Value {
        let mut key = Map::new();
        let mut value = Map::new();
        for (position, column) in self.columns.iter().enumerate() {
            let mut schema = column.schema.clone();
            schema["hstream_position"] = json!(position);
            if self.key.contains(&column.name) {
                key.insert(column.name.clone(), schema.clone());
            }
            schema["hstream_source"] = json!(column);
            if let Some(id) = column.id {
                self.add_lineage(id, &mut schema["hstream_source"]);
            }
            value.insert(column.name.clone(), schema);
        }
        let mut source = json!({"system": self.system, "foreign_keys": self.foreign_keys});
        if let Some(id) = &self.table_id {
            source["table_id"] = json!(id);
        }
        if self.policy.follows_in_place || !self.lineage.is_empty() {
            source["in_place"] = json!(true);
        }
        set_list(&mut source, "missing_columns", &self.missing_columns);
        let notes = [Comparison::Folded, Comparison::ByLabel].into_iter().filter_map(|kind| self.note(kind));
        set_list(&mut source, "notes", &Vec::from_iter(notes));
        json!({
            "name": self.stream.name,
            "namespace": self.stream.namespace,
            "supported_sync_modes": ["incremental"],
            "source_defined_cursor": true,
            "source_defined_primary_key": self.key.iter().map(|column| ["key", column]).collect::<Vec<_>>(),
            "json_schema": {"type": "object", "hstream_source": source, "properties": {
                "key": {"type": "object", "properties": key},
                "value": {"type": ["object", "null"], "properties": value},
            }},
        })
    }

    fn add_lineage(&self, id: u32, source: &mut Value) {
        if let Some(fill) = self.lineage.fill(id) {
            source["fill"] = json!(fill);
        }
        let is_free = |name: &&str| {
            let has_it = |column: &DeclaredColumn| {
                column.name == *name || (column.id != Some(id) && is_same_name(&column.name, name))
            };
            !self.columns.iter().any(has_it)
        };
        set_list(source, "former_names", &Vec::from_iter(self.lineage.former_names(id).filter(is_free)));
    }

    fn note(&self, comparison: Comparison) -> Option<String> {
        let columns = self.columns.iter().filter(|column| column.comparison == Some(comparison));
        let names = columns.map(|column| format!("{}.{}", self.stream, column.name));
        let names = names.reduce(|list, name| list + ", " + &name)?;
        Some(match comparison {
            Comparison::Folded => format!(
                "the source ignores case or accents in {names}, but copies compare text exactly, so joins and filters \
                 can find fewer rows; compare with lower(), or use one spelling in the source"
            ),
            Comparison::ByLabel => format!(
                "the source orders {names} by the labels of an enum, but copies order text alphabetically; rank the \
                 labels with CASE"
            ),
        })
    }
}

fn set_list(object: &mut Value, field: &str, list: &[impl Serialize]) {
    if !list.is_empty() {
        object[field] = json!(list);
    }
}
