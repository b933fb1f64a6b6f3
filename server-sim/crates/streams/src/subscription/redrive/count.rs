//! Counts the dead letters that a redrive would return.
//!
//! Subscriptions can share a dead-letter stream, so only the records themselves say whose they are.

use super::copy::Selector;
use crate::error::Result;
use crate::subscription::definition::Definition;
use crate::subscription::part::Part;
use crate::subscription::registry::Subscriptions;
use crate::subscription::status::ReadBudget;
use hstream_records::decoder::Unpacked;
use hstream_store::{ShardId, StoredBatch, concurrently};
use std::collections::BTreeMap;

/// Maximum number of different reasons that are counted.
const MAX_REASONS: usize = 1000;

/// A number of dead letters.
#[derive(Debug, Default)]
pub(in crate::subscription) struct DeadLetterCount {
    pub(in crate::subscription) records: u64,
    pub(in crate::subscription) is_estimate: bool,
    reasons: BTreeMap<String, u64>,
}

impl DeadLetterCount {
    fn with(mut self, selector: &Selector, shard: ShardId, batches: &[StoredBatch]) -> Self {
        for (lsn, batch) in
            batches.iter().filter_map(|stored| Some((stored.lsn, Unpacked::open(stored).ok()?)))
        {
            for letter in selector.letters(shard, Part::start_of(lsn), &batch) {
                self.records += 1;
                if self.reasons.len() < MAX_REASONS || self.reasons.contains_key(&letter.reason) {
                    *self.reasons.entry(letter.reason).or_default() += 1;
                }
            }
        }
        self
    }
}

impl Subscriptions {
    /// Counts the oldest dead letters by their reason, which may be empty. Works on any node.
    ///
    /// # Errors
    /// Any store error.
    pub async fn dead_letter_reasons(&self, definition: &Definition) -> Result<BTreeMap<String, u64>> {
        Ok(self.count_dead_letters(definition).await?.reasons)
    }

    /// Counts within a [`ReadBudget`], and extrapolates to the records beyond it.
    pub(in crate::subscription) async fn count_dead_letters(
        &self,
        definition: &Definition,
    ) -> Result<DeadLetterCount> {
        let Some((stream, selector)) = self.dead_letter_selector(definition).await? else {
            return Ok(DeadLetterCount::default());
        };
        let shards: Vec<ShardId> = stream.shards.iter().map(|shard| shard.id).collect();
        self.log.catch_up(&shards).await?;
        let mut budget = ReadBudget::default();
        let mut own = DeadLetterCount::default();
        let mut read = 0_u64;
        let mut rests = Vec::new();
        for shard in shards {
            let mut next = selector.cursor.next(shard);
            let end = self.log.tail(shard)?;
            while next <= end {
                let Some(chunk) = budget.read(self.streams.uncounted_log(), shard, next).await? else {
                    rests.push(self.log.measure(shard, next.saturating_sub(1)));
                    break;
                };
                next = chunk.next;
                read += chunk.batches.iter().map(|batch| u64::from(batch.records)).sum::<u64>();
                let selector = selector.clone();
                let counted = tokio::task::spawn_blocking(move || own.with(&selector, shard, &chunk.batches));
                own = counted.await.unwrap_or_default();
            }
        }
        let unread: u64 = concurrently::try_all(rests).await?.iter().map(|rest| rest.lag.records).sum();
        let extrapolated = unread.saturating_mul(own.records).checked_div(read).unwrap_or(unread);
        Ok(DeadLetterCount { records: own.records + extrapolated, is_estimate: unread > 0, ..own })
    }
}
