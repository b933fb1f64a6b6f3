//! What a task is doing, as its owner stores it.

use super::desired_state::{DesiredState, Intent};
use bytes::Bytes;
use hstream_cluster::NodeId;
use hstream_store::{ShardId, StoreError, now_ms};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a task does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    /// It waits for its first run.
    #[default]
    New,
    /// It waits until others have ended: so many run at a time.
    InLine,
    /// It runs.
    Running,
    /// It waits for its next run, as its interval says.
    Resting,
    /// Its user has paused it.
    Paused,
    /// Its last run failed; another one follows if there is a time for it.
    Failed,
    /// It has done what it was to do.
    Completed,
    /// No node can run it now. Shown and never stored.
    Stranded,
}

/// The status of a task.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The revision of the definition that it is about.
    pub revision: u64,
    /// The node of its last run.
    pub node: Option<NodeId>,
    /// What it does.
    pub activity: Activity,
    /// Since when, in milliseconds since 1970.
    pub since_ms: u64,
    /// Why the last run failed, as one sentence without secrets.
    pub why: Option<String>,
    /// Runs that failed one after the other without any progress.
    pub failures: u32,
    /// Runs that followed a failure, since its user changed something.
    pub restarts: u32,
    /// When the next run begins, in milliseconds since 1970.
    pub next_ms: Option<u64>,
    /// When the run last heard of what it works with, in milliseconds since 1970.
    pub last_message_ms: Option<u64>,
    /// What the run waits for.
    pub waits_for: Option<Waiting>,
    /// What users should know of, as sentences without secrets, the newest last.
    pub notes: Vec<String>,
    /// What was moved for good.
    pub positions: Positions,
    /// Whether the next run goes on where this one was, and not at the beginning.
    pub resumes: bool,
}

/// What a run waits for, as a clause such as "the store has no room", and until when in milliseconds since 1970, if that is known.
pub type Waiting = (String, Option<u64>);

/// What a task has moved for good, of one stream or one shard, since it was created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// Records; those that came again after a failure count again.
    pub records: u64,
    /// Bytes of these records.
    #[serde(default)]
    pub bytes: u64,
    /// The last record, where records of ours are read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<String>,
    /// Whether the next run goes on from here, and not from the beginning.
    #[serde(default)]
    pub resumes: bool,
}

/// Positions by the name of our stream and the shard; who writes has one for all shards, under 0.
pub type Positions = BTreeMap<String, BTreeMap<ShardId, Position>>;

impl Status {
    /// The status as it is stored.
    ///
    /// # Errors
    /// It cannot be written as JSON.
    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("the status of a task: {error}")))
    }

    /// One that cannot be read says as little as none.
    pub fn decode(value: &[u8]) -> Status {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// Whether no run follows before its user says something.
    pub fn is_final(&self) -> bool {
        match self.activity {
            Activity::Completed => true,
            Activity::Failed => self.next_ms.is_none(),
            _ => false,
        }
    }

    /// Whether the owner of the task has something to do, if nothing runs for it.
    pub fn leaves_to_do(&self, intent: Intent) -> bool {
        match intent.wanted {
            DesiredState::Paused => false,
            DesiredState::Deleted => true,
            DesiredState::Running => self.revision != intent.revision || !self.is_final(),
        }
    }

    /// The status in the light of what the task's user has said since it was written.
    #[must_use]
    pub fn under(mut self, intent: Intent) -> Status {
        let (activity, waits_for) = match intent.wanted {
            DesiredState::Paused if self.activity != Activity::Completed => {
                // Its last run may still write what it has.
                let runs = self.activity == Activity::Running;
                (Activity::Paused, self.waits_for.take().filter(|_| runs))
            }
            DesiredState::Running if self.revision != intent.revision => (Activity::New, None),
            _ => return self,
        };
        (self.activity, self.next_ms, self.waits_for) = (activity, None, waits_for);
        self
    }

    /// The status while no node can run the task, as `why` says.
    #[must_use]
    pub fn stranded(self, why: String) -> Status {
        Status { activity: Activity::Stranded, why: Some(why), next_ms: None, waits_for: None, ..self }
    }

    /// The status with which a task begins after its user has said something: only what was moved counts on.
    #[must_use]
    pub fn renewed(self, revision: u64) -> Status {
        let Status { node, positions, resumes, last_message_ms, .. } = self;
        let since_ms = now_ms();
        Status { revision, node, since_ms, positions, resumes, last_message_ms, ..Status::default() }
    }

    /// Records and bytes that were moved for good.
    pub fn delivered(&self) -> (u64, u64) {
        let all = || self.positions.values().flat_map(BTreeMap::values);
        (all().map(|position| position.records).sum(), all().map(|position| position.bytes).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_of_another_release_says_what_it_can() {
        let status = Status::decode(br#"{"activity": "failed", "colour": "blue"}"#);
        assert_eq!(status.activity, Activity::Failed);
        assert_eq!(Status::decode(br#"{"activity": "dreaming"}"#), Status::default());
        // To the byte as earlier releases write it.
        let text = r#"{"revision":0,"node":null,"activity":"new","since_ms":0,"why":null,"failures":0,"restarts":0,"next_ms":null,"last_message_ms":null,"waits_for":["room",5],"notes":[],"positions":{},"resumes":false}"#;
        let waits = Status { waits_for: Some(("room".to_owned(), Some(5))), ..Status::default() };
        assert_eq!(waits.encode().unwrap(), text);
        let stored =
            Status { positions: [("s".to_owned(), [(7, Position::default())].into())].into(), ..status };
        assert_eq!(Status::decode(&stored.encode().unwrap()), stored);
    }
}
