//! The stored catalog entries and their in-memory index.

use super::{Stream, StreamId, is_hidden};
use crate::error::{Result, ServerError};
use bytes::Bytes;
use hstream_records::Schema;
use hstream_store::{MirrorState, ShardId, Versioned};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use tonic::Code;

/// Key prefix of live streams, by name.
pub(super) const LIVE: &str = "stream/";
/// Key prefix of archived streams, by id.
pub(super) const ARCHIVE: &str = "archive/";

/// The deletion state of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// No deletion is in progress.
    #[default]
    Stays,
    /// A deleter is checking for subscriptions. The stream is still live, and a new subscription cancels
    /// this.
    Asked,
    /// Deleted. Its data is kept for its remaining readers.
    Kept,
    /// Deleted. Its data is about to be removed.
    Doomed,
}

impl Stage {
    /// Whether the stream has its name.
    pub(super) fn is_named(self) -> bool {
        matches!(self, Stage::Stays | Stage::Asked)
    }

    fn stays(&self) -> bool {
        *self == Stage::Stays
    }
}

/// The value stored under `stream/`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Entry {
    #[serde(flatten)]
    pub(super) stream: Stream,
    #[serde(default, skip_serializing_if = "Stage::stays")]
    pub(super) stage: Stage,
    /// `None` until the stream gets a size limit or a hold, or its retention is changed. Earlier releases ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) altered: Option<Altered>,
    /// The declared columns. Release 0.6 ignores them, and omits them when it rewrites the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) schema: Option<Arc<Schema>>,
}

/// The state of a stream whose retention was changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Altered {
    /// Increases with each change, so that the log applies the latest one.
    pub(super) revision: u64,
    /// The size limit; 0 is unlimited.
    pub(super) retention_bytes: u64,
    /// The chosen idempotency window. Release 0.7 treats it and the next field as it does `held`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) idempotency_window_secs: Option<u32>,
    /// The time of the first append with an idempotency key, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) keys_since_ms: Option<u64>,
    /// Set by the first hold. Release 0.7 ignores it, and omits it when it rewrites the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) held: Option<Held>,
    /// A time by which all scheduled records are due, in Unix milliseconds. Release 0.7 treats it like `held`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) scheduled_until_ms: Option<u64>,
}

/// The state of a stream whose expired records the nodes remove, and not the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Held {
    /// The time of the first hold, in Unix milliseconds.
    pub(super) since_ms: u64,
    /// The retention that the store still applies to the records from before that time.
    pub(super) earlier_secs: Option<u32>,
}

/// The value stored under `archive/`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Leaving {
    pub(super) stream: Stream,
    /// True once the data is being removed. False while the stream has readers.
    pub(super) doomed: bool,
}

/// A `stream/` entry with its version.
#[derive(Debug, Clone)]
pub(super) struct Named {
    pub(super) stream: Arc<Stream>,
    pub(super) stage: Stage,
    pub(super) altered: Option<Altered>,
    pub(super) schema: Option<Arc<Schema>>,
    pub(super) version: u64,
}

/// An `archive/` entry with its version.
#[derive(Debug, Clone)]
pub(super) struct Archived {
    pub(super) stream: Arc<Stream>,
    pub(super) doomed: bool,
    pub(super) version: u64,
}

/// Called for each stream that is deleted or archived.
type RemovalCallback = Box<dyn Fn(StreamId) + Send + Sync>;

/// This node's index of all streams.
#[derive(Default)]
pub(super) struct Index {
    named: BTreeMap<String, Named>,
    archived: HashMap<StreamId, Archived>,
    by_id: HashMap<StreamId, Arc<Stream>>,
    by_shard: HashMap<ShardId, Arc<Stream>>,
    when_gone: Vec<RemovalCallback>,
}

impl fmt::Debug for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Index").field("by_id", &self.by_id).finish_non_exhaustive()
    }
}

impl Index {
    /// Returns the entry of a name, even if its stream is being deleted.
    pub(super) fn entry(&self, name: &str) -> Option<&Named> {
        self.named.get(name)
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&Arc<Stream>> {
        self.named.get(name).and_then(|named| self.if_named(named)).filter(|stream| !is_hidden(&stream.name))
    }

    pub(super) fn by_id(&self, id: StreamId) -> Option<&Arc<Stream>> {
        self.by_id.get(&id)
    }

    pub(super) fn by_shard(&self, shard: ShardId) -> Option<&Arc<Stream>> {
        self.by_shard.get(&shard).filter(|stream| !is_hidden(&stream.name))
    }

    /// Returns whether a shard belongs to a hidden, internal stream.
    pub(super) fn hides(&self, shard: ShardId) -> bool {
        self.by_shard.get(&shard).is_some_and(|stream| is_hidden(&stream.name))
    }

    /// Streams whose name starts with `prefix`, in name order.
    pub(super) fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Stream>> {
        self.named
            .range(prefix.to_owned()..)
            .take_while(move |(name, _)| name.starts_with(prefix))
            .filter_map(|(_, named)| self.if_named(named))
            .filter(move |stream| !is_hidden(&stream.name) || is_hidden(prefix))
    }

    /// Returns the live streams whose retention was changed.
    pub(super) fn altered(&self) -> Vec<Named> {
        let is_altered = |named: &&Named| named.altered.is_some() && self.if_named(named).is_some();
        self.named.values().filter(is_altered).cloned().collect()
    }

    /// Returns the deleted streams whose name entry still exists.
    pub(super) fn leaving(&self) -> Vec<Named> {
        let leaving = |named: &&Named| !named.stage.is_named() || self.is_archived(named.stream.id);
        self.named.values().filter(leaving).cloned().collect()
    }

    pub(super) fn archived(&self) -> impl Iterator<Item = &Archived> {
        self.archived.values()
    }

    /// Returns the archive entry of a stream.
    pub(super) fn archived_entry(&self, id: StreamId) -> Option<&Archived> {
        self.archived.get(&id)
    }

    /// Returns all streams, including hidden and archived ones.
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.by_id.values()
    }

