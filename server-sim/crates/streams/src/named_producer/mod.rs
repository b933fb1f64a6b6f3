//! Named producers, whose records are deduplicated across restarts of the program.
//!
//! The metadata assigns a slot and an epoch to each name of a stream. The log keeps the highest record sequence number
//! of each slot and shard. Decision 0058 describes the design.

mod management;
mod names;

pub use management::ProducerName;

use crate::error::{Class, Result, ServerError};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_store::named_producer::{NamedPosition, id_of, slot_of};
use hstream_store::{Expect, LogStore, MetaStore, ProducerStamp, ShardId, StampError, StoreError, now_ms};
use names::{Names, Slot};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tonic::Code;

/// Prefix of the metadata keys, which end in a stream id.
pub const PREFIX: &str = "producer-names/";
/// Maximum number of names per stream.
const MAX_NAMES: usize = 1_000;
const MAX_NAME_BYTES: usize = 128;
/// A name that was neither opened nor appended to for this long may give its slot to a new name.
const RETENTION_DAYS: u64 = 7;
/// Maximum attempts of an open that conflicts with opens on other nodes.
const MAX_ATTEMPTS: usize = 32;
/// Number of shards that one open works on concurrently. Each takes several round trips, most of which they share.
const MAX_CONCURRENT_SHARDS: usize = 512;
/// Maximum number of entries in [`NamedProducers::fenced`].
const MAX_KNOWN_FENCES: usize = 100_000;
const LOCK_STRIPES: usize = 16;

/// Returns the metadata key of a stream's producer names.
pub(crate) fn key(stream: u64) -> String {
    format!("{PREFIX}{stream}")
}

/// Opens named producers, and checks their batches.
#[derive(Debug)]
pub struct NamedProducers {
    log: Arc<dyn LogStore>,
    meta: Arc<dyn MetaStore>,
    /// The epochs with which this process has fenced slots, by shard.
    fenced: Mutex<HashMap<(ShardId, u16), u32>>,
    /// Locks by stream. They only avoid conflicts within one node.
    locks: [tokio::sync::Mutex<()>; LOCK_STRIPES],
    max_names: usize,
    /// Returns milliseconds since the Unix epoch.
    clock: fn() -> u64,
}

/// A started instance of a named producer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Instance {
    /// The producer id, to which each stamp adds a record sequence number.
    pub id: u128,
    /// The epoch of all its batches.
    pub epoch: u32,
    /// The highest stored sequence number of each shard.
    pub shards: Vec<(ShardId, Option<u64>)>,
}

impl NamedProducers {
    /// Creates the service for a store.
    pub fn new(log: Arc<dyn LogStore>, meta: Arc<dyn MetaStore>) -> Self {
        let (fenced, locks) = Default::default();
        NamedProducers { log, meta, fenced, locks, max_names: MAX_NAMES, clock: now_ms }
    }

    /// Starts an instance of a producer of the stream with this id and these shards, and fences the earlier instances.
    /// A repeated call with the same `instance` gets the same epoch.
    ///
    /// # Errors
    /// Fails if the name is invalid or has expired, if the stream has too many names, or if a newer instance has
    /// started. Returns any store error.
    pub async fn open(&self, stream: u64, shards: &[ShardId], name: &str, instance: u64) -> Result<Instance> {
        check_name(name)?;
        let (slot, started) = self.register(stream, shards, name, instance).await?;
        let taken = stream::iter(shards.iter().copied()).map(|shard| self.take_over(shard, slot, &started));
        match taken.buffered(MAX_CONCURRENT_SHARDS).try_collect().await {
            Ok(shards) => Ok(Instance { id: id_of(slot), epoch: started.epoch, shards }),
            Err(StoreError::Stamp(StampError::Fenced { .. })) => {
                let text = format!("a newer instance of producer {name:?} has been opened");
                Err(ServerError::new(Class::ProducerFenced, text))
            }
            Err(StoreError::Stamp(StampError::Expired)) => Err(lost(name)),
            Err(error) => Err(error.into()),
        }
    }

