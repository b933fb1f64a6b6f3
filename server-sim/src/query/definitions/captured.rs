//! The part of a table's definition that comes from the capture source of its stream.

use super::definition::Definition;
use crate::store::ShardId;
use hstream_query::internal::CapturedInput;
use hstreamdb_proto::change::Position;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Captured {
    /// Set if the table follows its source: the commit log, and the schema version whose records the table can read.
    pub adopted: Option<(ShardId, u32)>,
    /// As in [`CapturedInput`].
    pub verified: Position,
    pub trimmed_shards: Vec<ShardId>,
    /// The reason why the table lacks the source's newest columns.
    pub obstacle: Option<String>,
}

impl Definition {
    /// Whether it is a table with `FOLLOW_SOURCE`.
    pub(crate) fn follows_source(&self) -> bool {
        self.captured.as_ref().is_some_and(|captured| captured.adopted.is_some())
    }

    /// If a table follows its source, returns the newest schema version of this commit log that it may apply.
    pub(crate) fn adopted_schema(&self, log: ShardId) -> Option<u32> {
        self.captured.as_ref()?.adopted.map(|(known, version)| if known == log { version } else { 0 })
    }

    pub(super) fn captured_input(&self) -> CapturedInput {
        let Captured { verified, trimmed_shards, .. } = self.captured.clone().unwrap_or_default();
        CapturedInput { verified, trimmed_shards }
    }
}
