//! Fences the appends of a connector's earlier runs.
//!
//! A run stores the id of a shard, guarded by its claim, before it appends there. The next run
//! therefore knows every shard that an earlier run can write to, and raises the producer epoch in
//! each. The store then rejects late appends, even from a frozen process that resumes.

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use hstream_store::condition::Priority;
use hstream_store::{LogStore, MetaStore, NewBatch, ProducerStamp, ShardId, StoreError};
use hstream_task::CheckpointStore;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Mutex;

/// Checkpoint key of the set of shards.
const SHARDS: &str = "shards";
/// Maximum number of shards that are fenced concurrently.
const MAX_CONCURRENT_FENCES: usize = 32;
/// An epoch higher than that of any run.
const NO_EPOCH: u32 = u32::MAX;

/// The shards that one run appends to.
#[derive(Debug)]
pub struct Fencing {
    log: Arc<dyn LogStore>,
    saved: CheckpointStore,
    /// Producer id for records. Error stream entries use its complement.
    producer: u128,
    epoch: u32,
    entered: Mutex<Shards>,
    /// The next sequence number of error stream entries, per shard.
    notes: Mutex<BTreeMap<ShardId, u64>>,
}

/// The shards that receive records, and those that receive error stream entries.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Shards {
    records: BTreeSet<ShardId>,
    notes: BTreeSet<ShardId>,
}

impl Fencing {
    /// Fences all earlier runs. `epoch` is the number of this run.
    ///
    /// # Errors
    /// A later run has started, or a store fails.
    pub async fn take_over(
        log: Arc<dyn LogStore>,
        saved: CheckpointStore,
        producer: u128,
        epoch: u32,
    ) -> Result<Fencing, StoreError> {
        let fencing =
            Fencing { log, saved, producer, epoch, entered: Mutex::default(), notes: Mutex::default() };
        let stored = fencing.saved.get(SHARDS).await?;
        let Some(stored) = stored else { return Ok(fencing) };
        let earlier: Shards = serde_json::from_slice(&stored).map_err(|error| {
            StoreError::Corrupt(format!("cannot read the list of shards that earlier runs wrote to: {error}"))
        })?;
        fencing.fence(&earlier).await?;
        Ok(fencing)
    }

