//! Seeks a subscription forwards or backwards.

use super::cancellations::Cancellations;
use super::definition::Definition;
use super::entries::{Entry, Phase};
use super::live::{LiveSubscription, read_acknowledged, read_checkpoints};
use super::part::{AckedAhead, Part};
use super::registry::{Subscriptions, in_task};
use super::schedule::StoredList;
use super::snapshot::{OpenRecords, Snapshot, StoredPages};
use crate::error::{Class, Result, ServerError};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_cluster::ownership::Claim;
use hstream_store::{Lsn, Measured, ReadLimits, ShardId, StoreError, concurrently};
use hstreamdb_proto::api::RecordId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum shards measured concurrently.
const MAX_CONCURRENT_SHARDS: usize = 64;

/// The target of a seek.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// The oldest stored record of every shard.
    Earliest,
    /// The current end of every shard.
    Latest,
    /// The first record of every shard appended at or after this time, in milliseconds since the Unix epoch.
    Time(u64),
    /// This record. Other shards keep their position.
    Record(RecordId),
}

/// The position of one shard after a seek.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ShardPosition {
    first: Lsn,
    /// Records from `first` on that must be skipped.
    acked: AckedAhead,
    /// The ack window of a shard that keeps its position.
    snapshot: Option<Snapshot>,
}

impl ShardPosition {
    fn at(first: Lsn) -> Self {
        ShardPosition { first, acked: Vec::new(), snapshot: None }
    }

    /// The first record to deliver.
    fn record(&self, shard_id: ShardId) -> RecordId {
        if let Some(snapshot) = &self.snapshot {
            let open = snapshot.open.first().map_or(snapshot.end, OpenRecords::start);
            let Part { lsn, first } = snapshot.schedule.map_or(open, |head| open.min(head.oldest.record));
            return RecordId { shard_id, batch_id: lsn, batch_index: first };
        }
        let of_first = self.acked.iter().find(|(lsn, records)| (*lsn, records.start) == (self.first, 0));
        let batch_index = of_first.map_or(0, |(_, records)| records.end);
        RecordId { shard_id, batch_id: self.first, batch_index }
    }
}

impl Subscriptions {
    /// Seeks a subscription and returns the next record id of each shard, which may not exist yet.
    ///
    /// The seek is durable on return, and invalidates earlier checkpoints and acknowledgements. With `force`,
    /// attached consumers are disconnected with UNAVAILABLE, so that they reconnect at the new position.
    /// Without it, they make the call fail.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`], [`Class::SubscriptionIsDeleting`],
    /// [`Class::FoundActiveConsumers`], [`Class::ShardNotExists`] for a record of another stream,
    /// [`Class::WrongServer`] or any store error.
    ///
    /// The position is unchanged after an error, unless the store did not respond. In that case the outcome
    /// is final by the time a consumer attaches again.
    pub async fn seek(self: &Arc<Self>, id: &str, position: Position, force: bool) -> Result<Vec<RecordId>> {
        let (entry, claim) = self.to_change(id).await?;
        let this = self.clone();
        in_task(async move { this.seek_now(&entry, &claim, position, force).await }).await
    }

    /// Returns the lag that each shard would have after a seek, for the shards that the seek moves. Changes nothing,
    /// and works on any node.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`], [`Class::ShardNotExists`] for a record of another stream, or any store
    /// error.
    pub async fn lag_after_seek(&self, id: &str, position: Position) -> Result<Vec<(ShardId, Measured)>> {
        let mut positions = self.positions(&*self.get(id)?, position).await?;
        positions.retain(|shard, _| match position {
            Position::Record(record) => record.shard_id == *shard,
            _ => !self.streams.hides(*shard),
        });
        let each = stream::iter(positions).map(|(shard, at)| async move {
            let mut after = match self.log.measure(shard, at.first.saturating_sub(1)).await {
                Err(StoreError::ShardNotFound(_)) => Measured::default(),
                measured => measured?,
            };
            after.lag.records = after.lag.records.saturating_sub(at.record(shard).batch_index.into());
            Ok::<_, StoreError>((shard, after))
        });
        Ok(each.buffered(MAX_CONCURRENT_SHARDS).try_collect::<Vec<_>>().await?)
    }

