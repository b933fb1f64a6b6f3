//! The scrub's progress and last result, as JSON under one key of the metadata.

use hstream_store::{Expect, MetaMirror, MetaStore, Result, ShardId, StoreError, Versioned};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;

/// The key of the record. It describes the peers of one cluster, so a backup omits it.
pub const KEY: &str = "log/scrub";
/// Maximum number of attempts when other nodes write the record at the same time.
const MAX_WRITE_ATTEMPTS: usize = 8;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub running: Option<Running>,
    pub last: Option<Finished>,
}

/// A pass in progress.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Running {
    /// A random id of the pass.
    pub id: u64,
    /// A random id of the node that runs it.
    pub node: u64,
    pub started_ms: u64,
    pub is_paced: bool,
    pub checked_bytes: u64,
    pub total_bytes: u64,
    /// The streams that have been compared.
    pub results: BTreeMap<String, StreamResult>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Finished {
    pub started_ms: u64,
    pub finished_ms: u64,
    pub checked_bytes: u64,
    pub results: BTreeMap<String, StreamResult>,
}

/// The result of comparing the replicas of one stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StreamResult {
    /// The peers that have a replica. Empty if the stream did not answer.
    pub peers: Vec<String>,
    /// The peers whose replica has every message, and no unexplained one.
    pub sound: Vec<String>,
    /// The messages that peers lack.
    pub lacking: BTreeMap<String, Messages>,
    /// The entries of the metadata that only a minority has. They were deleted, or the majority has lost them.
    pub surplus: BTreeMap<String, Messages>,
    /// Entries of the metadata that some peers have, where neither they nor the others are a majority.
    pub undecided: Option<Messages>,
    /// The shards of which all replicas have lost records.
    pub lost_shards: BTreeSet<ShardId>,
    /// Why the stream was not compared completely.
    pub unchecked: Option<String>,
}

/// A summary of some messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Messages {
    /// A lower bound of their number.
    pub count: u64,
    /// Some of their shards.
    pub shards: BTreeSet<ShardId>,
    /// Some of their keys in the metadata. They have the names of resources, so only the log shows them.
    #[serde(skip)]
    pub keys: BTreeSet<String>,
}

impl Running {
    pub fn new(node: u64, started_ms: u64, is_paced: bool) -> Running {
        Running { id: rand::random(), node, started_ms, is_paced, ..Running::default() }
    }
}

impl StreamResult {
    pub fn has_differences(&self) -> bool {
        !self.lacking.is_empty() || !self.surplus.is_empty() || self.undecided.is_some()
    }
}

impl State {
    /// Returns the newest result of each stream.
    pub fn results(&self) -> BTreeMap<&str, &StreamResult> {
        let earlier = self.last.iter().flat_map(|last| &last.results);
        let current = self.running.iter().flat_map(|running| &running.results);
        earlier.chain(current).map(|(stream, result)| (stream.as_str(), result)).collect()
    }

    /// Parses the stored value and returns its version, which is 0 without one. The next pass replaces an unreadable
    /// value.
    fn of(found: Option<&Versioned>) -> (State, u64) {
        let Some(found) = found else { return (State::default(), 0) };
        (serde_json::from_slice(&found.value).unwrap_or_default(), found.version)
    }
}

/// A node's access to the record.
#[derive(Debug)]
pub struct ScrubRecord {
    /// This node's id in the record.
    pub(super) node: u64,
    /// Notified when this node is asked to begin a pass.
    pub(super) started: Notify,
    /// Set when a leader had fewer messages than its followers.
    pub(super) is_suspect: Arc<AtomicBool>,
    /// Set when the replicas of the metadata have differed in an answer.
    pub is_metadata_suspect: OnceLock<Arc<AtomicBool>>,
    mirror: Arc<MetaMirror<BTreeMap<String, Versioned>>>,
}

impl ScrubRecord {
    /// Loads the record and keeps it up to date.
    ///
    /// # Errors
    /// Returns any error from the metadata store.
    pub async fn open(meta: Arc<dyn MetaStore>) -> Result<ScrubRecord> {
        let mirror = MetaMirror::open(meta, &[KEY], BTreeMap::new()).await?;
        Ok(ScrubRecord {
            node: rand::random(),
            started: Notify::new(),
            is_suspect: Arc::default(),
            is_metadata_suspect: OnceLock::new(),
            mirror,
        })
    }

    /// Returns the state as this node has last seen it, and its version.
    pub(super) fn current(&self) -> (State, u64) {
        State::of(self.mirror.read().get(KEY))
    }

    pub(super) async fn fetch(&self) -> Result<State> {
        let found = self.mirror.fetch(KEY).await?;
        Ok(State::of(found.as_ref()).0)
    }

    /// Stores a state in place of the one with this version, and returns the new version.
    pub(super) async fn replace(&self, state: &State, version: u64) -> Result<u64> {
        let value = serde_json::to_vec(state).map_err(|error| StoreError::Io(error.to_string()))?;
        let expect = if version == 0 { Expect::Absent } else { Expect::Version(version) };
        self.mirror.put(KEY, value.into(), expect).await
    }

    /// Changes the stored state, and returns the new version.
    pub(super) async fn update(&self, change: impl Fn(&mut State)) -> Result<u64> {
        for _ in 0..MAX_WRITE_ATTEMPTS {
            let (mut state, version) = self.current();
            change(&mut state);
            match self.replace(&state, version).await {
                Err(StoreError::Conflict { .. }) => self.fetch().await?,
                outcome => return outcome,
            };
        }
        Err(StoreError::Conflict { key: KEY.to_owned() })
    }
}
