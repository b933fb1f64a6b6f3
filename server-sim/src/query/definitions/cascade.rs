//! The stored intention to refresh the readers of a view or a table.

use super::definition::Definition;
use crate::store::StoreError;
use bytes::Bytes;
use hstreamdb_proto::partition::key_hash;
use serde::{Deserialize, Serialize};

/// Key prefix of cascades, which a random id follows.
pub(crate) const CASCADES: &str = "query/cascade/";

/// It is written before the view changes, and deleted after the last reader.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Cascade {
    /// The node that runs it.
    pub node: u32,
    pub created_ms: u64,
    /// The token whose rights apply, unless it has all rights.
    pub maker: Option<String>,
    /// The view or the table. Its creation time tells it from a later one of that name.
    pub view: String,
    pub view_created_ms: u64,
    /// The revision of the view before the statement, and the digest of its new text. `None` for `REFRESH`.
    pub change: Option<(u64, u32)>,
    /// The names of the queries in order, each with its value of `STATE`.
    pub queries: Vec<(String, Option<String>)>,
    /// The views whose sinks are reset.
    pub exported: Vec<String>,
    /// Whether the statement has `STATE = KEEP`, which spares the sinks.
    pub keeps_state: bool,
    pub is_online: bool,
}

impl Cascade {
    /// Lets the cascade continue only once the view has got this statement.
    pub fn await_change(&mut self, view: &Definition, sql: &str) {
        self.change = Some((view.intent.revision, digest(sql)));
    }

    /// Whether the statement has changed its view.
    pub fn has_begun(&self, view: &Definition) -> bool {
        self.change
            .is_none_or(|(revision, text)| view.intent.revision > revision && digest(&view.sql) == text)
    }

    /// Whether it gives a view this definition: as the change of its statement, or by refreshing the view.
    pub fn changes(&self, view: &Definition) -> bool {
        if view.result.name == self.view && view.created_ms == self.view_created_ms {
            return self.change.is_none_or(|(_, text)| digest(&view.sql) == text);
        }
        self.queries.iter().any(|(id, _)| *id == view.id)
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        serde_json::to_vec(self)
            .map(Bytes::from)
            .map_err(|error| StoreError::Io(format!("a cascade: {error}")))
    }
}

/// Ignores spaces, because the options of a forwarded statement leave some.
fn digest(sql: &str) -> u32 {
    key_hash(&String::from_iter(sql.split_whitespace())) as u32
}
