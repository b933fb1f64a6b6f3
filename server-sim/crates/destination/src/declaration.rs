//! The columns and the key of a captured table, as its source declares them. A mirror stores this form.

use crate::schema::{ColumnKind, is_captured};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// One version of a captured table. It has no columns for any other stream.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Declaration {
    /// `postgresql` or `mysql`, or empty if unknown.
    pub system: String,
    /// The ids of columns are comparable only under the same one.
    pub table_id: Option<String>,
    /// In the source's order, as is the key.
    pub columns: Vec<SourceColumn>,
    pub key: Vec<String>,
    /// Whether the source is a copy, which leaves cheap migrations to this program.
    #[serde(default)]
    pub is_in_place: bool,
    /// The selected columns that the source cannot capture.
    #[serde(default)]
    pub missing_columns: Vec<String>,
    /// The source's warnings about values that copies compare differently.
    #[serde(default)]
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SourceColumn {
    pub name: String,
    /// The JSON Schema.
    schema: Value,
}

impl Declaration {
    /// Reads the JSON Schema of a stream.
    pub fn of(schema: &Value) -> Declaration {
        let inside = |object: &str| &schema["properties"][object]["properties"];
        let all = inside("value").as_object().into_iter().flatten();
        let mut columns: Vec<SourceColumn> = all
            .filter(|(_, schema)| is_captured(schema))
            .map(|(name, schema)| SourceColumn { name: name.clone(), schema: schema.clone() })
            .collect();
        columns.sort_by_key(|column| column.schema["hstream_position"].as_u64());
        let names = columns.iter().map(|column| column.name.clone());
        let key = names.filter(|name| inside("key").get(name).is_some()).collect();
        let text = |name: &str| schema["hstream_source"][name].as_str().map(str::to_owned);
        let texts =
            |name: &str| Vec::<String>::deserialize(&schema["hstream_source"][name]).unwrap_or_default();
        Declaration {
            system: text("system").unwrap_or_default(),
            table_id: text("table_id"),
            columns,
            key,
            is_in_place: schema["hstream_source"]["in_place"] == true,
            missing_columns: texts("missing_columns"),
            notes: texts("notes"),
        }
    }

    /// Returns the missing columns that a copy does not compute itself.
    pub fn lacking(&self, is_computed: impl Fn(&str) -> bool) -> Vec<String> {
        self.missing_columns.iter().filter(|name| !is_computed(name)).cloned().collect()
    }

    pub fn column(&self, name: &str) -> Option<&SourceColumn> {
        self.columns.iter().find(|column| column.name == name)
    }
}

impl SourceColumn {
    pub fn kind(&self) -> ColumnKind {
        ColumnKind::of(&self.schema)
    }

    /// A number that survives a rename.
    pub fn id(&self) -> Option<u64> {
        self.schema["hstream_source"]["id"].as_u64()
    }

    /// The JSON text of its value in the rows that are older than the column.
    pub fn fill(&self) -> Option<&str> {
        self.schema["hstream_source"]["fill"].as_str()
    }

    /// The type in the source's SQL.
    pub fn sql_type(&self) -> Option<&str> {
        self.schema["hstream_source"]["type"].as_str()
    }

    /// For a user-defined type, a built-in one that holds its values.
    pub fn base_type(&self) -> Option<&str> {
        self.schema["hstream_source"]["base_type"].as_str()
    }

    /// This can be ahead of the records, so it must not be enforced.
    pub fn is_not_null(&self) -> bool {
        self.schema["hstream_source"]["not_null"] == true
    }

    pub fn has_type_of(&self, other: &SourceColumn) -> bool {
        self.kind() == other.kind() && self.sql_type() == other.sql_type()
    }
}
