//! The position up to which a subscription's dead letters have been redriven.
//!
//! It belongs to the subscription's name, as the dead letters do, and lasts as long as the dead-letter stream.

use crate::error::{Result, ServerError};
use crate::stream::{StreamId, Streams};
use bytes::Bytes;
use hstream_store::{FIRST_LSN, Lsn, MetaStore, ShardId, concurrently};
use std::collections::BTreeMap;
use tonic::Code;

/// Prefix of all cursors. The id of the dead-letter stream and the subscription's name follow.
const CURSORS: &str = "redriven/";

/// The next batch to read in each shard of a dead-letter stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cursor {
    key: String,
    next: BTreeMap<ShardId, Lsn>,
}

impl Cursor {
    pub(super) async fn read(meta: &dyn MetaStore, stream: StreamId, subscription: &str) -> Result<Cursor> {
        Cursor { key: format!("{CURSORS}{stream}/{subscription}"), next: BTreeMap::new() }.reread(meta).await
    }

    /// Returns the cursor as it is stored now.
    pub(super) async fn reread(&self, meta: &dyn MetaStore) -> Result<Cursor> {
        let key = self.key.clone();
        let next = meta.get(&key).await?.map(|stored| serde_json::from_slice(&stored.value)).transpose();
        let next = next
            .map_err(|error| ServerError::plain(Code::DataLoss, format!("cannot read {key:?}: {error}")))?;
        Ok(Cursor { key, next: next.unwrap_or_default() })
    }

    pub(super) fn next(&self, shard: ShardId) -> Lsn {
        self.next.get(&shard).copied().unwrap_or(FIRST_LSN)
    }

    pub(super) fn advance(&mut self, shard: ShardId, next: Lsn) {
        self.next.insert(shard, next);
    }

    /// Encodes the cursor as a metadata entry.
    pub(super) fn encode(&self) -> Result<(String, Bytes)> {
        let value = serde_json::to_vec(&self.next).map_err(|error| {
            ServerError::plain(Code::Internal, format!("cannot write {:?}: {error}", self.key))
        })?;
        Ok((self.key.clone(), value.into()))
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

fn stream_of(key: &str) -> Option<StreamId> {
    let (stream, _) = key.strip_prefix(CURSORS)?.split_once('/')?;
    stream.parse().ok().map(StreamId)
}
