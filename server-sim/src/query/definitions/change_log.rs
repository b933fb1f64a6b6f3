//! The parts of a table's definition that exist only while queries follow it, or while statements wait for their
//! outcome.

use super::definition::Definition;
use crate::store::ShardId;
use crate::stream::StreamId;
use hstream_query::engine::feature;
use serde::{Deserialize, Serialize};

/// Name prefix of the hidden streams of change logs.
pub(crate) const CHANGE_LOGS: &str = ".changes-";

/// The hidden stream to which every run of a table must write its changes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ChangeLog {
    /// The stream name.
    pub name: String,
    /// The stream id. A log that begins again has another one.
    pub stream: StreamId,
    /// Its only shard.
    pub shard: ShardId,
    /// Whether the owner is about to end the log. A new follower must not use it then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_closing: bool,
}

impl Definition {
    /// Returns the name that the change log of a table has, whenever it has one.
    pub(in crate::query) fn change_log_name(&self) -> String {
        format!("{CHANGE_LOGS}{}", self.task)
    }

    /// Lists the features that a node needs in order to run the table. A copy of the table needs none of them.
    pub(super) fn table_features(&self) -> impl Iterator<Item = String> {
        let used = [(self.change_log.is_some(), feature::TABLE_LOG), (self.has_echoes, feature::OUTCOMES)];
        used.into_iter().filter(|(is_used, _)| *is_used).map(|(_, feature)| feature.0.to_owned())
    }
}
