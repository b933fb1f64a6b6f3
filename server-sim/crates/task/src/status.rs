//! The stored status of a task.

use super::desired_state::{DesiredState, Intent};
use super::health::Health;
use bytes::Bytes;
use hstream_cluster::NodeId;
use hstream_store::{ShardId, StoreError, now_ms};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The current activity of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    /// Waiting for the first run.
    #[default]
    New,
    /// Queued, because the limit of concurrent runs is reached.
    InLine,
    /// A run is in progress.
    Running,
    /// Waiting for the next scheduled run.
    Resting,
    /// Paused by the user.
    Paused,
    /// The last run failed. The task is retried if [`Status::next_ms`] is set.
    Failed,
    /// All work is done.
    Completed,
    /// No node can run the task now. Reported to users, but never stored.
    Stranded,
}

/// The status of a task.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The revision of the definition that this status refers to.
    pub revision: u64,
    /// The node of the last run.
    pub node: Option<NodeId>,
    /// The current activity.
    pub activity: Activity,
    /// Start of the activity, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// Why the last run failed, as one sentence without secrets.
    pub why: Option<String>,
    /// Consecutive runs that failed without progress.
    pub failures: u32,
    /// Restarts after a failure since the user's last request.
    pub restarts: u32,
    /// Start of the next run, in milliseconds since the Unix epoch.
    pub next_ms: Option<u64>,
    /// Time of the last message that the run received, in milliseconds since the Unix epoch.
    pub last_message_ms: Option<u64>,
    /// The reason why the run is waiting, if it is.
    pub waits_for: Option<Waiting>,
    /// Notes for the user, as sentences without secrets. The newest is last.
    pub notes: Vec<String>,
    /// The durably delivered records, by stream and shard.
    pub positions: Positions,
    /// Whether the next run resumes from a checkpoint instead of the beginning.
    pub resumes: bool,
}

/// The reason for a wait, such as "the store has no room", and its end in milliseconds since the
/// Unix epoch, if known.
pub type Waiting = (String, Option<u64>);

/// The durably delivered records of one stream or shard since the task was created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// Number of records. Records that are delivered again after a failure count twice.
    pub records: u64,
    /// Bytes of these records.
    #[serde(default)]
    pub bytes: u64,
    /// Id of the last record, if the task reads from a stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<String>,
    /// Whether the next run resumes from this position instead of the beginning.
    #[serde(default)]
    pub resumes: bool,
}

/// Positions by stream name and shard. A task that writes to a stream has one position for all
/// shards, under shard 0.
pub type Positions = BTreeMap<String, BTreeMap<ShardId, Position>>;

impl Status {
    /// Encodes the status for the store.
    ///
    /// # Errors
    /// JSON serialisation fails.
    pub fn encode(&self) -> Result<Bytes, StoreError> {
        self.encode_with(&Health::default())
    }

    /// Like [`Status::encode`], with the field `health`. A node of 0.7 drops it when it runs the task.
    ///
    /// # Errors
    /// JSON serialisation fails.
    pub fn encode_with(&self, health: &Health) -> Result<Bytes, StoreError> {
        #[derive(Serialize)]
        struct Stored<'a> {
            #[serde(flatten)]
            status: &'a Status,
            #[serde(skip_serializing_if = "Option::is_none")]
            health: Option<&'a Health>,
        }
        let health = Some(health).filter(|health| **health != Health::default());
        let text = serde_json::to_vec(&Stored { status: self, health });
        text.map(Bytes::from)
            .map_err(|error| StoreError::Io(format!("cannot encode the status of a task: {error}")))
    }

    /// Decodes a stored status. An unreadable value gives the default status.
    pub fn decode(value: &[u8]) -> Status {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// Decodes the health in a stored status, if it has one.
    pub fn decode_health(value: &[u8]) -> Option<Health> {
        #[derive(Deserialize)]
        struct Stored {
            health: Health,
        }
        serde_json::from_slice(value).ok().map(|Stored { health }| health)
    }

    /// Returns whether the task stays stopped until the user's next request.
    pub fn is_final(&self) -> bool {
        match self.activity {
            Activity::Completed => true,
            Activity::Failed => self.next_ms.is_none(),
            _ => false,
        }
    }

    /// Returns whether the owner must start or delete the task, given that it is not running.
    pub fn leaves_to_do(&self, intent: Intent) -> bool {
        match intent.wanted {
            DesiredState::Paused => false,
            DesiredState::Deleted => true,
            DesiredState::Running => self.revision != intent.revision || !self.is_final(),
        }
    }

    /// Adjusts the status for user requests made after it was written.
    #[must_use]
    pub fn under(mut self, intent: Intent) -> Status {
        let (activity, waits_for) = match intent.wanted {
            DesiredState::Paused if self.activity != Activity::Completed => {
                // The last run may still be flushing.
                let runs = self.activity == Activity::Running;
                (Activity::Paused, self.waits_for.take().filter(|_| runs))
            }
            DesiredState::Running if self.revision != intent.revision => (Activity::New, None),
            _ => return self,
        };
        (self.activity, self.next_ms, self.waits_for) = (activity, None, waits_for);
        self
    }

    /// Marks the status as [`Activity::Stranded`], with the reason `why`.
    #[must_use]
    pub fn stranded(self, why: String) -> Status {
        Status { activity: Activity::Stranded, why: Some(why), next_ms: None, waits_for: None, ..self }
    }

    /// Returns the initial status for a new `revision`. It keeps the node, the positions and
    /// the time of the last message.
    #[must_use]
    pub fn renewed(self, revision: u64) -> Status {
        let Status { node, positions, resumes, last_message_ms, .. } = self;
        let since_ms = now_ms();
        Status { revision, node, since_ms, positions, resumes, last_message_ms, ..Status::default() }
    }

    /// Returns the total of durably delivered records and bytes.
    pub fn delivered(&self) -> (u64, u64) {
        let all = || self.positions.values().flat_map(BTreeMap::values);
        (all().map(|position| position.records).sum(), all().map(|position| position.bytes).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_encoding_is_compatible_across_releases() {
        let status = Status::decode(br#"{"activity": "failed", "colour": "blue"}"#);
        assert_eq!(status.activity, Activity::Failed);
        assert_eq!(Status::decode(br#"{"activity": "dreaming"}"#), Status::default());
        // Byte for byte the encoding of earlier releases.
        let text = r#"{"revision":0,"node":null,"activity":"new","since_ms":0,"why":null,"failures":0,"restarts":0,"next_ms":null,"last_message_ms":null,"waits_for":["room",5],"notes":[],"positions":{},"resumes":false}"#;
        let waits = Status { waits_for: Some(("room".to_owned(), Some(5))), ..Status::default() };
        assert_eq!(waits.encode().unwrap(), text);
        let stored =
            Status { positions: [("s".to_owned(), [(7, Position::default())].into())].into(), ..status };
        assert_eq!(Status::decode(&stored.encode().unwrap()), stored);
        let health = Health { warnings: [("a".into(), "b".into())].into(), ..Health::default() };
        let both = stored.encode_with(&health).unwrap();
        assert_eq!((Status::decode(&both), Status::decode_health(&both)), (stored, Some(health)));
    }
}