    /// Fences all runs permanently, when the connector is deleted.
    ///
    /// # Errors
    /// A store fails.
    pub async fn close(
        log: Arc<dyn LogStore>,
        saved: CheckpointStore,
        producer: u128,
    ) -> Result<(), StoreError> {
        match Fencing::take_over(log, saved, producer, NO_EPOCH).await {
            Ok(_) => Ok(()),
            // This must not prevent the deletion.
            Err(StoreError::Corrupt(why)) => {
                tracing::warn!("a run of a deleted connector may still write: {why}");
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Returns whether a run of the task with the checkpoint prefix `task` has registered shards.
    pub(crate) async fn has_shards(meta: &dyn MetaStore, task: &str) -> Result<bool, StoreError> {
        Ok(meta.get(&format!("{task}{SHARDS}")).await?.is_some())
    }

    /// Registers and fences shards. Call it before appending records to them.
    ///
    /// # Errors
    /// Another node owns the connector, a later run has started, or a store fails.
    pub async fn enter(&self, records: BTreeSet<ShardId>) -> Result<(), StoreError> {
        self.add(Shards { records, ..Shards::default() }).await
    }

    /// Appends a batch of error stream entries and returns once it is durable.
    ///
    /// # Errors
    /// As [`Fencing::enter`].
    pub async fn append_note(&self, shard: ShardId, note: NewBatch) -> Result<(), StoreError> {
        self.append_note_with(shard, note, Priority::Normal).await
    }

    pub(crate) async fn append_note_with(
        &self,
        shard: ShardId,
        note: NewBatch,
        priority: Priority,
    ) -> Result<(), StoreError> {
        self.add(Shards { notes: [shard].into(), ..Shards::default() }).await?;
        let mut sequences = self.notes.lock().await;
        let sequence = sequences.entry(shard).or_default();
        loop {
            let stamp = ProducerStamp { id: !self.producer, epoch: self.epoch, sequence: *sequence };
            let batch = NewBatch { producer: Some(stamp), ..note.clone() };
            let appended = self.log.append_if(shard, batch, priority.into()).await?;
            *sequence += 1;
            // A repeat means that an earlier batch, whose response was lost, used this sequence
            // number.
            if !appended.repeat {
                return Ok(());
            }
        }
    }

    async fn add(&self, more: Shards) -> Result<(), StoreError> {
        let mut entered = self.entered.lock().await;
        if more.records.is_subset(&entered.records) && more.notes.is_subset(&entered.notes) {
            return Ok(());
        }
        let all = Shards { records: &entered.records | &more.records, notes: &entered.notes | &more.notes };
        let value = serde_json::to_vec(&all).map_err(|error| StoreError::Io(error.to_string()))?;
        self.saved.put(vec![(SHARDS.to_owned(), value.into())]).await?;
        self.fence(&more).await?;
        *entered = all;
        Ok(())
    }

    async fn fence(&self, shards: &Shards) -> Result<(), StoreError> {
        let records = shards.records.iter().map(|shard| (*shard, self.producer));
        let notes = shards.notes.iter().map(|shard| (*shard, !self.producer));
        // Collect first: otherwise the compiler cannot prove that the futures are `Send`.
        let fenced: Vec<_> = records.chain(notes).map(|(shard, id)| self.fence_one(shard, id)).collect();
        stream::iter(fenced).buffer_unordered(MAX_CONCURRENT_FENCES).try_collect().await
    }

    async fn fence_one(&self, shard: ShardId, producer: u128) -> Result<(), StoreError> {
        match self.log.fence(shard, producer, self.epoch).await {
            // A deleted shard needs no fence.
            Err(StoreError::ShardNotFound(_)) => Ok(()),
            fenced => fenced,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use hstream_cluster::NodeId;
    use hstream_cluster::ownership::{Kind, Ownership, Session};
    use hstream_store::disk::{Disk, FaultDisk};
    use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
    use hstream_store::{FIRST_LSN, ReadLimits, ShardSpec, StampError};

    fn batch(text: &'static str) -> NewBatch {
        NewBatch { bytes: Bytes::from_static(text.as_bytes()), records: 1, producer: None }
    }

    #[tokio::test]
    async fn new_run_fences_earlier_runs_on_all_their_shards() {
        let disk = Arc::new(FaultDisk::new()) as Arc<dyn Disk>;
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        let store = EmbeddedStore::open(disk, options).await.unwrap();
        let log = store.log();
        let specs: Vec<_> =
            (1..=3).map(|shard| ShardSpec { shard, retention_secs: 0, replicas: 1 }).collect();
        log.create_shards(&specs).await.unwrap();
        let ownership = Ownership::alone(Arc::new(Session::exclusive(NodeId(1))));
        let claim = ownership.claim(Kind::Connector, "people").await.unwrap();
        let saved = CheckpointStore::new(store.meta(), ownership, claim, "task");
        let begin = |epoch| Fencing::take_over(log.clone(), saved.clone(), 7, epoch);
        let append = |shard, epoch| {
            let producer = Some(ProducerStamp { id: 7, epoch, sequence: 0 });
            log.append(shard, NewBatch { producer, ..batch("record") })
        };

        let first = begin(1).await.unwrap();
        first.enter([1, 2].into()).await.unwrap();
        first.append_note(3, batch("note 1")).await.unwrap();
        // Records and entries share a shard, and the response to an earlier entry was lost.
        first.append_note(1, batch("note 2")).await.unwrap();
        first.notes.lock().await.insert(1, 0);
        first.append_note(1, batch("note 3")).await.unwrap();
        log.delete_shards(&[2]).await.unwrap();

        // The second run fences the first without writing anything.
        let second = begin(2).await.unwrap();
        let fenced = |current, got| StoreError::Stamp(StampError::Fenced { current, got });
        assert_eq!(append(1, 1).await, Err(fenced(2, 1)));
        assert_eq!(first.append_note(3, batch("late")).await, Err(fenced(2, 1)));
        second.enter([1].into()).await.unwrap();
        append(1, 2).await.unwrap();

        Fencing::close(log.clone(), saved.clone(), 7).await.unwrap();
        assert_eq!(append(1, 2).await, Err(fenced(u32::MAX, 2)), "it is deleted");
        let limits = ReadLimits { max_batches: 10, max_bytes: 1 << 20 };
        let stored = log.read(1, FIRST_LSN, limits).await.unwrap().batches;
        let texts: Vec<&[u8]> = stored.iter().map(|batch| batch.bytes.as_ref()).collect();
        assert_eq!(texts, [&b"note 2"[..], b"note 3", b"record"]);
    }
}
