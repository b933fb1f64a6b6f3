//! Deleting old records before their retention ends.

use crate::{
    client::Client,
    cluster::{Target, unary},
    error::{Error, ErrorKind, Result},
    reader::opening::{first_batch, shards, tail},
    record::{Offset, RecordId},
    retry::Operation,
};
use futures::{StreamExt as _, TryStreamExt as _};
use hstreamdb_proto::api::{
    self, ShardOffset, SpecialOffset, StreamOffset, TimestampOffset, shard_offset, stream_offset,
};
use hstreamdb_proto::metadata::TRIM_BEFORE;
use tonic::Request;

/// Shards that are asked about at a time, where the server does not find the records of a time by itself.
const MAX_CONCURRENT_LOOKUPS: usize = 16;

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

/// `None` for a record, which names one shard only.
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
    /// Deletes the records of all shards before an offset: for a time those appended earlier, for [`Offset::Latest`] all there are.
    /// [`Offset::Earliest`] deletes nothing. Records that are appended during the call stay.
    ///
    /// # Errors
    /// `InvalidArgument` for a time that can only be in seconds, and for a record offset, which belongs to
    /// [`trim_shard`](Client::trim_shard) or [`trim_shards`](Client::trim_shards); `NotFound`, `Unavailable`, `Timeout`, `Closed`. Trimming is repeated
    /// after unclear failures, which is harmless.
    pub async fn trim_stream(&self, name: &str, before: Offset) -> Result<()> {
        if let Offset::Timestamp(ms) = before.check()? {
            return self.trim_before(name, None, ms).await;
        }
        let trim_point = stream_offset(before).ok_or_else(|| {
            Error::new(ErrorKind::InvalidArgument, "trim stream")
                .with_resource(name)
                .with_message("a record id names one shard; use trim_shard or trim_shards")
        })?;
        let request = api::TrimStreamRequest { stream_name: name.to_owned(), trim_point: Some(trim_point) };
        unary!(self.cluster, trim_stream(request), Operation::repeatable("trim stream"), Some(name)).await
    }

    /// Deletes the records of a shard before an offset, as [`trim_stream`](Client::trim_stream). The record of a record offset stays, and
    /// so do those that are stored in one batch with it.
    ///
    /// # Errors
    /// As [`trim_stream`](Client::trim_stream), but record offsets of the shard are allowed.
    pub async fn trim_shard(&self, stream: &str, shard_id: u64, before: Offset) -> Result<()> {
        let resource = format!("{stream:?} shard {shard_id}");
        match before.check()? {
            Offset::Timestamp(ms) => return self.trim_before(stream, Some(shard_id), ms).await,
            Offset::Record(id) if id.shard_id == shard_id => {
                return self.trim_shards(stream, &[id]).await.map(drop);
            }
            Offset::Record(id) => {
                return Err(Error::new(ErrorKind::InvalidArgument, "trim")
                    .with_resource(resource)
                    .with_message(format!("record id {id} is of another shard")));
            }
            Offset::Earliest | Offset::Latest => {}
        }
        let request = api::TrimShardRequest {
            stream_name: stream.to_owned(),
            shard_id,
            trim_point: Some(shard_offset(before)),
        };
        unary!(self.cluster, trim_shard(request), Operation::repeatable("trim"), Some(&resource)).await
    }

    /// Deletes, shard by shard, the records before the earliest of the given ones of that shard, as [`trim_shard`](Client::trim_shard); says
    /// where each shard was trimmed.
    ///
    /// # Errors
    /// `InvalidArgument` for a record of another stream or beyond the tail, `Codec` when the answer is malformed, and as
    /// [`trim_stream`](Client::trim_stream).
    pub async fn trim_shards(&self, stream: &str, records: &[RecordId]) -> Result<Vec<(u64, RecordId)>> {
        self.trim_points(stream, records, None).await
    }

    /// Deletes what was appended before a time, in one shard or in all.
    async fn trim_before(&self, stream: &str, shard_id: Option<u64>, ms: i64) -> Result<()> {
        // Batch 0 names a shard and no record.
        let named = shard_id.map(|shard_id| RecordId { shard_id, ..RecordId::default() });
        if !self.trim_points(stream, named.as_slice(), Some(ms)).await?.is_empty() {
            return Ok(());
        }
        // The server does not know trims by time, and has deleted nothing: the first record that stays is looked up.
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
            self.trim_points(stream, &first, None).await?;
        }
        Ok(())
    }

    async fn trim_points(
        &self,
        stream: &str,
        records: &[RecordId],
        before_ms: Option<i64>,
    ) -> Result<Vec<(u64, RecordId)>> {
        let request = api::TrimShardsRequest {
            stream_name: stream.to_owned(),
            record_ids: records.iter().map(ToString::to_string).collect(),
        };
        let answer = self
            .cluster
            .call(Operation::repeatable("trim shards of"), Some(stream), Target::Any, |mut client| {
                let mut request = Request::new(request.clone());
                if let Some(ms) = before_ms {
                    request.metadata_mut().insert(TRIM_BEFORE, ms.into());
                }
                async move { client.trim_shards(request).await }
            })
            .await;
        let response = match answer {
            Ok(response) => response,
            // Servers answer so, among others, where there is no such stream.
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

/// The first record of a shard that was appended at a time or later. If there is none, the place behind the newest record: what is
/// appended from now on stays. `None` if nothing was ever appended.
async fn first_since(client: &Client, stream: &str, shard: u64, ms: i64) -> Result<Option<RecordId>> {
    // Looked up first, so that it is not behind a record that comes in between.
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
    fn a_record_is_no_place_in_a_whole_stream() {
        assert_eq!(stream_offset(Offset::Record(RecordId::default())), None);
        assert!(stream_offset(Offset::Timestamp(5)).is_some());
    }
}
