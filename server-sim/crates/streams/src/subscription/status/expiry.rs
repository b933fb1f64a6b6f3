//! Finds delayed and scheduled records that retention will remove before they are due.

use crate::subscription::definition::Definition;
use crate::subscription::registry::Subscriptions;
use crate::subscription::schedule::Rank;
use hstream_store::{ShardId, concurrently, now_ms};
use hstreamdb_proto::api::RecordId;

impl Subscriptions {
    /// Returns the first of these records to expire before its due time, and when it expires.
    pub(super) async fn first_expiring(
        &self,
        definition: &Definition,
        mut records: Vec<(ShardId, Rank)>,
    ) -> Option<(RecordId, u64)> {
        let is_held = self.holds_records(definition);
        let now_ms = now_ms();
        records.dedup();
        let expiry = |(shard_id, Rank { due_ms, record }): (ShardId, Rank)| async move {
            let stream = self.streams.by_shard(shard_id).filter(|_| due_ms > now_ms)?;
            let expiry_ms =
                |time_ms| self.streams.expiry_ms(&stream, time_ms, is_held).filter(|ms| *ms <= due_ms);
            // This spares the request to the store if not even the stream's first record would expire.
            expiry_ms(stream.created_ms)?;
            let appended_ms =
                self.log.measure(shard_id, record.lsn.saturating_sub(1)).await.ok()?.lag.oldest_ms?;
            Some((
                RecordId { shard_id, batch_id: record.lsn, batch_index: record.first },
                expiry_ms(appended_ms)?,
            ))
        };
        let expiries = concurrently::all(records.into_iter().map(expiry));
        expiries.await.into_iter().flatten().min_by_key(|(_, ms)| *ms)
    }
}
