//! Trimming: deleting old records before their retention time ends.

use crate::{
    client::Client,
    cluster::Target,
    error::{Error, ErrorKind, Result},
    reader::opening::{first_batch, shards, tail},
    record::{Offset, RecordId},
    retry::Operation,
};
use futures::{StreamExt as _, TryStreamExt as _};
use hstreamdb_proto::api::{
    self, ShardOffset, SpecialOffset, StreamOffset, TimestampOffset, shard_offset, stream_offset,
};
use hstreamdb_proto::metadata::{TRIM_BEFORE, TRIM_FORCE};
use tonic::{Request, metadata::MetadataValue};

/// Maximum number of concurrent shard lookups when the server cannot trim by time.
const MAX_CONCURRENT_LOOKUPS: usize = 16;

/// Options for [`Client::trim_stream_with`] and the other trims. By default, a trim of held records fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct TrimOptions {
    force: bool,
}

impl TrimOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether to delete held records too. Their holders lose them, and report the loss.
    pub fn force(mut self, force: bool) -> Self {
        self.force = force;
        self
    }

    fn request<M>(self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if self.force {
            request.metadata_mut().insert(TRIM_FORCE, MetadataValue::from_static("true"));
        }
        request
    }
}

fn shard_offset(offset: Offset) -> ShardOffset {
    use shard_offset::Offset as Wire;
    let offset = match offset {
        Offset::Earliest => Wire::SpecialOffset(SpecialOffset::Earliest as i32),
        Offset::Latest => Wire::SpecialOffset(SpecialOffset::Latest as i32),
        Offset::Record(id) => Wire::RecordOffset(id.to_wire()),
        Offset::Timestamp(ms) => Wire::TimestampOffset(timestamp(ms)),
    };
    ShardOffset { offset: Some(offset) }
}

/// Returns `None` for a record offset, which applies to one shard only.
fn stream_offset(offset: Offset) -> Option<StreamOffset> {
    use stream_offset::Offset as Wire;
    let offset = match offset {
        Offset::Earliest => Wire::SpecialOffset(SpecialOffset::Earliest as i32),
        Offset::Latest => Wire::SpecialOffset(SpecialOffset::Latest as i32),
        Offset::Timestamp(ms) => Wire::TimestampOffset(timestamp(ms)),
        Offset::Record(_) => return None,
    };
    Some(StreamOffset { offset: Some(offset) })
}

fn timestamp(ms: i64) -> TimestampOffset {
    TimestampOffset { timestamp_in_ms: ms, strict_accuracy: true }
}

impl Client {
    /// Deletes the records before an offset, in all shards.
    ///
    /// A timestamp deletes the records appended before that time. [`Offset::Latest`] deletes all records and
    /// [`Offset::Earliest`] deletes none. Records that are appended during the call are kept.
    ///
    /// # Errors
    /// `FailedPrecondition` if a reader holds one of the records; nothing is deleted then.
    /// `InvalidArgument` if a timestamp is evidently not in milliseconds, or for a record offset (use
    /// [`trim_shard`](Client::trim_shard) or [`trim_shards`](Client::trim_shards)); `NotFound`, `Unavailable`,
    /// `Timeout`, `Closed`. Trimming is idempotent, so the client retries it even if the outcome is unknown.
    pub async fn trim_stream(&self, name: &str, before: Offset) -> Result<()> {
        self.trim_stream_with(name, before, TrimOptions::new()).await
    }

    /// Like [`trim_stream`](Client::trim_stream), with named options.
    ///
    /// # Errors
    /// As [`trim_stream`](Client::trim_stream).
    pub async fn trim_stream_with(&self, name: &str, before: Offset, options: TrimOptions) -> Result<()> {
        if let Offset::Timestamp(ms) = before.check()? {
            return self.trim_before(name, None, ms, options).await;
        }
        let trim_point = stream_offset(before).ok_or_else(|| {
            Error::new(ErrorKind::InvalidArgument, "trim stream")
                .with_resource(name)
                .with_message("a record id names one shard; use trim_shard or trim_shards")
        })?;
        let request = api::TrimStreamRequest { stream_name: name.to_owned(), trim_point: Some(trim_point) };
        let trim =
            self.cluster.call(Operation::repeatable("trim stream"), Some(name), Target::Any, |mut client| {
                let request = options.request(request.clone());
                async move { client.trim_stream(request).await }
            });
        trim.await
    }

    /// Deletes the records of one shard before an offset, like [`trim_stream`](Client::trim_stream). With a record
    /// offset, the whole batch that contains the record is kept.
    ///
    /// # Errors
    /// As [`trim_stream`](Client::trim_stream), except that a record offset in this shard is allowed.
    pub async fn trim_shard(&self, stream: &str, shard_id: u64, before: Offset) -> Result<()> {
        self.trim_shard_with(stream, shard_id, before, TrimOptions::new()).await
    }

