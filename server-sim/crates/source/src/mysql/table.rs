//! A table whose changes are being captured.

use super::{
    definition::Definition, layout::Layout, name::TableName, origin::Origin, position::Position,
    record::RecordWriter,
};
use hstream_airbyte::failure::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The table's entry in the state.
#[derive(Debug, Serialize, Deserialize)]
pub struct TableState {
    /// The stream's name does not have the default database, which can be changed.
    pub database: String,
    pub definition: Definition,
    /// The position of the snapshot, while the reader is still before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Position>,
    /// The columns that were dropped since the snapshot. Earlier records still have their values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dropped: Vec<String>,
    #[serde(default)]
    pub basis: Basis,
    /// Earlier records are no longer right. A snapshot follows once the reader has caught up.
    #[serde(skip)]
    pub is_outdated: bool,
}

/// The source of a table's definition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Basis {
    #[default]
    Server,
    Statement,
    /// The definition is an earlier one, and must not be used for rows.
    Unknown,
}

impl TableState {
    pub fn new(name: &TableName, definition: Definition, snapshot: Option<Position>) -> TableState {
        TableState {
            database: name.database.clone(),
            definition,
            snapshot,
            dropped: Vec::new(),
            basis: Basis::Server,
            is_outdated: false,
        }
    }

    /// An entry that 0.7 must not continue is wrapped in one for no database, for which that release takes a snapshot.
    pub fn entry(&self) -> Value {
        if !self.is_outdated && self.basis != Basis::Unknown {
            return json!(self);
        }
        json!({"database": "", "definition": {"columns": [], "key": []}, "migrating": self, "is_outdated": self.is_outdated})
    }

    pub fn of_entry(entry: &Value) -> serde_json::Result<TableState> {
        let state = TableState::deserialize(entry.get("migrating").unwrap_or(entry))?;
        Ok(TableState { is_outdated: entry["is_outdated"] == true, ..state })
    }
}

#[derive(Debug)]
pub struct Table {
    pub state: TableState,
    pub writer: RecordWriter,
    /// The layout of the last table map, if that agrees with the definition.
    pub layout: Option<Layout>,
    /// Whether `writer` has announced its columns before a change.
    pub is_declared: bool,
    /// Whether a change that does not fit this definition was reported.
    pub has_gap: bool,
    last_map: Vec<u8>,
}

impl Table {
    pub async fn new(name: &TableName, state: TableState, origin: &Origin<'_>) -> Result<Table> {
        let writer = origin.writer(name, &state.definition).await?;
        Ok(Table { state, writer, layout: None, is_declared: false, has_gap: false, last_map: Vec::new() })
    }

    /// Adopts the columns of a table map event.
    pub fn map(&mut self, columns: &[u8], is_mariadb: bool) {
        if self.last_map != columns && self.state.basis != Basis::Unknown {
            self.layout = Layout::new(columns, &self.writer.fields, is_mariadb);
            columns.clone_into(&mut self.last_map);
        }
    }
}
