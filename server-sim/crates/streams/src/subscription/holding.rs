//! Subscriptions as readers that hold or lose the records of their stream.

use super::definition::Definition;
use super::entries::Entry;
use super::lag::progress;
use super::live::read_checkpoints;
use super::registry::Subscriptions;
use super::schedule::Rank;
use super::serving::Serving;
use super::settings_keys::{self, HOLDS};
use super::snapshot::Snapshot;
use super::state::Progress;
use crate::error::Result;
use crate::stream::holds::{
    Positions, ReadCursor, Reader, ReaderCatalog, ReaderId, Unprocessed, scheduled_hold,
};
use async_trait::async_trait;
use hstream_cluster::ownership::Kind;
use hstream_store::{Expect, concurrently, now_ms};
use hstreamdb_proto::api::RecordId;
use std::sync::Arc;
use std::time::Duration;

/// How long a consumer waits for the count of removed records.
const MAX_ATTACH_DELAY: Duration = Duration::from_millis(100);

impl Subscriptions {
    /// Returns whether a subscription holds the records that are not acknowledged yet.
    pub fn holds_records(&self, definition: &Definition) -> bool {
        self.entries.read().holds_records(definition)
    }

    /// Starts or ends the hold of a subscription. It works on any node, and is durable on return.
    ///
    /// # Errors
    /// Fails if the subscription does not exist. After a store error, the change may have been applied.
    pub async fn set_hold(&self, id: &str, hold_records: bool) -> Result<()> {
        self.entries.catch_up().await?;
        let definition = self.get(id)?;
        if hold_records {
            self.streams.prepare_hold(definition.stream).await?;
            let (key, value) = settings_keys::flag(HOLDS, &definition);
            self.meta.put(&key, value, Expect::Any).await?;
        } else {
            self.meta.delete(&settings_keys::key(HOLDS, &definition), Expect::Any).await?;
        }
        self.entries.catch_up().await
    }

    /// Returns the number of records that were removed unread since this node started, for the subscriptions that it
    /// counts for or has counted a record for.
    pub fn removed_unread(&self) -> Vec<(Arc<Definition>, u64)> {
        let counted = self.streams.removed_unread_here().into_iter();
        counted
            .filter_map(|(reader, records)| Some((self.entry_of(&reader.id)?.definition(), records)))
            .collect()
    }

    /// Updates the count of removed records before the first consumer attaches, which may stay only for a moment.
    pub async fn count_losses(self: &Arc<Self>, Serving(live): &Serving) {
        let is_first = !live.state().has_consumers();
        if is_first && let Ok(definition) = self.get(&live.definition.id) {
            let sample = self.streams.sample_now(self.reader(&definition), self.clone());
            let _ = tokio::time::timeout(MAX_ATTACH_DELAY, Box::pin(sample)).await;
        }
    }

    fn reader(&self, definition: &Definition) -> Reader {
        Reader {
            id: definition.reader_id(),
            streams: vec![definition.stream],
            held: Vec::from_iter(self.holds_records(definition).then_some(definition.stream)),
            generation: definition.incarnation,
            // Clients use a subscription with an empty window only to retain data.
            is_here: definition.max_unacked() > 0
                && self.ownership.is_here(Kind::Subscription, &definition.id),
        }
    }

    /// Counts the unprocessed records of one shard, from its stored progress.
    async fn unprocessed_in(&self, at: Progress, snapshot: Option<&Snapshot>) -> Result<Unprocessed> {
        let unread = self.log.measure(at.shard, at.delivered).await?.lag.records.saturating_sub(at.begun);
        let records = unread + at.unacked + at.scheduled.due + at.scheduled.undue;
        let first_held = self.log.trim_point(at.shard)?.max(at.committed.saturating_add(1));
        let oldest = snapshot.and_then(|snapshot| {
            let oldest = snapshot.schedule?.oldest;
            let is_first =
                !snapshot.open.iter().any(|open| (first_held..oldest.record.lsn).contains(&open.lsn));
            (is_first && oldest.record.lsn >= first_held && oldest.due_ms > now_ms()).then_some(oldest)
        });
        let Some(Rank { due_ms, record }) = oldest else {
            return Ok(Unprocessed { records, scheduled: None });
        };
        let held = self.log.measure(at.shard, record.lsn.saturating_sub(1)).await?.lag.records;
        let id = RecordId { shard_id: at.shard, batch_id: record.lsn, batch_index: record.first };
        let processed = held.saturating_sub(records + u64::from(record.first));
        Ok(Unprocessed { records, scheduled: (processed > 0).then(|| scheduled_hold(id, due_ms, processed)) })
    }