    /// Prepares a shard of `stream` for a batch. This does nothing unless the stamp is that of a named producer.
    ///
    /// The embedded store forgets its fences when it restarts, so the first batch of each slot restores its fence.
    ///
    /// # Errors
    /// [`Class::ProducerExpired`] if the stream has no such instance, or any store error.
    pub async fn admit(
        &self,
        shard: ShardId,
        stamp: &ProducerStamp,
        stream: impl FnOnce() -> Result<u64>,
    ) -> Result<()> {
        let Some(slot) = slot_of(stamp.id) else { return Ok(()) };
        if self.fenced.lock().get(&(shard, slot)).is_some_and(|epoch| stamp.epoch <= *epoch) {
            return Ok(());
        }
        let (names, _) = self.load(stream()?).await?;
        // A higher epoch would fence all later instances.
        let known = names.slots.get(usize::from(slot)).filter(|known| stamp.epoch <= known.epoch);
        let known = known.ok_or(StoreError::Stamp(StampError::Expired))?;
        self.fence(shard, slot, known.epoch).await
    }

    /// Makes a shard refuse the epochs of a slot below `epoch`.
    async fn fence(&self, shard: ShardId, slot: u16, epoch: u32) -> Result<()> {
        match self.log.fence(shard, id_of(slot), epoch).await {
            Ok(()) | Err(StoreError::Stamp(StampError::Fenced { .. })) => {}
            Err(error) => return Err(error.into()),
        }
        self.remember_fence(shard, slot, epoch);
        Ok(())
    }

    fn remember_fence(&self, shard: ShardId, slot: u16, epoch: u32) {
        let mut fenced = self.fenced.lock();
        if fenced.len() >= MAX_KNOWN_FENCES {
            fenced.clear();
        }
        fenced.insert((shard, slot), epoch);
    }

    /// Stores the instance as the latest one of its name.
    async fn register(
        &self,
        stream: u64,
        shards: &[ShardId],
        name: &str,
        instance: u64,
    ) -> Result<(u16, Slot)> {
        let _guard = self.lock(stream).await;
        for _ in 0..MAX_ATTEMPTS {
            let (mut names, expect) = self.load(stream).await?;
            let at = match names.find(name) {
                Some(at) => at,
                None if names.has_expired(name) => return Err(expired(name)),
                None => match names.free_slot(self.max_names) {
                    Some(at) => at,
                    None => self.idle_slot(&names, shards).await?,
                },
            };
            let slot = u16::try_from(at).map_err(|error| unreadable(stream, &error))?;
            if let Some(known) =
                names.slots.get(at).filter(|known| known.name == name && known.instance == instance)
            {
                return Ok((slot, known.clone()));
            }
            let loss_ms = if names.find(name).is_none() { self.last_loss_ms(shards).await? } else { 0 };
            let started = names.start(at, name, instance, (self.clock)(), loss_ms);
            if self.save(stream, &names, expect).await? {
                return Ok((slot, started));
            }
        }
        Err(contended())
    }

