//! Counts the dead letters that a redrive would return.
//!
//! Subscriptions can share a dead-letter stream, so only the records themselves say whose they are.

use super::copy::Selector;
use super::cursor::Cursor;
use crate::error::Result;
use crate::subscription::definition::Definition;
use crate::subscription::registry::Subscriptions;
use crate::subscription::status::ReadBudget;
use hstream_store::{ShardId, concurrently};

/// A number of dead letters.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::subscription) struct DeadLetterCount {
    pub(in crate::subscription) records: u64,
    pub(in crate::subscription) is_estimate: bool,
}

impl Subscriptions {
    /// Counts within a [`ReadBudget`], and extrapolates to the records beyond it.
    pub(in crate::subscription) async fn count_dead_letters(
        &self,
        definition: &Definition,
    ) -> Result<DeadLetterCount> {
        let stream =
            definition.policy.dead_letter.as_ref().and_then(|stream| self.streams.by_name(&stream.name));
        let (Some(stream), Some(source)) = (stream, self.streams.by_id(definition.stream)) else {
            return Ok(DeadLetterCount::default());
        };
        let selector = Selector { subscription: definition.id.clone(), source };
        let cursor = Cursor::read(&*self.meta, stream.id, &definition.id).await?;
        let shards: Vec<ShardId> = stream.shards.iter().map(|shard| shard.id).collect();
        self.log.catch_up(&shards).await?;
        let mut budget = ReadBudget::default();
        let (mut own, mut read, mut rests) = (0_u64, 0_u64, Vec::new());
        for shard in shards {
            let (mut next, end) = (cursor.next(shard), self.log.tail(shard)?);
            while next <= end {
                let Some(chunk) = budget.read(&*self.log, shard, next).await? else {
                    rests.push(self.log.measure(shard, next.saturating_sub(1)));
                    break;
                };
                next = chunk.next;
                read += chunk.batches.iter().map(|batch| u64::from(batch.records)).sum::<u64>();
                let selector = selector.clone();
                own += tokio::task::spawn_blocking(move || selector.count(&chunk.batches)).await.unwrap_or(0);
            }
        }
        let unread: u64 = concurrently::try_all(rests).await?.iter().map(|rest| rest.lag.records).sum();
        let extrapolated = unread.saturating_mul(own).checked_div(read).unwrap_or(unread);
        Ok(DeadLetterCount { records: own + extrapolated, is_estimate: unread > 0 })
    }
}
