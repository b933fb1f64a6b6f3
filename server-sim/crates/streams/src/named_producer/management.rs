//! Lists and deletes the producer names of a stream.

use super::{MAX_ATTEMPTS, MAX_CONCURRENT_SHARDS, NamedProducers, check_name, contended};
use crate::error::{Class, Result, ServerError};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_store::ShardId;
use hstream_store::named_producer::NamedPosition;
use std::collections::HashMap;

/// A producer name of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerName {
    /// The name.
    pub name: String,
    /// The highest sequence number that any shard has stored.
    pub last_sequence: Option<u64>,
    /// The time of the last open or append.
    pub last_used_ms: u64,
    /// Whether the store has lost the sequence numbers of a shard, so that the name cannot be opened.
    pub is_expired: bool,
}

impl NamedProducers {
    /// Returns the names of the stream with this id and these shards, in order.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn list(&self, stream: u64, shards: &[ShardId]) -> Result<Vec<ProducerName>> {
        let (names, _) = self.load(stream).await?;
        let mut listed = Vec::new();
        for (at, slot) in (0..=u16::MAX).zip(&names.slots).filter(|(_, slot)| !slot.is_free()) {
            let name = slot.name.clone();
            let last_used_ms = slot.opened_ms;
            listed.push((
                at,
                slot,
                ProducerName { name, last_sequence: None, last_used_ms, is_expired: false },
            ));
        }
        if listed.is_empty() {
            return Ok(Vec::new());
        }
        let read =
            |shard| async move { self.log.named_positions(shard).await.map(|positions| (shard, positions)) };
        let mut shards =
            stream::iter(shards.iter().copied()).map(read).buffer_unordered(MAX_CONCURRENT_SHARDS);
        while let Some((shard, positions)) = shards.try_next().await? {
            let by_slot: HashMap<u16, NamedPosition> =
                positions.into_iter().map(|last| (last.slot, last)).collect();
            let lost_ms = self.log.stamps_lost_ms(shard);
            for (at, slot, name) in &mut listed {
                let last = by_slot.get(at).copied().filter(|last| slot.has_stored(last));
                name.last_sequence = name.last_sequence.max(last.map(|last| last.sequence));
                name.last_used_ms = name.last_used_ms.max(last.map_or(0, |last| last.time_ms));
                name.is_expired |= slot.has_lost_numbers(last, lost_ms);
            }
        }
        let mut listed: Vec<ProducerName> = listed.into_iter().map(|(_, _, name)| name).collect();
        listed.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(listed)
    }

    /// Fences all instances of a name, and then frees its slot. An expired name becomes usable again.
    ///
    /// The name stays until every shard is fenced, so a repeated call completes an interrupted one.
    ///
    /// # Errors
    /// [`Class::ProducerNameNotFound`], or any store error. After a store error, instances may have been fenced.
    pub async fn delete(&self, stream: u64, shards: &[ShardId], name: &str) -> Result<()> {
        check_name(name)?;
        let mut fenced = None;
        for _ in 0..MAX_ATTEMPTS {
            let guard = self.lock(stream).await;
            let (mut names, expect) = self.load(stream).await?;
            let Some((at, slot)) = (0..=u16::MAX).zip(&mut names.slots).find(|(_, slot)| slot.name == name)
            else {
                if !names.forget_expired(name) {
                    // After the fence, a missing name means that a concurrent deletion was faster.
                    return fenced
                        .map(drop)
                        .ok_or_else(|| ServerError::new(Class::ProducerNameNotFound, name));
                }
                if self.save(stream, &names, expect).await? {
                    return Ok(());
                }
                continue;
            };
            // With another epoch, an instance was opened during the fencing, and is fenced in turn.
            let is_fenced = fenced == Some((at, slot.epoch));
            if is_fenced {
                slot.release();
            } else {
                slot.supersede((self.clock)());
            }
            let epoch = slot.epoch;
            if !self.save(stream, &names, expect).await? {
                continue;
            }
            if is_fenced {
                return Ok(());
            }
            drop(guard);
            let fences = stream::iter(shards.iter().copied()).map(|shard| self.fence(shard, at, epoch));
            fences.buffer_unordered(MAX_CONCURRENT_SHARDS).try_collect::<()>().await?;
            fenced = Some((at, epoch));
        }
        Err(contended())
    }
}
