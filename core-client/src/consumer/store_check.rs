//! Detects, before each session, that the store has gone back to an earlier state of the subscription.
//!
//! The consumer then drops its acknowledgements and deliveries, because their ids may belong to other records.

use super::deliveries::{Identity, NewestBatch};
use super::owner::Owner;
use super::shared::ConsumerShared;
use crate::record::ReceivedBatch;
use hstreamdb_proto::api::shard_offset::Offset;
use hstreamdb_proto::api::{
    GetSubscriptionResponse, ReadShardStreamRequest, RecordId, ShardOffset, SpecialOffset, SubscriptionOffset,
};
use hstreamdb_proto::metadata::{START_WAS_READ, STORE_WAS_REPLACED};
use std::time::Duration;
use tonic::{Response, Status};

/// Limit for reading one batch again. Its shard may be unavailable, which must not delay the other shards for long.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// Compares the description of the subscription with what the consumer knows from its earlier sessions.
pub(super) async fn check(
    shared: &ConsumerShared,
    owner: &Owner,
    answer: &Response<GetSubscriptionResponse>,
) {
    let (known, incarnation, newest) = shared.with(|deliveries| {
        (deliveries.pending_acks.take_checkpoints(), deliveries.identity.incarnation, deliveries.newest)
    });
    // A change of the incarnation is handled with the identity. Upstream servers have none.
    if incarnation.is_none() || incarnation != Identity::incarnation_in(answer.metadata()) {
        return;
    }
    let offsets = &answer.get_ref().offsets;
    // The checkpoints of an incarnation move back only if the store does.
    let is_lower = |offset: &SubscriptionOffset| {
        known.get(&offset.shard_id).is_some_and(|known| offset.batch_id < *known)
    };
    let mut has_gone_back = offsets.iter().any(is_lower);
    let is_unconfirmed =
        |batch: &NewestBatch| known.get(&batch.shard_id).is_none_or(|known| *known < batch.batch_id);
    if !has_gone_back && let Some(newest) = newest.filter(is_unconfirmed) {
        has_gone_back =
            matches!(tokio::time::timeout(READ_TIMEOUT, is_lost(owner, newest)).await, Ok(Ok(true)));
    }
    if has_gone_back {
        tracing::warn!(
            subscription = %shared.subscription,
            "{STORE_WAS_REPLACED}; the consumer continues from the subscription's position in that store"
        );
        shared.note_replaced();
    }
}

/// Whether the store has assigned the id of a delivered batch again, or could do so.
async fn is_lost(owner: &Owner, batch: NewestBatch) -> Result<bool, Status> {
    let NewestBatch { shard_id, batch_id, publish_time_ms } = batch;
    let at = |offset| Some(ShardOffset { offset: Some(offset) });
    let request = ReadShardStreamRequest {
        shard_id,
        from: at(Offset::RecordOffset(RecordId { shard_id, batch_id, batch_index: START_WAS_READ })),
        until: at(Offset::SpecialOffset(SpecialOffset::Latest.into())),
        max_read_batches: 1,
        ..ReadShardStreamRequest::default()
    };
    let mut client = owner.node_client.client.clone();
    let first = async { client.read_shard_stream(request).await?.into_inner().message().await };
    let stored = match first.await {
        Err(refusal) if refusal.message().contains(STORE_WAS_REPLACED) => return Ok(true),
        first => first?.and_then(|message| message.received_records.into_iter().next()),
    };
    let stored = stored.and_then(|stored| ReceivedBatch::from_wire(stored, 0).ok());
    let stored = stored.as_ref().and_then(NewestBatch::of);
    Ok(stored.is_some_and(|stored| stored.batch_id == batch_id && stored.publish_time_ms != publish_time_ms))
}
