//! The known columns of a stream, a table or a view.

use serde::{Deserialize, Serialize};

/// The columns that a name stands for. The catalog and the definitions of queries store this as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    /// What has these columns.
    pub kind: SchemaKind,
    /// The columns, in the order of `*`.
    pub columns: Vec<SchemaColumn>,
    /// The columns of a table's primary key. Empty for other kinds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub primary_key: Vec<String>,
}

/// The origin of a [`Schema`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaKind {
    /// A stream with declared columns. Its records are converted when they are read.
    Stream,
    /// A table.
    Table,
    /// A view whose sources all have declared columns.
    DeclaredView,
    /// Any other view. Only the names of its columns are known, and they are case-sensitive.
    View,
}

/// One column of a [`Schema`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaColumn {
    /// The name as it was declared, which is also the name of the field.
    pub name: String,
    /// The SQL type in its canonical spelling, such as `DECIMAL(12,2)`. Empty if a view's column can have several types.
    #[serde(rename = "type", default, skip_serializing_if = "String::is_empty")]
    pub data_type: String,
    /// Whether the column is `NOT NULL`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_null: bool,
    /// Whether the name was declared in quotes. Only a field with exactly that spelling then has its value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_quoted: bool,
}

impl Schema {
    /// Whether statements over these columns follow PostgreSQL's rules for names and types.
    pub fn is_declared(&self) -> bool {
        self.kind != SchemaKind::View
    }
}
