//! The metadata that leads from a stream or a connector to a commit log, and to the schemas of a table.
//!
//! All reads return any store error, and `Corrupt` for a value that cannot be decoded.

use hstream_store::{MetaStore, Result, ShardId, StoreError};
use hstreamdb_proto::change::Position;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The commit log of a source connector. It exists from the first run that reaches the database until the deletion.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceLog {
    /// The only shard of the log. A connector that is created again has another.
    pub log: ShardId,
    /// The selected tables that have no stream.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncaptured: Vec<Uncaptured>,
}

/// A table that a source selects, but cannot capture.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uncaptured {
    /// As in [`Link`].
    pub namespace: Option<String>,
    /// The table's name without the namespace.
    pub name: String,
    /// The cause and the remedy.
    pub reason: String,
}

impl Uncaptured {
    /// Like [`Link::table`].
    pub fn table(&self) -> String {
        qualified(self.namespace.as_deref(), &self.name)
    }
}

fn qualified(namespace: Option<&str>, name: &str) -> String {
    namespace.map_or_else(|| name.to_owned(), |namespace| format!("{namespace}.{name}"))
}

impl SourceLog {
    /// The prefix of all keys.
    pub const PREFIX: &str = "capture/sources/";

    /// Returns the metadata key of a connector's log.
    pub fn key(connector: &str) -> String {
        format!("{}{connector}", Self::PREFIX)
    }

    /// Returns the log of a connector.
    pub async fn find(meta: &dyn MetaStore, connector: &str) -> Result<Option<SourceLog>> {
        get(meta, &Self::key(connector)).await
    }
}

/// Links a stream to the table that a source captures into it. It is stored before the first record with a position.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The name of the source connector.
    pub connector: String,
    /// The shard of its commit log.
    pub log: ShardId,
    /// The name of the stream.
    pub stream: String,
    /// The id of the stream.
    pub stream_id: u64,
    /// The table's schema or database, if the source names one.
    pub namespace: Option<String>,
    /// The table's name without the namespace.
    pub name: String,
    /// The recent schemas, oldest first.
    pub schemas: Vec<TableSchema>,
}

/// One version of a table's declaration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSchema {
    /// Counts the versions from 1.
    pub version: u32,
    /// The version describes the records with greater positions, up to the next version.
    pub after: Position,
    /// The columns of the primary key.
    pub key: Vec<String>,
    /// The `json_schema` of the source's catalog entry, with its types and foreign keys.
    pub json_schema: Value,
}

impl Link {
    /// The prefix of all keys.
    pub const PREFIX: &str = "capture/links/";

    /// Returns the prefix of the keys of a stream's links, for a watch.
    pub fn prefix(stream_id: u64) -> String {
        format!("{}{stream_id}/", Self::PREFIX)
    }

    /// Returns the metadata key of the link between a stream and a log.
    pub fn key(stream_id: u64, log: ShardId) -> String {
        format!("{}{log}", Self::prefix(stream_id))
    }

    /// Returns the link of a stream, if exactly one source captures into it.
    pub async fn find(meta: &dyn MetaStore, stream_id: u64) -> Result<Option<Link>> {
        match &meta.list(&Self::prefix(stream_id)).await?[..] {
            [(key, only)] => decode(key, &only.value).map(Some),
            _ => Ok(None),
        }
    }

    /// Returns the link of a table that an entry of `log` lists.
    pub async fn get(meta: &dyn MetaStore, stream_id: u64, log: ShardId) -> Result<Option<Link>> {
        get(meta, &Self::key(stream_id, log)).await
    }

    /// Returns the table's name as [`TableCommit::table`](super::TableCommit::table) has it.
    pub fn table(&self) -> String {
        qualified(self.namespace.as_deref(), &self.name)
    }

    /// Returns the newest schema.
    pub fn latest(&self) -> Option<&TableSchema> {
        self.schemas.last()
    }

    /// Returns the schema with this version, or the oldest one if that is no longer kept. `None` means that the link is
    /// outdated.
    pub fn schema(&self, version: u32) -> Option<&TableSchema> {
        self.schemas.iter().find(|schema| schema.version >= version)
    }

    /// Returns the schema of the record at `position`, or the oldest one if that is no longer kept.
    pub fn schema_at(&self, position: Position) -> Option<&TableSchema> {
        self.schemas.iter().rfind(|schema| schema.after < position).or(self.schemas.first())
    }
}

async fn get<T: DeserializeOwned>(meta: &dyn MetaStore, key: &str) -> Result<Option<T>> {
    meta.get(key).await?.map(|found| decode(key, &found.value)).transpose()
}

fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T> {
    serde_json::from_slice(value)
        .map_err(|error| StoreError::Corrupt(format!("{key:?} cannot be read: {error}")))
}
