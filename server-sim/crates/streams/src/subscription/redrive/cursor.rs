//! The position up to which a subscription's dead letters have been redriven, and the later ones that were retried or
//! cancelled.
//!
//! It belongs to the subscription's name, as the dead letters do, and lasts as long as the dead-letter stream.

use crate::error::{Result, ServerError};
use crate::stream::{StreamId, Streams};
use bytes::Bytes;
use hstream_store::{FIRST_LSN, LogStore, Lsn, MetaStore, ShardId, concurrently};
use hstreamdb_proto::api::RecordId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Code;

/// Prefix of all cursors. The id of the dead-letter stream and the subscription's name follow.
const CURSORS: &str = "redriven/";
/// Follows the key of a cursor, for the retried and cancelled dead letters. Release 0.8 only removes this key.
const RETRIED: &str = "/retried";
/// Maximum number of those. They take up to 50 bytes each.
const MAX_RETRIED: usize = 10_000;

/// The next batch to read in each shard of a dead-letter stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cursor {
    key: String,
    next: BTreeMap<ShardId, Lsn>,
    retried: BTreeSet<(ShardId, Lsn, u32)>,
}

impl Cursor {
    pub(super) async fn read(meta: &dyn MetaStore, stream: StreamId, subscription: &str) -> Result<Cursor> {
        Cursor::at(format!("{CURSORS}{stream}/{subscription}"), meta).await
    }

    /// Returns the cursor as it is stored now.
    pub(super) async fn reread(&self, meta: &dyn MetaStore) -> Result<Cursor> {
        Cursor::at(self.key.clone(), meta).await
    }

    async fn at(key: String, meta: &dyn MetaStore) -> Result<Cursor> {
        let (next, retried) =
            futures::future::try_join(read(&key, meta), read(&format!("{key}{RETRIED}"), meta)).await?;
        Ok(Cursor { key, next, retried })
    }

    /// Returns whether a dead letter was redriven, retried or cancelled.
    pub(super) fn has_returned(&self, id: RecordId) -> bool {
        id.batch_id < self.next(id.shard_id)
            || self.retried.contains(&(id.shard_id, id.batch_id, id.batch_index))
    }

    /// Encodes the retried dead letters with `ids`, and without those that a redrive or a trim has passed.
    pub(super) fn encode_retried(&self, ids: &[RecordId], log: &dyn LogStore) -> Result<(String, Bytes)> {
        let mut retried = self.retried.clone();
        retried.retain(|&(shard, lsn, _)| lsn >= self.next(shard).max(log.trim_point(shard).unwrap_or(0)));
        if retried.len() >= MAX_RETRIED {
            let text = format!(
                "{MAX_RETRIED} dead letters were retried or cancelled one by one; redrive the others, or trim the \
                 dead-letter stream"
            );
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        }
        retried.extend(ids.iter().map(|id| (id.shard_id, id.batch_id, id.batch_index)));
        encode(format!("{}{RETRIED}", self.key), &retried)
    }

    pub(super) fn next(&self, shard: ShardId) -> Lsn {
        self.next.get(&shard).copied().unwrap_or(FIRST_LSN)
    }

    pub(super) fn advance(&mut self, shard: ShardId, next: Lsn) {
        self.next.insert(shard, next);
    }

    /// Encodes the cursor as a metadata entry.
    pub(super) fn encode(&self) -> Result<(String, Bytes)> {
        encode(self.key.clone(), &self.next)
    }

    /// Removes the cursors of deleted streams. After a failure, the next call removes them.
    pub(super) async fn remove_unused(meta: &dyn MetaStore, streams: &Streams) {
        let removal = async {
            // List first, because a stream is created before its cursors.
            let cursors = meta.list(CURSORS).await?;
            streams.catch_up().await?;
            let is_unused =
                |key: &String| stream_of(key).is_some_and(|stream| streams.by_id(stream).is_none());
            let unused = cursors.into_iter().map(|(key, _)| key).filter(is_unused).collect();
            concurrently::delete_all(meta, unused).await?;
            Ok::<(), ServerError>(())
        };
        if let Err(error) = removal.await {
            tracing::debug!(%error, "cannot remove the redrive cursors of deleted streams");
        }
    }
}

async fn read<T: DeserializeOwned + Default>(key: &str, meta: &dyn MetaStore) -> Result<T> {
    let Some(stored) = meta.get(key).await? else { return Ok(T::default()) };
    serde_json::from_slice(&stored.value)
        .map_err(|error| ServerError::plain(Code::DataLoss, format!("cannot read {key:?}: {error}")))
}

fn encode(key: String, value: &impl Serialize) -> Result<(String, Bytes)> {
    match serde_json::to_vec(value) {
        Ok(value) => Ok((key, value.into())),
        Err(error) => Err(ServerError::plain(Code::Internal, format!("cannot write {key:?}: {error}"))),
    }
}

fn stream_of(key: &str) -> Option<StreamId> {
    let (stream, _) = key.strip_prefix(CURSORS)?.split_once('/')?;
    stream.parse().ok().map(StreamId)
}