    fn entry_of(&self, reader: &ReaderId) -> Option<Arc<Entry>> {
        self.entry(&reader.name).ok().filter(|entry| entry.definition().reader_id() == *reader)
    }
}

#[async_trait]
impl ReaderCatalog for Subscriptions {
    fn readers(&self) -> Vec<Reader> {
        self.with_prefix("").iter().map(|definition| self.reader(definition)).collect()
    }

    async fn catch_up(&self) -> Result<()> {
        self.entries.catch_up().await
    }

    async fn positions(&self, reader: &ReaderId) -> Result<Positions> {
        let Some(entry) = self.entry_of(reader) else { return Ok(Positions::new()) };
        let before = entry.definition();
        let checkpoints = read_checkpoints(&before, &*self.meta).await?;
        // A concurrent seek invalidates the checkpoints.
        let now = entry.definition();
        let checkpoint =
            |shard| checkpoints.get(&shard).copied().filter(|_| now.incarnation == before.incarnation);
        let shards = progress(&now, |shard| (checkpoint(shard), None));
        Ok(shards.iter().map(|at| (at.shard, (at.committed.saturating_add(1), 0))).collect())
    }

    async fn unprocessed(&self, reader: &ReaderId) -> Result<Option<Unprocessed>> {
        let Some(definition) = self.entry_of(reader).map(|entry| entry.definition()) else { return Ok(None) };
        let mut shards = self.stored_progress(&definition).await?;
        shards.retain(|at| !self.streams.hides(at.shard));
        let snapshots = match shards.iter().any(|at| at.scheduled.undue > 0) {
            true => Snapshot::read(&definition, &*self.meta).await?,
            false => Default::default(),
        };
        let count =
            |at: Progress| self.unprocessed_in(at, snapshots.get(&at.shard).map(|(snapshot, _)| snapshot));
        let shards = concurrently::try_all(shards.into_iter().map(count)).await?;
        Ok(Some(Unprocessed {
            records: shards.iter().map(|shard| shard.records).sum(),
            scheduled: shards
                .into_iter()
                .filter_map(|shard| shard.scheduled)
                .max_by_key(|hold| hold.processed_records),
        }))
    }

    async fn read_positions(&self, reader: &ReaderId) -> Result<Positions> {
        let Some(entry) = self.entry_of(reader) else { return Ok(Positions::new()) };
        let shards = self.stored_progress(&entry.definition()).await?.into_iter();
        Ok(shards
            .map(|at| {
                (at.shard, (at.delivered.saturating_add(1), u32::try_from(at.begun).unwrap_or(u32::MAX)))
            })
            .collect())
    }

    fn cursors(&self, reader: &Reader) -> Option<Vec<ReadCursor>> {
        let entry = self.entry_of(&reader.id);
        // After a seek or a deletion, no cursor belongs to this generation.
        let Some(entry) = entry.filter(|entry| entry.definition().incarnation == reader.generation) else {
            return Some(Vec::new());
        };
        let live = entry
            .live()
            .filter(|live| live.owned() && live.incarnation() == reader.generation && !live.ended())?;
        Some(live.state().read_cursors())
    }

    fn take_removed(&self, reader: &ReaderId) -> u64 {
        self.entry_of(reader).map_or(0, |entry| entry.stats.take_removed_unread())
    }
}