    async fn seek_now(
        &self,
        entry: &Entry,
        claim: &Claim,
        position: Position,
        force: bool,
    ) -> Result<Vec<RecordId>> {
        let _guard = entry.operation_lock.lock().await;
        let definition = entry.definition();
        let id = &definition.id;
        let live = match &*entry.phase() {
            Phase::Deleting => return Err(ServerError::new(Class::SubscriptionIsDeleting, id.clone())),
            Phase::Running(live) => Some(live.clone()),
            Phase::Idle => None,
        };
        if let Some(live) = live.as_ref().filter(|live| !live.owned()) {
            // This instance is left over from an earlier claim.
            live.fenced();
            live.seal().await;
        }
        let live = live.filter(|live| live.owned());
        // Validate the position before disconnecting any consumer.
        self.positions(&definition, position).await?;
        if let Some(live) = &live {
            let moved = || {
                let text = format!("subscription {id} was moved to another position; attach again");
                ServerError::new(Class::ServerNotAvailable, text)
            };
            if force {
                live.end(moved());
            } else if !live.end_if_idle(moved()) {
                return Err(ServerError::new(Class::FoundActiveConsumers, id.clone()));
            }
            // Shards that do not seek continue from their acknowledged position.
            live.flush().await?;
            live.seal().await;
            // The instance is sealed, so discard it even if a later step fails.
            *entry.phase() = Phase::Idle;
        }
        let positions = self.positions(&definition, position).await?;
        let start = positions.iter().map(|(&shard, shard_position)| (shard, shard_position.first)).collect();
        let moved = Definition { incarnation: rand::random(), start, ..(*definition).clone() };
        let acked: Vec<(ShardId, AckedAhead)> = positions
            .iter()
            .filter(|(_, shard_position)| !shard_position.acked.is_empty())
            .map(|(&shard, shard_position)| (shard, shard_position.acked.clone()))
            .collect();
        let mut progress = moved.encode_acknowledged(&acked)?;
        for (&shard, ShardPosition { snapshot, .. }) in &positions {
            let Some(kept) = snapshot else { continue };
            if kept.schedule.is_some() {
                let [old, new] =
                    [definition.incarnation, moved.incarnation].map(|of| StoredList::prefix(of, shard));
                let pages = self.meta.list(&old).await?.into_iter();
                progress.extend(pages.map(|(key, page)| (key.replacen(&old, &new, 1), page.value)));
            }
            progress.extend(StoredPages::default().update(kept, &moved, shard));
        }
        let acknowledged = self.meta.list(&definition.acknowledged()).await?;
        let stays = |shard| {
            self.streams.hides(shard) || matches!(position, Position::Record(id) if id.shard_id != shard)
        };
        for shard in positions.keys().copied().filter(|shard| stays(*shard)) {
            let [old, new] =
                [definition.incarnation, moved.incarnation].map(|of| Cancellations::prefix(of, shard));
            let pages = acknowledged.iter().filter(|(key, _)| key.starts_with(&old));
            progress.extend(pages.map(|(key, page)| (key.replacen(&old, &new, 1), page.value.clone())));
        }
        // Writing the definition commits the seek atomically, because old checkpoints belong to the old
        // incarnation. If a crash loses `progress`, those records are redelivered.
        let outcome = entry.redefine(moved, &progress, &*self.meta, &self.ownership, claim).await;
        *entry.phase() = Phase::Idle;
        outcome?;
        LiveSubscription::forget_checkpoints(&definition, &*self.meta).await;
        let of_stream = positions.iter().filter(|(shard, _)| !self.streams.hides(**shard));
        Ok(of_stream.map(|(&shard, shard_position)| shard_position.record(shard)).collect())
    }

