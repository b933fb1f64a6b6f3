//! The part of a table's definition that comes from the capture source of its stream.

use super::definition::Definition;
use super::report::{GONE, Report};
use crate::store::ShardId;
use hstream_query::engine::CapturedInput;
use hstreamdb_proto::change::Position;
use serde::{Deserialize, Serialize};

/// The repair of a table that has dropped captured changes.
pub(in crate::query) const MISFIT_REMEDY: &str = "to get these rows, correct the values and reset the table in its source \
    connector, or create the table with a column list that has TEXT for them";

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
    /// The time of its last migration in place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migrated_ms: Option<u64>,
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

    /// Lists the reasons why a table differs from its capture source, apart from those that the source reports itself.
    pub(crate) fn source_differences(&self, report: &Report) -> Vec<String> {
        let name = &self.result.name;
        let own = report.warnings.iter().filter(|one| {
            self.is_table && ["differs from source", "incomplete", "no source"].contains(&one.reason.as_str())
        });
        let dropped = report.dropped.iter().filter(|(reason, lost)| {
            let cleared = self.cleared_rows.get(reason.as_str()).copied().unwrap_or(0);
            self.captured.is_some() && reason.as_str() != GONE && lost.rows > cleared
        });
        let dropped = dropped.map(|(reason, _)| {
            format!("table {name} has dropped captured changes ({reason}); {MISFIT_REMEDY}")
        });
        own.map(|one| one.message.clone()).chain(dropped).collect()
    }

    pub(super) fn captured_input(&self) -> CapturedInput {
        let Captured { verified, trimmed_shards, .. } = self.captured.clone().unwrap_or_default();
        CapturedInput { verified, trimmed_shards }
    }
}