    /// Like [`trim_shard`](Client::trim_shard), with named options.
    ///
    /// # Errors
    /// As [`trim_shard`](Client::trim_shard).
    pub async fn trim_shard_with(
        &self,
        stream: &str,
        shard_id: u64,
        before: Offset,
        options: TrimOptions,
    ) -> Result<()> {
        let resource = format!("{stream:?} shard {shard_id}");
        match before.check()? {
            Offset::Timestamp(ms) => return self.trim_before(stream, Some(shard_id), ms, options).await,
            Offset::Record(id) if id.shard_id == shard_id => {
                return self.trim_shards_with(stream, &[id], options).await.map(drop);
            }
            Offset::Record(id) => {
                return Err(Error::new(ErrorKind::InvalidArgument, "trim")
                    .with_resource(resource)
                    .with_message(format!("record id {id} belongs to another shard")));
            }
            Offset::Earliest | Offset::Latest => {}
        }
        let request = api::TrimShardRequest {
            stream_name: stream.to_owned(),
            shard_id,
            trim_point: Some(shard_offset(before)),
        };
        let trim =
            self.cluster.call(Operation::repeatable("trim"), Some(&resource), Target::Any, |mut client| {
                let request = options.request(request.clone());
                async move { client.trim_shard(request).await }
            });
        trim.await
    }

    /// Trims each shard up to the earliest of its records in `records`, like [`trim_shard`](Client::trim_shard).
    /// Returns the trim point of each shard.
    ///
    /// # Errors
    /// `InvalidArgument` if a record is in another stream or beyond the tail, `Codec` if the response is malformed,
    /// and the errors of [`trim_stream`](Client::trim_stream).
    pub async fn trim_shards(&self, stream: &str, records: &[RecordId]) -> Result<Vec<(u64, RecordId)>> {
        self.trim_shards_with(stream, records, TrimOptions::new()).await
    }

    /// Like [`trim_shards`](Client::trim_shards), with named options.
    ///
    /// # Errors
    /// As [`trim_shards`](Client::trim_shards).
    pub async fn trim_shards_with(
        &self,
        stream: &str,
        records: &[RecordId],
        options: TrimOptions,
    ) -> Result<Vec<(u64, RecordId)>> {
        self.trim_points(stream, records, None, options).await
    }

    /// Deletes the records appended before a time, in one shard or in all shards.
    async fn trim_before(
        &self,
        stream: &str,
        shard_id: Option<u64>,
        ms: i64,
        options: TrimOptions,
    ) -> Result<()> {
        // An id with batch 0 selects a shard without naming a record.
        let named = shard_id.map(|shard_id| RecordId { shard_id, ..RecordId::default() });
        if !self.trim_points(stream, named.as_slice(), Some(ms), options).await?.is_empty() {
            return Ok(());
        }
        // The server cannot trim by time and has deleted nothing. Look up the first record to keep in each shard.
        let shards = match shard_id {
            Some(shard) => vec![shard],
            None => shards(self, stream).await?.into_iter().map(|shard| shard.shard_id).collect(),
        };
        let first = futures::stream::iter(shards)
            .map(|shard| first_since(self, stream, shard, ms))
            .buffer_unordered(MAX_CONCURRENT_LOOKUPS)
            .try_filter_map(|first| std::future::ready(Ok(first)));
        let first: Vec<RecordId> = first.try_collect().await?;
        if !first.is_empty() {
            self.trim_points(stream, &first, None, options).await?;
        }
        Ok(())
    }

    async fn trim_points(
        &self,
        stream: &str,
        records: &[RecordId],
        before_ms: Option<i64>,
        options: TrimOptions,
    ) -> Result<Vec<(u64, RecordId)>> {
        let request = api::TrimShardsRequest {
            stream_name: stream.to_owned(),
            record_ids: records.iter().map(ToString::to_string).collect(),
        };
        let answer = self
            .cluster
            .call(Operation::repeatable("trim shards of"), Some(stream), Target::Any, |mut client| {
                let mut request = options.request(request.clone());
                if let Some(ms) = before_ms {
                    request.metadata_mut().insert(TRIM_BEFORE, ms.into());
                }
                async move { client.trim_shards(request).await }
            })
            .await;
        let response = match answer {
            Ok(response) => response,
            // A missing stream is one cause of this error.
            Err(error) if error.kind() == ErrorKind::Internal => {
                let stream = self.get_stream(stream).await;
                return Err(stream
                    .err()
                    .filter(|missing| missing.kind() == ErrorKind::NotFound)
                    .unwrap_or(error));
            }
            Err(error) => return Err(error),
        };
        let mut points = Vec::with_capacity(response.trim_points.len());
        for (shard, text) in response.trim_points {
            let id = text.parse::<RecordId>().map_err(|error| {
                Error::new(ErrorKind::Codec, "trim shards of")
                    .with_resource(stream)
                    .with_message(error.message().to_owned())
            })?;
            points.push((shard, id));
        }
        points.sort_unstable_by_key(|(shard, _)| *shard);
        Ok(points)
    }
}

/// Returns the first record of a shard that was appended at or after `ms`. If there is none, returns the position
/// after the newest record, so that later appends are kept. Returns `None` if nothing was ever appended.
async fn first_since(client: &Client, stream: &str, shard: u64, ms: i64) -> Result<Option<RecordId>> {
    // Fetch the tail first, so that it cannot be past a record that is appended concurrently.
    let tail = tail(client, stream, shard).await?;
    if tail.batch_id == 0 {
        return Ok(None);
    }
    let first = first_batch(client, stream, shard, Offset::Timestamp(ms), tail).await?;
    let behind = RecordId { batch_id: tail.batch_id.saturating_add(1), batch_index: 0, ..tail };
    Ok(Some(first.first().copied().unwrap_or(behind)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_id_is_not_a_stream_offset() {
        assert_eq!(stream_offset(Offset::Record(RecordId::default())), None);
        assert!(stream_offset(Offset::Timestamp(5)).is_some());
    }
}