    async fn positions(
        &self,
        definition: &Definition,
        position: Position,
    ) -> Result<BTreeMap<ShardId, ShardPosition>> {
        if let Position::Record(id) = position
            && (!definition.start.contains_key(&id.shard_id) || self.streams.hides(id.shard_id))
        {
            let text = format!("shard {} does not belong to subscription {}", id.shard_id, definition.id);
            return Err(ServerError::new(Class::ShardNotExists, text));
        }
        let stored = futures::future::try_join3(
            read_checkpoints(definition, &*self.meta),
            read_acknowledged(definition, &*self.meta),
            Snapshot::read(definition, &*self.meta),
        );
        let (checkpoints, mut acknowledged, mut snapshots) = stored.await?;
        if !matches!(position, Position::Time(_)) {
            self.log.catch_up(&definition.start.keys().copied().collect::<Vec<_>>()).await?;
        }
        let mut at_time = match position {
            Position::Time(ms) => self.find_times(definition, ms).await,
            _ => BTreeMap::new(),
        };
        let mut positions = BTreeMap::new();
        for (&shard, &first) in &definition.start {
            // Redriven records are not part of the stream, so their hidden shard keeps its position.
            let at = match Some(position).filter(|_| !self.streams.hides(shard)) {
                Some(Position::Earliest) => self.log.trim_point(shard).map(ShardPosition::at),
                Some(Position::Latest) => {
                    self.log.tail(shard).map(|tail| ShardPosition::at(tail.saturating_add(1)))
                }
                Some(Position::Time(_)) => at_time.remove(&shard).unwrap_or(Ok(first)).map(ShardPosition::at),
                Some(Position::Record(id)) if id.shard_id == shard => self.position_of(id).await,
                Some(Position::Record(_)) | None => {
                    let checkpoint = checkpoints.get(&shard);
                    let first = checkpoint.map_or(first, |done| first.max(done.saturating_add(1)));
                    let mut acked = acknowledged.remove(&shard).unwrap_or_default();
                    acked.retain(|(lsn, _)| *lsn >= first);
                    let snapshot =
                        snapshots.remove(&shard).and_then(|(kept, _)| kept.after(first.saturating_sub(1)));
                    Ok(ShardPosition { first, acked, snapshot })
                }
            };
            match at {
                Ok(at) => positions.insert(shard, at),
                // The shard was deleted with its stream, so its position does not matter.
                Err(StoreError::ShardNotFound(_)) => positions.insert(shard, ShardPosition::at(first)),
                Err(error) => return Err(error.into()),
            };
        }
        Ok(positions)
    }

    /// Finds the first batch at or after a time in each shard of a subscription.
    async fn find_times(
        &self,
        definition: &Definition,
        ms: u64,
    ) -> BTreeMap<ShardId, Result<Lsn, StoreError>> {
        let find = |shard: ShardId| async move { (shard, self.log.find_time(shard, ms).await) };
        concurrently::all(definition.start.keys().copied().map(find)).await.into_iter().collect()
    }

    /// Returns the position of a record, or of the first stored record after it.
    async fn position_of(&self, id: RecordId) -> Result<ShardPosition, StoreError> {
        let end = self.log.tail(id.shard_id)?.saturating_add(1);
        // Clamp to the end of the shard. A future LSN would skip the batches appended before it.
        let first = id.batch_id.clamp(1, end);
        if id.batch_index == 0 || first != id.batch_id || first == end {
            return Ok(ShardPosition::at(first));
        }
        let chunk = self.log.read(id.shard_id, first, ReadLimits { max_batches: 1, max_bytes: 0 }).await?;
        Ok(match chunk.batches.first().filter(|batch| batch.lsn == first) {
            Some(batch) if id.batch_index < batch.records => {
                ShardPosition { acked: vec![(first, 0..id.batch_index)], ..ShardPosition::at(first) }
            }
            Some(_) => ShardPosition::at(first.saturating_add(1)),
            None => ShardPosition::at(first),
        })
    }
}
