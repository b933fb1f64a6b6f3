//! Describes the columns and keys of a table as a catalog entry.

use crate::catalog::StreamName;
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
        let (mut key, mut value) = (Map::new(), Map::new());
        for (position, column) in self.columns.iter().enumerate() {
            let mut schema = column.schema.clone();
            schema["hstream_position"] = json!(position);
            if self.key.contains(&column.name) {
                key.insert(column.name.clone(), schema.clone());
            }
            schema["hstream_source"] = json!(column);
            value.insert(column.name.clone(), schema);
        }
        let mut source = json!({"system": self.system, "foreign_keys": self.foreign_keys});
        if let Some(id) = &self.table_id {
            source["table_id"] = json!(id);
        }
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
}