    /// Returns all shards with their streams.
    pub(super) fn shards(&self) -> impl Iterator<Item = (ShardId, &Arc<Stream>)> {
        self.by_shard.iter().map(|(shard, stream)| (*shard, stream))
    }

    pub(super) fn has_shard(&self, shard: ShardId) -> bool {
        self.by_shard.contains_key(&shard)
    }

    /// Registers a callback for deleted and archived streams.
    pub(super) fn on_removal(&mut self, when_gone: RemovalCallback) {
        self.when_gone.push(when_gone);
    }

    fn is_archived(&self, id: StreamId) -> bool {
        self.archived.contains_key(&id)
    }

    fn if_named<'a>(&self, named: &'a Named) -> Option<&'a Arc<Stream>> {
        (named.stage.is_named() && !self.is_archived(named.stream.id)).then_some(&named.stream)
    }

    /// Applies a change of a `stream/` entry.
    fn name(&mut self, name: &str, named: Option<Named>) {
        let id = named.as_ref().map(|named| named.stream.id);
        let before = match named {
            Some(named) => self.named.insert(name.to_owned(), named),
            None => self.named.remove(name),
        };
        for id in before.map(|before| before.stream.id).into_iter().filter(|before| id != Some(*before)) {
            self.find(id, name);
        }
        if let Some(id) = id {
            self.find(id, name);
        }
    }

    fn archive(&mut self, id: StreamId, archived: Option<Archived>) {
        let name = match &archived {
            Some(archived) => Some(archived.stream.name.clone()),
            None => self.archived.get(&id).map(|archived| archived.stream.name.clone()),
        };
        match archived {
            Some(archived) => self.archived.insert(id, archived),
            None => self.archived.remove(&id),
        };
        self.find(id, name.as_deref().unwrap_or_default());
    }

    /// Updates the id and shard lookups of a stream that has or had this name.
    fn find(&mut self, id: StreamId, name: &str) {
        let named = self.named.get(name).filter(|named| named.stream.id == id);
        let found = self.archived.get(&id).map(|archived| &archived.stream);
        let found = found.or_else(|| named.map(|named| &named.stream)).cloned();
        if found.as_ref().is_none_or(|stream| stream.archived) {
            self.when_gone.iter().for_each(|when_gone| when_gone(id));
        }
        match found {
            Some(stream) => {
                for shard in &stream.shards {
                    self.by_shard.insert(shard.id, stream.clone());
                }
                self.by_id.insert(id, stream);
            }
            None => {
                let gone = self.by_id.remove(&id);
                for shard in gone.iter().flat_map(|stream| &stream.shards) {
                    self.by_shard.remove(&shard.id);
                }
            }
        }
    }
}

impl MirrorState for Index {
    type Error = ServerError;

    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<()> {
        if let Some(name) = key.strip_prefix(LIVE) {
            let named = match value {
                Some(found) => {
                    let Entry { mut stream, stage, altered, schema } = decode(key, &found.value)?;
                    stream.archived = !stage.is_named();
                    Some(Named { stream: Arc::new(stream), stage, altered, schema, version: found.version })
                }
                None => None,
            };
            self.name(name, named);
        } else if let Some(id) = key.strip_prefix(ARCHIVE) {
            let archived = match value {
                Some(found) => {
                    let Leaving { stream, doomed } = decode(key, &found.value)?;
                    let stream = Arc::new(Stream { archived: true, ..stream });
                    Some(Archived { stream, doomed, version: found.version })
                }
                None => None,
            };
            let id = archived.as_ref().map(|archived| archived.stream.id).or(id.parse().ok().map(StreamId));
            if let Some(id) = id {
                self.archive(id, archived);
            }
        }
        Ok(())
    }
}

pub(super) fn live_key(name: &str) -> String {
    format!("{LIVE}{name}")
}

pub(super) fn archive_key(id: StreamId) -> String {
    format!("{ARCHIVE}{id}")
}

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes> {
    serde_json::to_vec(value)
        .map(Bytes::from)
        .map_err(|error| ServerError::plain(Code::Internal, format!("cannot write a catalog entry: {error}")))
}

pub(super) fn decode<'a, T: Deserialize<'a>>(key: &str, value: &'a [u8]) -> Result<T> {
    serde_json::from_slice(value).map_err(|error| {
        ServerError::plain(Code::Internal, format!("the catalog entry {key:?} cannot be read: {error}"))
    })
}
