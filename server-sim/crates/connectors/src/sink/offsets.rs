//! Stores the confirmed offsets of a sink, from which its next run resumes.

use super::pending_states::{Offsets, PendingStates, ShardOffset, StreamProgress};
use crate::run::Failure;
use crate::settings::{Begin, Settings};
use bytes::Bytes;
use hstream_store::{LogStore, ReadLimits, StoreError, concurrently};
use hstream_streams::stream::{Stream, Streams};
use hstream_task::{CheckpointStore, Progress};
use parking_lot::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;

/// Minimum interval between writes. A destination may confirm a thousand times a second.
pub(super) const SAVE_INTERVAL: Duration = Duration::from_millis(100);
pub(super) const ONE_BATCH: ReadLimits = ReadLimits { max_batches: 1, max_bytes: 1 };
/// Stands for the stream in the key of a mirror's offsets. No stream can have this name.
pub(super) const ALL_STREAMS: &str = "*";

pub(super) fn key(stream: &str) -> String {
    format!("offsets/{stream}")
}

/// Stores the current tail of each stream, if the sink starts at the latest record.
///
/// Call it before responding to the create request, so that the sink delivers all later appends
/// whenever its first run starts. Streams that have an offset keep it. A stream that does not exist
/// yet will be delivered in full.
///
/// # Errors
/// A store fails.
pub async fn begin(
    saved: &CheckpointStore,
    log: &dyn LogStore,
    streams: &Streams,
    settings: &Settings,
) -> Result<(), Failure> {
    if settings.from == Begin::Earliest {
        return Ok(());
    }
    let starts = settings.streams.iter().map(|name| async move {
        if saved.get(&key(name)).await?.is_some() {
            return Ok(Vec::new());
        }
        let stream = streams.find(name).await.map_err(|error| Failure::passing(error.to_string()))?;
        let offsets = match stream {
            Some(stream) => ends(log, &stream).await?,
            None => Offsets::new(),
        };
        Ok::<_, Failure>(change(name, &offsets))
    });
    let changes = concurrently::try_all(starts).await?.concat();
    if !changes.is_empty() {
        saved.put(changes).await?;
    }
    Ok(())
}

async fn ends(log: &dyn LogStore, stream: &Stream) -> Result<Offsets, StoreError> {
    let shards: Vec<_> = stream.shards.iter().map(|shard| shard.id).collect();
    log.catch_up(&shards).await?;
    shards.into_iter().map(|shard| Ok((shard, ShardOffset::after(log.tail(shard)?)))).collect()
}

/// Loads the confirmed offsets of a stream. A shard without an offset starts at its first record.
///
/// # Errors
/// An error of the store.
pub(super) async fn load(
    saved: &CheckpointStore,
    log: &dyn LogStore,
    stream: &Stream,
) -> Result<Offsets, Failure> {
    let Some(stored) = saved.get(&key(&stream.name)).await? else { return Ok(Offsets::new()) };
    let mut offsets: Offsets = serde_json::from_slice(&stored).map_err(|error| {
        Failure::lasting(format!("the stored offsets of stream {:?} cannot be read: {error}", stream.name))
    })?;
    // Drop the offsets of a deleted stream of the same name. Shard ids are never reused.
    offsets.retain(|shard, _| stream.shard(*shard).is_some());
    let undated = offsets.iter_mut().filter(|(_, reached)| reached.latest_ms == 0);
    let reads = undated.map(|(shard, reached)| async move {
        // Release 0.6 Connectors did not store this field. Its append times never went backwards, so the last
        // is the highest.
        let chunk = log.read(*shard, reached.lsn, ONE_BATCH).await?;
        let last = chunk.batches.first().filter(|batch| batch.lsn == reached.lsn);
        reached.latest_ms = last.map_or(0, |batch| batch.time_ms);
        Ok::<(), StoreError>(())
    });
    concurrently::try_all(reads).await?;
    Ok(offsets)
}

/// Encodes the offsets of a stream as a checkpoint entry.
pub(super) fn change(stream: &str, offsets: &Offsets) -> Vec<(String, Bytes)> {
    // Serialising a map with numeric keys cannot fail.
    vec![(key(stream), serde_json::to_vec(offsets).unwrap_or_default().into())]
}

/// The pending states of a stream, and the writer that stores their offsets.
#[derive(Debug)]
pub(super) struct Confirmed {
    pending_states: Mutex<PendingStates>,
    moved: Notify,
}

impl Confirmed {
    pub fn new(pending_states: PendingStates) -> Confirmed {
        Confirmed { pending_states: Mutex::new(pending_states), moved: Notify::new() }
    }

    pub fn pending_states(&self) -> MutexGuard<'_, PendingStates> {
        self.pending_states.lock()
    }

    /// Wakes the writer after the offsets have advanced.
    pub fn notify(&self) {
        self.moved.notify_one();
    }

    /// Stores the offsets as they advance. When `end` resolves, stores the last ones and returns.
    ///
    /// # Errors
    /// Another node owns the connector, or the store keeps failing for a minute.
    pub async fn keep(
        &self,
        saved: &CheckpointStore,
        stream: &Stream,
        progress: &Progress,
        end: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        tokio::pin!(end);
        loop {
            let ends = tokio::select! {
                () = &mut end => true,
                () = self.moved.notified() => false,
            };
            self.save(saved, stream, progress).await?;
            if ends {
                return Ok(());
            }
            tokio::select! {
                () = &mut end => return self.save(saved, stream, progress).await,
                () = sleep(SAVE_INTERVAL) => {}
            }
        }
    }

    async fn save(
        &self,
        saved: &CheckpointStore,
        stream: &Stream,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let (offsets, moved): (Offsets, StreamProgress) = {
            let mut pending_states = self.pending_states();
            (pending_states.offsets().clone(), pending_states.take_unsaved())
        };
        if moved.is_empty() {
            return Ok(());
        }
        saved.put_with_retry(change(&stream.name, &offsets)).await?;
        for (shard, moved) in moved {
            let last = moved.to.record(shard);
            progress.confirmed(&stream.name, &last, moved.amount.records, moved.amount.bytes);
        }
        Ok(())
    }
}
