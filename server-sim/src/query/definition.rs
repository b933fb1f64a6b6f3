//! The stored definition of a query: its statement, sources, outputs and desired state.

use crate::store::{Lsn, ShardId, StoreError};
use crate::stream::StreamId;
use crate::task::{Intent, TaskDefinition, decode_definition, new_task, producer};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Key prefix of all definitions.
pub(super) const DEFINITIONS: &str = "query/def/";
/// Key prefix of the checkpoints of queries.
const TASKS: &str = "query/task/";
/// Format version of definitions. A release ignores queries with a higher version than it knows.
const FORMAT: u32 = 1;
/// The format of push queries. Releases that know only [`FORMAT`] would list them, and could not write their results.
const PUSH_FORMAT: u32 = 2;
/// Prefix of the names of push queries. Clients cannot use such names.
pub(super) const PUSH_QUERIES: &str = ".push-";
/// Prefix of the hidden streams that hold the rows of push queries.
pub(super) const PUSH_RESULTS: &str = ".results-";
/// Name prefix that clients use for temporary queries and their streams.
const TEMPORARY: &str = "cli_generated_";

/// A query as it is stored. Only its owner writes it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    format: u32,
    /// The query name.
    pub id: String,
    /// The statement as the user wrote it.
    pub sql: String,
    /// The source streams, in statement order.
    pub sources: Vec<Source>,
    /// The result stream or, for a view, the view's name.
    pub result: Target,
    /// Whether the query maintains a view.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_view: bool,
    /// The dead-letter stream for records that fail, if configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<Target>,
    /// The journal stream.
    pub journal: StreamId,
    /// Unique id of the query's state. A query recreated with the same name gets a new one.
    pub task: String,
    /// Creation time in milliseconds since 1970.
    pub created_ms: u64,
    /// The desired state.
    #[serde(flatten)]
    pub intent: Intent,
    /// Whether the user terminated the query rather than pausing it.
    #[serde(default)]
    pub terminated: bool,
    /// Name of the token whose rights the query runs with; `None` if that token had all rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) maker: Option<String>,
    /// Fields added by later releases, preserved when this release rewrites the definition.
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// A source stream.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Source {
    /// The stream's name when the query was created.
    pub name: String,
    /// The stream id.
    pub stream: StreamId,
    /// The first batch to read in each shard, unless the journal has a later position.
    pub start: Vec<(ShardId, Lsn)>,
}

/// An output stream.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Target {
    /// The stream name.
    pub name: String,
    /// The stream id.
    pub stream: StreamId,
    /// Set if the stream was created for the query, so that it can be recreated: the replication factor (if
    /// chosen), retention in seconds and shard count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made: Option<(Option<u32>, u32, u32)>,
}

impl TaskDefinition for Definition {
    fn storage_key(name: &str) -> String {
        Definition::key(name)
    }

    fn intent(&self) -> Intent {
        self.intent
    }
}

impl Definition {
    /// Creates a definition in the running state. `journal` is the journal stream of `task`.
    pub fn new(id: String, sql: String, task: String, journal: StreamId, created_ms: u64) -> Definition {
        let (sources, others) = (Vec::new(), Map::new());
        let result = Target { name: String::new(), stream: journal, made: None };
        let (intent, terminated, is_view, maker) = (Intent::NEW, false, false, None);
        let format = if is_push(&id) { PUSH_FORMAT } else { FORMAT };
        Definition {
            format,
            id,
            sql,
            sources,
            result,
            is_view,
            dead_letters: None,
            journal,
            task,
            created_ms,
            intent,
            terminated,
            maker,
            others,
        }
    }

    /// Generates a task id and the name of its journal stream.
    pub fn new_journal() -> (String, String) {
        let task = new_task();
        let journal = format!("{JOURNALS}{task}");
        (task, journal)
    }

    /// Returns the key of a query's definition.
    pub fn key(id: &str) -> String {
        format!("{DEFINITIONS}{id}")
    }

    /// Returns the key prefix of the query's checkpoints.
    pub fn saved(&self) -> String {
        format!("{TASKS}{}/", self.task)
    }

    /// Returns the name of the journal stream.
    pub fn journal_name(&self) -> String {
        format!("{JOURNALS}{}", self.task)
    }

    /// Returns the producer id that stamps the query's results and journal.
    pub fn producer(&self) -> u128 {
        producer(&self.task)
    }

    /// Returns whether this is a temporary query, which a client creates to display live results and which
    /// expires after that client.
    pub fn is_temporary(&self) -> bool {
        self.id.starts_with(TEMPORARY) && self.result.name.starts_with(TEMPORARY)
    }

    /// Whether it is a push query: only the holder of its resume token can reach it.
    pub fn is_push(&self) -> bool {
        is_push(&self.id)
    }

    /// Whether a hidden stream belongs to this query.
    pub fn owns(&self, stream: &str) -> bool {
        self.journal_name() == stream || (self.is_push() && self.result.name == stream)
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("query {}: {error}", self.id)))
    }

    pub fn decode(key: &str, value: &[u8]) -> Result<Definition, StoreError> {
        decode_definition(key, value, PUSH_FORMAT, "query")
    }

    /// Returns the streams that the query writes to.
    pub fn written(&self) -> impl Iterator<Item = StreamId> {
        let result = (!self.is_view).then_some(&self.result);
        result.into_iter().chain(&self.dead_letters).map(|target| target.stream)
    }
}

/// Whether a name is that of a push query.
pub(super) fn is_push(id: &str) -> bool {
    id.starts_with(PUSH_QUERIES)
}

/// Name prefix of journal streams. Clients cannot use such names.
pub(super) const JOURNALS: &str = ".journal-";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::DesiredState;
    use serde_json::json;

    fn definition() -> Definition {
        let (task, _) = Definition::new_journal();
        let mut definition = Definition::new("late".into(), "CREATE …;".into(), task, StreamId(7), 1);
        definition.sources = vec![Source { name: "rides".into(), stream: StreamId(1), start: vec![(2, 3)] }];
        definition.result = Target { name: "late".into(), stream: StreamId(4), made: Some((Some(1), 60, 1)) };
        definition
    }

    #[test]
    fn a_definition_keeps_what_later_releases_have_added() {
        let stored = definition();
        assert_eq!(Definition::decode("k", &stored.encode().unwrap()).unwrap(), stored);
        let mut written: Value = serde_json::from_slice(&stored.encode().unwrap()).unwrap();
        written["colour"] = json!("blue");
        let mut read = Definition::decode("k", written.to_string().as_bytes()).unwrap();
        read.intent.want(DesiredState::Paused);
        let again: Value = serde_json::from_slice(&read.encode().unwrap()).unwrap();
        assert_eq!((&again["colour"], &again["wanted"]), (&json!("blue"), &json!("paused")));
    }
}