    async fn lock(&self, stream: u64) -> tokio::sync::MutexGuard<'_, ()> {
        // A stream id ends in random bits.
        self.locks[stream as usize % LOCK_STRIPES].lock().await
    }

    /// Stores the names. Returns false if another node has changed them.
    async fn save(&self, stream: u64, names: &Names, expect: Expect) -> Result<bool> {
        let value = serde_json::to_vec(names).map_err(|error| unreadable(stream, &error))?;
        match self.meta.put(&key(stream), value.into(), expect).await {
            Ok(_) => Ok(true),
            Err(StoreError::Conflict { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn load(&self, stream: u64) -> Result<(Names, Expect)> {
        let Some(found) = self.meta.get(&key(stream)).await? else {
            return Ok((Names::default(), Expect::Absent));
        };
        let names = serde_json::from_slice(&found.value).map_err(|error| unreadable(stream, &error))?;
        Ok((names, Expect::Version(found.version)))
    }

    /// Returns the time of the last loss of stamps in any of the shards, or 0.
    async fn last_loss_ms(&self, shards: &[ShardId]) -> Result<u64> {
        let loaded = stream::iter(shards.iter().copied()).map(|shard| self.log.named_positions(shard));
        let mut loaded = loaded.buffer_unordered(MAX_CONCURRENT_SHARDS);
        while loaded.try_next().await?.is_some() {}
        Ok(shards.iter().filter_map(|shard| self.log.stamps_lost_ms(*shard)).max().unwrap_or(0))
    }

    /// Returns the slot that has been unused the longest, if its retention has passed.
    async fn idle_slot(&self, names: &Names, shards: &[ShardId]) -> Result<usize> {
        let mut used_ms: Vec<u64> = names.slots.iter().map(|slot| slot.opened_ms).collect();
        let positions = stream::iter(shards.iter().copied()).map(|shard| self.log.named_positions(shard));
        let mut positions = positions.buffer_unordered(MAX_CONCURRENT_SHARDS);
        while let Some(of_shard) = positions.try_next().await? {
            for NamedPosition { slot, time_ms, .. } in of_shard {
                if let Some(used_ms) = used_ms.get_mut(usize::from(slot)) {
                    *used_ms = time_ms.max(*used_ms);
                }
            }
        }
        let before_ms = (self.clock)().saturating_sub(RETENTION_DAYS * 86_400_000);
        let oldest = used_ms.into_iter().enumerate().min_by_key(|(_, used_ms)| *used_ms);
        oldest.filter(|(_, used_ms)| *used_ms <= before_ms).map(|(at, _)| at).ok_or_else(|| {
            let text = format!(
                "the stream has {} producer names that were used in the last {RETENTION_DAYS} days, which is the limit; \
                 reuse a name with higher sequence numbers, or delete a name",
                self.max_names
            );
            ServerError::plain(Code::FailedPrecondition, text)
        })
    }

    /// Fences the earlier instances in a shard, and returns the highest sequence number that they have stored.
    async fn take_over(
        &self,
        shard: ShardId,
        slot: u16,
        started: &Slot,
    ) -> Result<(ShardId, Option<u64>), StoreError> {
        self.log.fence(shard, id_of(slot), started.epoch).await?;
        self.remember_fence(shard, slot, started.epoch);
        let positions = self.log.named_positions(shard).await?;
        let last = positions.into_iter().find(|last| last.slot == slot && started.has_stored(last));
        if let Some(last) = last.filter(|last| last.epoch >= started.epoch) {
            return Err(StampError::Fenced { current: last.epoch, got: started.epoch }.into());
        }
        if started.has_lost_numbers(last, self.log.stamps_lost_ms(shard)) {
            return Err(StampError::Expired.into());
        }
        Ok((shard, last.map(|last| last.sequence)))
    }
}

fn check_name(name: &str) -> Result<()> {
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) || name.contains(char::is_control) {
        let text = format!("a producer name has 1 to {MAX_NAME_BYTES} bytes and no control characters");
        return Err(ServerError::plain(Code::InvalidArgument, text));
    }
    Ok(())
}

fn contended() -> ServerError {
    ServerError::plain(Code::Aborted, "too many producers of this stream are opening at once; try again")
}

fn expired(name: &str) -> ServerError {
    let text = format!(
        "producer {name:?} was unused for more than {RETENTION_DAYS} days, and its sequence numbers were discarded; \
         check which records the stream has, and append the others under a new name, or delete this name first"
    );
    ServerError::new(Class::ProducerExpired, text)
}

fn lost(name: &str) -> ServerError {
    let text = format!(
        "the sequence numbers of producer {name:?} are unknown, because records were lost, or expired while no node was \
         running; check which records the stream has, and append the others under a new name, or delete this name first"
    );
    ServerError::new(Class::ProducerExpired, text)
}

fn unreadable(stream: u64, error: &dyn std::error::Error) -> ServerError {
    ServerError::plain(Code::Internal, format!("the metadata entry {:?} is invalid: {error}", key(stream)))
}

#[cfg(test)]
mod tests;
