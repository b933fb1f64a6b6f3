//! What is stored about one query: its statement, what it reads and writes, and what its user wants of it.

use crate::store::{Lsn, ShardId, StoreError};
use crate::stream::StreamId;
use crate::task::{Intent, TaskDefinition, decode_definition, new_task, producer};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Prefix of all definitions.
pub(super) const DEFINITIONS: &str = "query/def/";
/// Prefix of all that runs of queries keep.
const TASKS: &str = "query/task/";
/// How definitions are written. A release that reads a higher number leaves the query alone.
const FORMAT: u32 = 1;
/// The format of push queries. Releases that know only [`FORMAT`] would list them, and could not write their results.
const PUSH_FORMAT: u32 = 2;
/// Prefix of the names of push queries. Clients cannot use such names.
pub(super) const PUSH_QUERIES: &str = ".push-";
/// Prefix of the hidden streams that hold the rows of push queries.
pub(super) const PUSH_RESULTS: &str = ".results-";
/// Names with which clients begin what they need for a while only.
const TEMPORARY: &str = "cli_generated_";

/// A query as it is stored. Only its owner writes it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    format: u32,
    /// Its name.
    pub id: String,
    /// The statement as its user has written it.
    pub sql: String,
    /// The streams that it reads, in the order in which the statement names them.
    pub sources: Vec<Source>,
    /// The stream that it writes into; the name of its view, if it fills one.
    pub result: Target,
    /// Whether it fills a view.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_view: bool,
    /// The stream for records with which something went wrong, if its user wants them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead_letters: Option<Target>,
    /// The stream with its journal.
    pub journal: StreamId,
    /// Identity of what it keeps: a query created again under the same name has another one.
    pub task: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// What its user wants.
    #[serde(flatten)]
    pub intent: Intent,
    /// Whether its user has ended it, and not only paused it.
    #[serde(default)]
    pub terminated: bool,
    /// The token with whose rights it runs; none if that allowed everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) maker: Option<String>,
    /// What a later release has added; kept when this one changes something.
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// A stream that is read.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Source {
    /// Its name when the query was written.
    pub name: String,
    /// Its identity.
    pub stream: StreamId,
    /// The first batch to be read of each shard, unless the journal knows better.
    pub start: Vec<(ShardId, Lsn)>,
}

/// The stream that is written into.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Target {
    /// Its name.
    pub name: String,
    /// Its identity.
    pub stream: StreamId,
    /// Whether it was made for the query, with so many copies, if that was chosen, seconds and shards; it can be made again then.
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
    /// A query that is to run, whose journal is the stream of the name that belongs to `task`.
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

    /// Identity of a new query, and the name of the stream for its journal.
    pub fn new_journal() -> (String, String) {
        let task = new_task();
        let journal = format!("{JOURNALS}{task}");
        (task, journal)
    }

    /// Key of a query's definition.
    pub fn key(id: &str) -> String {
        format!("{DEFINITIONS}{id}")
    }

    /// Prefix of what its runs keep.
    pub fn saved(&self) -> String {
        format!("{TASKS}{}/", self.task)
    }

    /// Name of the stream with its journal.
    pub fn journal_name(&self) -> String {
        format!("{JOURNALS}{}", self.task)
    }

    /// Id of the stamps of its results and of its journal.
    pub fn producer(&self) -> u128 {
        producer(&self.task)
    }

    /// Whether it goes with the program that has made it: clients make such queries for what they show as it comes.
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

    /// The streams that it writes into.
    pub fn written(&self) -> impl Iterator<Item = StreamId> {
        let result = (!self.is_view).then_some(&self.result);
        result.into_iter().chain(&self.dead_letters).map(|target| target.stream)
    }
}

/// Whether a name is that of a push query.
pub(super) fn is_push(id: &str) -> bool {
    id.starts_with(PUSH_QUERIES)
}

/// Beginning of the names of streams with journals, which no client can name.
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
