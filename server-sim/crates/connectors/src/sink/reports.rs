//! The messages in which a destination describes its tables.

use crate::airbyte::StreamName;
use hstreamdb_proto::change::TableState;
use serde::Deserialize;
use serde_json::Value;

/// A message of the protocol extension.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "UPPERCASE")]
pub(super) enum Report {
    Target { target: Target },
    Position { position: StoredState },
    Table { table: TableReport },
}

/// The table to which a stream goes.
#[derive(Debug, Deserialize)]
pub(super) struct Target {
    pub stream_descriptor: Option<StreamName>,
    /// `None` if the table does not exist.
    pub id: Option<String>,
    pub is_empty: Option<bool>,
    /// Changes when the database may have lost transactions.
    pub timeline: Option<String>,
    /// Whether an enforced foreign key refers to the table of a mirror.
    pub is_referenced: Option<bool>,
}

/// The last state that the destination has committed, or null.
#[derive(Debug, Deserialize)]
pub(super) struct StoredState {
    #[serde(default)]
    pub state: Value,
}

/// The destination's own finding about a table of a mirror.
#[derive(Debug, Deserialize)]
pub(super) struct TableReport {
    pub stream_descriptor: StreamName,
    pub state: TableState,
    pub reason: Option<String>,
    /// The last state up to which a failed table is complete, or null.
    #[serde(default)]
    pub since: Value,
}

impl Report {
    /// Returns `None` for any other line.
    pub fn parse(line: &[u8]) -> Option<Report> {
        serde_json::from_slice(line).ok()
    }
}
