//! The part of a table's description that the state keeps, so that migrations are noticed across restarts.

use super::table::{Column, Table};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Shape {
    /// The columns that records have.
    pub columns: Vec<ColumnShape>,
    /// See [`Table::last_column`]. Release 0.8 does not count dropped columns.
    pub last_column: u32,
    /// The table, or its partitions that hold rows.
    pub leaves: Vec<LeafShape>,
    /// See [`Table::horizon`].
    pub horizon: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnShape {
    pub id: u32,
    pub name: String,
    #[serde(rename = "type")]
    pub type_oid: u32,
    /// See [`Column::version`].
    pub version: u32,
    /// The number of an enum's labels, and their hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    labels: Option<(usize, u32)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LeafShape {
    pub oid: u32,
    pub name: String,
    pub file: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attached_by: Option<u32>,
}

impl Shape {
    pub fn of(table: &Table) -> Shape {
        let columns = table.captured_columns().map(|column| ColumnShape {
            id: column.id,
            name: column.name.clone(),
            type_oid: column.type_oid,
            version: column.version(),
            labels: (!column.labels.is_empty()).then(|| (column.labels.len(), hash(&column.labels))),
        });
        let leaves = table.leaves().map(|part| LeafShape {
            oid: part.oid,
            name: part.sql_name.clone(),
            file: part.file,
            attached_by: part.attached_by,
        });
        Shape {
            columns: columns.collect(),
            last_column: table.last_column,
            leaves: leaves.collect(),
            horizon: table.horizon,
        }
    }
}

impl ColumnShape {
    /// Returns whether `now` still has all labels. It may have more.
    pub fn has_labels_of(&self, now: &Column) -> bool {
        self.labels.is_none_or(|(count, before)| now.labels.get(..count).map(hash) == Some(before))
    }
}

fn hash(labels: &[String]) -> u32 {
    xxh3_64(labels.join("\0").as_bytes()) as u32
}
