//! What a query tells about itself, as its owner stores it and as others read it.

use crate::store::{Lsn, ShardId, StoreError};
use crate::task::{Activity, DesiredState, Intent, Status};
use bytes::Bytes;
use hstream_query as engine;
use hstreamdb_proto::api::TaskStatusPb;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// See the module.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// What it does.
    pub task: Status,
    /// Rows that were read, over all its runs.
    pub read: u64,
    /// Results that were written.
    pub written: u64,
    /// Rows that gave no result although they might have, by reason.
    pub dropped: BTreeMap<String, Dropped>,
    /// The next batch that it reads of each shard.
    pub positions: Vec<(ShardId, Lsn)>,
    /// Bytes of its states.
    pub held_bytes: u64,
}

/// Rows that were dropped for one reason.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Dropped {
    /// How many.
    pub rows: u64,
    /// The id of the last one, if it was a single record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<String>,
    /// What was wrong with that one.
    pub why: String,
}

impl Report {
    /// What a run tells at this moment.
    pub fn now(task: Status, stats: &engine::QueryStats) -> Report {
        let now = stats.now();
        let dropped = now.dropped.into_iter().map(|(reason, loss)| {
            let last = loss.last.map(|(shard, batch, index)| format!("{shard}-{batch}-{index}"));
            (reason, Dropped { rows: loss.rows, last, why: loss.why })
        });
        let waits_for = now.waits.map(|why| (why, None));
        Report {
            task: Status { waits_for, ..task },
            read: now.read,
            written: now.written,
            dropped: dropped.collect(),
            positions: now.positions.into_iter().collect(),
            held_bytes: now.held_bytes as u64,
        }
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("the status of a query: {error}")))
    }

    /// One that cannot be read says as little as none.
    pub fn decode(value: &[u8]) -> Report {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// The state as clients know it.
    pub fn state(&self, intent: Intent, terminated: bool) -> TaskStatusPb {
        match (intent.wanted, self.task.activity) {
            (DesiredState::Paused, _) if terminated => TaskStatusPb::TaskTerminated,
            (DesiredState::Deleted, _) => TaskStatusPb::TaskTerminated,
            (DesiredState::Paused, _) => TaskStatusPb::TaskPaused,
            (DesiredState::Running, _) if self.task.revision != intent.revision => TaskStatusPb::TaskResuming,
            (DesiredState::Running, Activity::Failed) if self.task.is_final() => TaskStatusPb::TaskAborted,
            (DesiredState::Running, Activity::Failed | Activity::Stranded) => TaskStatusPb::TaskResuming,
            (DesiredState::Running, _) => TaskStatusPb::TaskRunning,
        }
    }

    /// What a person should know beyond the state, as a clause; `None` if all is well.
    pub fn trouble(&self) -> Option<String> {
        if let Some((what, _)) = &self.task.waits_for {
            return Some(format!("waits: {what}"));
        }
        self.task.why.clone().filter(|_| matches!(self.task.activity, Activity::Failed | Activity::Stranded))
    }
}
